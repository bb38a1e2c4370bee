//! Reads the TOML file and flattens it: `[log] retention.ms = 5`, `log.retention.ms = 5` and `"log.retention.ms" = 5`
//! mean the same.
//!
//! *Which core*: the main thread, once. *Invariants*: every value keeps its line number.
//! *Not here*: which keys are allowed.
//! *Why flattened*: Kafka's names contain dots, which TOML reads as nested tables. Users should not have to know that.

use std::path::Path;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::process::ProcessSettings;
use super::{ConfigError, Given, Origin, broker};

/// What `chronik-server convert` writes in place of a value that it cannot know.
const GAP: &str = "FILL IN";
const CONVERT: &str = "chronik-server convert FILE > chronik.toml";

/// Parses the text of a file. `path` is only for messages.
pub(crate) fn read(path: &Path, text: &str) -> Result<Vec<Given>, ConfigError> {
    let parsed = DeTable::parse(text);
    if let Some(line) = line_of_kafkas(text, parsed.is_ok()) {
        let why = format!("this is Kafka's server.properties, and settings must be TOML; convert it: {CONVERT}");
        return Err(ConfigError::Syntax { path: path.into(), line, why });
    }
    let table = parsed.map_err(|error| {
        let line = line_of(text, error.span().map_or(0, |span| span.start));
        let why = match text.lines().nth(line - 1).unwrap_or_default() {
            written if written.contains(GAP) => format!("replace {GAP} by a value; the comment above it says which"),
            written if broker::setting(key_of(written)).is_some() => {
                format!("{}; if this is Kafka's server.properties, convert it: {CONVERT}", error.message())
            }
            _ => error.message().to_owned(),
        };
        ConfigError::Syntax { path: path.into(), line, why }
    })?;
    let mut reader = Reader { path, text, found: Vec::new() };
    reader.table("", table.get_ref())?;
    // The parser orders a table by key, but errors should be in the order of the file.
    reader.found.sort_by_key(|(line, _)| *line);
    Ok(reader.found.into_iter().map(|(_, given)| given).collect())
}

/// The first line that shows the file to be Kafka's: it has none of our own keys, and one that only Kafka has. A file
/// with nothing but numbers is TOML too; it is read like any other.
fn line_of_kafkas(text: &str, is_toml: bool) -> Option<usize> {
    if text.lines().any(|line| ProcessSettings::TABLE.iter().any(|setting| setting.name == key_of(line))) {
        return None;
    }
    let is_kafkas = |line: &str| match key_of(line) {
        "zookeeper.connect" => true,
        "node.id" | "broker.id" => !is_toml && line.contains(".id="),
        "listeners" | "advertised.listeners" => !is_toml && !line.contains(['"', '\'']),
        key if broker::why_ignored(key, "").is_some() => !is_toml && !line.contains(" = "),
        key => !is_toml && broker::refusal(key).is_some(),
    };
    text.lines().position(is_kafkas).map(|index| index + 1)
}

/// The key of a line in a properties file.
fn key_of(line: &str) -> &str {
    line.trim_start_matches(['\u{feff}', ' ', '\t']).split(['=', ':', ' ', '\t']).next().unwrap_or_default()
}

struct Reader<'a> {
    path: &'a Path,
    text: &'a str,
    found: Vec<(usize, Given)>,
}

impl Reader<'_> {
    fn table(&mut self, prefix: &str, table: &DeTable<'_>) -> Result<(), ConfigError> {
        for (key, value) in table {
            let name = format!("{prefix}{}", key.get_ref());
            let line = line_of(self.text, key.span().start);
            if let DeValue::Table(inner) = value.get_ref() {
                self.table(&format!("{name}."), inner)?;
                continue;
            }
            let origin = Origin::File { path: self.path.into(), line };
            // Names from certificates contain commas.
            match text_of(value, if name == "super.users" { ";" } else { "," }) {
                Ok(text) => self.found.push((line, Given { name, text, origin })),
                Err(why) => return Err(ConfigError::Invalid { origin, why: format!("{name}: {why}") }),
            }
        }
        Ok(())
    }
}

/// Converts a TOML value to the text that would be given on the command line.
fn text_of(value: &Spanned<DeValue<'_>>, separator: &str) -> Result<String, String> {
    match value.get_ref() {
        DeValue::String(text) => Ok(text.to_string()),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map(|number| number.to_string())
            .map_err(|_| "the number is too large".into()),
        DeValue::Float(number) => Ok(number.as_str().to_owned()),
        DeValue::Boolean(value) => Ok(value.to_string()),
        DeValue::Array(values) => {
            let words: Result<Vec<String>, String> = values.iter().map(|value| text_of(value, separator)).collect();
            Ok(words?.join(separator))
        }
        DeValue::Datetime(_) => Err("a date is no value of any setting".into()),
        DeValue::Table(_) => Err("a table is no value of any setting".into()),
    }
}

/// The line of a byte position, counted from 1.
fn line_of(text: &str, position: usize) -> usize {
    1 + text.bytes().take(position).filter(|byte| *byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(text: &str) -> Vec<(String, String, usize)> {
        let line = |origin: &Origin| match origin {
            Origin::File { line, .. } => *line,
            other => panic!("{other:?}"),
        };
        let read = read(Path::new("c.toml"), text).expect("valid");
        read.into_iter().map(|given| (given.name, given.text, line(&given.origin))).collect()
    }

    #[test]
    fn dotted_quoted_and_nested_keys_are_one() {
        for text in
            ["log.retention.ms = 5", "\"log.retention.ms\" = 5", "[log]\nretention.ms = 5", "[log.retention]\nms=5"]
        {
            let given = given(text);
            assert_eq!((given[0].0.as_str(), given[0].1.as_str()), ("log.retention.ms", "5"), "{text}");
        }
    }

    #[test]
    fn values_of_every_type_become_text() {
        let text = "a = 1_000\nb = true\nc = \"x y\"\nd = 0.5\ne = [\"x\", \"y\"]\nf = 0x10\ng = -1\n";
        let values: Vec<String> = given(text).into_iter().map(|(_, value, _)| value).collect();
        assert_eq!(values, ["1000", "true", "x y", "0.5", "x,y", "16", "-1"]);
    }

    #[test]
    fn every_value_keeps_its_line() {
        let text = "# a comment\nz = 1\n\n[log]\nretention.ms = 2\nroll.ms = 3\n";
        let lines: Vec<usize> = given(text).into_iter().map(|(_, _, line)| line).collect();
        assert_eq!(lines, [2, 5, 6]);
    }

    #[test]
    fn an_invalid_file_is_refused_with_the_line_of_the_error() {
        let error = read(Path::new("c.toml"), "a = 1\nb = = 2\n").expect_err("not TOML").to_string();
        assert!(error.starts_with("c.toml:2: "), "{error}");
        let error = read(Path::new("c.toml"), "a = 1\na = 2\n").expect_err("twice").to_string();
        assert!(error.starts_with("c.toml:2: "), "{error}");
        let error = read(Path::new("c.toml"), "\nd = 2020-01-01\n").expect_err("a date").to_string();
        assert_eq!(error, "c.toml:2: d: a date is no value of any setting");
        read(Path::new("c.toml"), "a = 99999999999999999999").expect_err("too large");
    }

    #[test]
    fn kafkas_file_is_refused_with_the_command_that_converts_it() {
        let error = |text| read(Path::new("c.toml"), text).expect_err("refused").to_string();
        for text in [
            "\u{feff}process.roles=broker\r\n",
            "broker.id=1\nhost.name=a\n",
            "! old\nzookeeper.connect : z:2181\n",
            "log.dirs=/data\n",
        ] {
            assert!(error(text).contains("chronik-server convert"), "{text}");
        }
        assert!(!error("node.id = 1\nnum.io.threads = = 2\n").contains("convert"));
        assert!(error("node-id = 1\npeers = FILL IN\n").starts_with("c.toml:2: replace FILL IN"));
    }
}
