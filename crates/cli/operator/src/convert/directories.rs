//! Chooses data directories beside Kafka's.
//!
//! *Invariants*: no chosen directory is one of Kafka's or lies inside one.
//! *Why*: this broker refuses a directory that Kafka has formatted, but takes one that is still empty; Kafka does not
//! start if its directory has a folder that is no partition; and a rollback needs Kafka's data.

use std::path::{Component, Path};

use super::draft::Draft;
use super::properties::{Properties, Property, items};

const SUFFIX: &str = "-chronik";
const USUAL: &str = "/var/lib/chronik";

pub(super) fn convert(properties: &mut Properties, draft: &mut Draft) {
    let logs = properties.take_first(&["log.dirs", "log.dir"], draft);
    let metadata = properties.take("metadata.log.dir");
    let values = logs.iter().chain(&metadata).filter_map(|property| property.value().ok());
    let kafkas: Vec<&Path> = values.flat_map(items).map(Path::new).collect();
    let targets = match (&logs, &metadata) {
        (None, None) => return draft.set("data-dir", USUAL, "new: the file names no directory"),
        (Some(logs), Some(metadata)) => vec![("data-dir", metadata), ("log.dirs", logs)],
        (Some(logs), None) if kafkas.len() > 1 => vec![("log.dirs", logs)],
        (Some(only), None) | (None, Some(only)) => vec![("data-dir", only)],
    };
    for (name, property) in targets {
        match siblings(property, &kafkas) {
            Ok(paths) => {
                draft.notes.push(format!(
                    "{name} is {paths}, because Kafka's data cannot be read here. Create it for the broker's user, \
                     and check its disk: beside a mount point is another disk, and /tmp is emptied."
                ));
                draft.set(name, paths, format!("beside {}", property.origin()));
            }
            Err(why) => draft.gap(name, format!("{why}. Give a new directory outside Kafka's"), Some(USUAL)),
        }
    }
}

fn siblings(property: &Property, kafkas: &[&Path]) -> Result<String, String> {
    let sibling = |text: &str| {
        let path = Path::new(text);
        let is_plain = path.is_absolute() && path.components().all(|part| part != Component::ParentDir);
        let name = path.file_name().filter(|_| is_plain);
        let name = name.ok_or_else(|| format!("{} is not a plain absolute path", property.origin()))?;
        let sibling = path.with_file_name(format!("{}{SUFFIX}", name.display()));
        match kafkas.iter().any(|kafka| sibling.starts_with(kafka) || kafka.starts_with(&sibling)) {
            true => Err(format!("the place beside {} belongs to Kafka too", property.origin())),
            false => Ok(sibling.display().to_string()),
        }
    };
    Ok(items(property.value()?).map(sibling).collect::<Result<Vec<_>, _>>()?.join(","))
}
