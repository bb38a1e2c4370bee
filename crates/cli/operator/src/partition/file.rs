//! Kafka's reassignment file, as people save it.
//!
//! *Invariants*: a file with several plans is refused, unless Kafka's tool has marked one as its proposal.

use std::io::Read;
use std::path::Path;

use kafka_client::encoding::decode;
use serde::{Deserialize, Serialize};

use crate::Failure;
use crate::survey::Partition;

/// In `log_dirs`: the broker chooses.
pub(super) const ANY: &str = "any";
/// `--generate` prints the current assignment, then this line, then the new assignment.
const PROPOSAL: &str = "Proposed partition reassignment configuration";
const FORM: &str = r#"{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1, 2, 3]}]}"#;
const BYTES_MAX: u64 = 64 << 20;

#[derive(Deserialize)]
struct File {
    version: Option<u32>,
    partitions: Vec<Target>,
}

/// A misspelt `log_dirs` must not be taken for none, so unknown fields are refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Target {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) replicas: Vec<i32>,
    /// One for each replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) log_dirs: Option<Vec<String>>,
}

impl Target {
    pub(super) fn new(of: &Partition, replicas: Vec<i32>) -> Target {
        Target { topic: of.topic.clone(), partition: of.partition, replicas, log_dirs: None }
    }

    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    /// The brokers for which a directory is chosen.
    pub(super) fn directories(&self) -> impl Iterator<Item = (i32, &str)> {
        let paths = self.log_dirs.iter().flatten().map(String::as_str);
        self.replicas.iter().copied().zip(paths).filter(|(_, path)| *path != ANY)
    }
}

pub(super) fn read(path: &Path) -> Result<Vec<Target>, Failure> {
    let mut bytes = Vec::new();
    let read = match path.to_str() {
        Some("-") => std::io::stdin().take(BYTES_MAX).read_to_end(&mut bytes),
        _ => std::fs::File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes)),
    };
    let targets = match read {
        Ok(length) if length as u64 == BYTES_MAX => Err("it is too large for a plan".to_owned()),
        Ok(_) => parse(&bytes),
        Err(error) => Err(error.to_string()),
    };
    targets.map_err(|why| format!("{}: {why}", path.display()).into())
}

fn parse(bytes: &[u8]) -> Result<Vec<Target>, String> {
    let text = decode(bytes)?.replace(['“', '”'], "\"");
    let from = text.find(PROPOSAL).unwrap_or(0);
    let start = from + text[from..].find('{').ok_or_else(|| format!("it has no plan; write it as {FORM}"))?;
    // The lines before the plan are kept empty, so that an error names the right line.
    let json = "\n".repeat(text[..start].matches('\n').count()) + &text[start..];
    let mut plans = serde_json::Deserializer::from_str(&json).into_iter::<File>();
    let file = plans.next().expect("a value begins here").map_err(|error| match json.contains("\"topics\"") {
        true => "it only lists topics: move those with --topic and --among".to_owned(),
        false => format!("{error}; write it as plain JSON, such as {FORM}"),
    })?;
    match file.version {
        Some(version @ (0 | 2..)) => Err(format!("its version is {version}, but only 1 is known")),
        _ if json[plans.byte_offset()..].contains('{') => Err("it has more than one plan: keep only one".to_owned()),
        _ => Ok(file.partitions),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_read_as_people_save_it() {
        let current = FORM.replace("1, 2, 3", "4");
        for saved in [
            format!("\u{feff}{FORM}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            format!("Current partition replica assignment\n{current}\n\n{PROPOSAL}\n{FORM}\n").into_bytes(),
            format!("Current partition replica assignment\n\n{FORM}\n\nSave this for a rollback").into_bytes(),
            FORM.replace('"', "”").into_bytes(),
        ] {
            assert_eq!(parse(&saved).unwrap()[0].replicas, [1, 2, 3]);
        }
    }

    #[test]
    fn a_doubtful_plan_is_refused() {
        for (text, why) in [
            (format!("{FORM}\n{FORM}"), "more than one"),
            (FORM.replace("3]", "3], \"logdirs\": []"), "logdirs"),
            (format!("title\n\n{}", FORM.replace("3]", "3")), "line 3"),
            (r#"{"topics": [{"topic": "t"}]}"#.to_owned(), "--among"),
        ] {
            assert!(parse(text.as_bytes()).unwrap_err().contains(why), "{text}");
        }
    }
}
