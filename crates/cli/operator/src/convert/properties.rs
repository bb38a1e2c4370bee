//! Reads a Java properties file, in whatever encoding an editor has saved it.
//!
//! *Invariants*: as in Kafka, the last of several lines with one name counts, and blanks around a value do not. No
//! error quotes the file, because any line may hold a password.

use std::collections::BTreeMap;

use java_properties::{LineContent, PropertiesIter};
use kafka_client::encoding::{decode_properties, is_blank, is_continued, trim_property, without_invisible};

use super::draft::Draft;

const PLACEHOLDERS: [&str; 3] = ["${", "{{", "<%"];
const UNRESOLVED: &str = "has a placeholder, which is not resolved here";

#[derive(Clone, Debug)]
pub(super) struct Property {
    pub name: String,
    /// Counted from 1.
    pub line: usize,
    /// The value as it looks, without invisible characters.
    text: String,
    /// The value as Kafka reads it.
    exact_text: String,
}

impl Property {
    /// The value, or why it cannot be used.
    pub(super) fn value(&self) -> Result<&str, String> {
        let has = |marks: &[&str]| marks.iter().any(|mark| self.text.contains(mark));
        let why = if has(&PLACEHOLDERS) || has(&["$("]) || self.text.starts_with('$') {
            UNRESOLVED
        } else if has(&[" #", "\t#"]) {
            "has a comment after its value, which Kafka reads as part of the value"
        } else if self.text.starts_with(['"', '\'']) {
            "is in quotes, which Kafka reads as part of the value"
        } else if has(&["="]) || self.text.contains(char::is_control) {
            // Only free text has these, and the next line may be a password.
            "has a stray backslash or `=`, so its value may include the next line"
        } else {
            return Ok(&self.text);
        };
        Err(format!("{} {why}", self.origin()))
    }

    /// For passwords, keys, principals and rules, in which any character may stand.
    pub(super) fn free_text(&self) -> Result<&str, String> {
        match PLACEHOLDERS.iter().any(|mark| self.text.contains(mark)) {
            true => Err(format!("{} {UNRESOLVED}", self.origin())),
            false => Ok(&self.exact_text),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// The name and the line. A line that has lost its continuation may be part of a key or password, so only what
    /// looks like a setting is named.
    pub(super) fn origin(&self) -> String {
        let is_plain = self.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        let is_dotted =
            self.name.split_once('.').is_some_and(|(first, _)| first.bytes().all(|byte| byte.is_ascii_lowercase()));
        match super::settings::is_kafkas(&self.name) || (is_plain && is_dotted && !self.is_empty()) {
            true => format!("{} (line {})", self.name, self.line),
            false => format!("line {}", self.line),
        }
    }
}

/// The properties that no step of the conversion has taken yet.
pub(super) struct Properties(BTreeMap<String, Property>);

impl Properties {
    pub(super) fn read(bytes: &[u8], draft: &mut Draft) -> Result<Properties, String> {
        let text = decode_properties(bytes).map_err(|why| format!("{why}; name a broker's server.properties"))?;
        let lines: Vec<&str> = text.lines().collect();
        // The parser reads UTF-8 only after a byte order mark, and loses a last line that ends with a backslash.
        let input = format!("\u{feff}{}\n\n", mend_continuations(&lines).join("\n"));
        let mut properties = BTreeMap::new();
        for parsed in PropertiesIter::new(input.as_bytes()) {
            let (line, content) = match parsed {
                Ok(parsed) => (parsed.line_number(), parsed.consume_content()),
                Err(error) => match error.line_number().unwrap_or(1) {
                    // Unlike Java, the parser also looks for escapes in comments.
                    line if lines.get(line - 1).is_some_and(|it| it.trim_start().starts_with(['#', '!'])) => continue,
                    line => return Err(format!("line {line}: `\\u` begins no character; write a backslash as `\\\\`")),
                },
            };
            let LineContent::KVPair(name, text) = content else { continue };
            // The decoder cannot always tell a name from a continued value.
            let name = without_invisible(&name).trim().to_owned();
            let exact_text = trim_property(&name, &text).to_owned();
            let text = without_invisible(&text).trim().to_owned();
            let property = Property { name: name.clone(), line, text, exact_text };
            if let Some(earlier) = properties.insert(name, property) {
                draft.discard(&earlier, "a later line sets it again");
            }
        }
        Ok(Properties(properties))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Property> {
        self.0.values()
    }

    /// An empty value means that a property is not set, and stays to be listed as dropped.
    pub(super) fn take(&mut self, name: &str) -> Option<Property> {
        self.0.get(name).filter(|property| !property.is_empty())?;
        self.0.remove(name)
    }

    /// Takes a property that only guides the conversion, and returns its value in capitals. Drops it if it has no usable
    /// value.
    pub(super) fn take_words(&mut self, name: &str, draft: &mut Draft) -> Option<String> {
        let words = self.take(name)?.value().map(str::to_uppercase);
        words.map_err(|why| draft.notes.push(format!("{why}. It is ignored: check the addresses and peers."))).ok()
    }

    /// Takes the first of these properties that is set, and drops the others.
    pub(super) fn take_first(&mut self, names: &[&str], draft: &mut Draft) -> Option<Property> {
        let mut given = names.iter().filter_map(|name| self.take(name));
        let first = given.next()?;
        given.for_each(|other| draft.discard(&other, &format!("{} overrides it, as in Kafka", first.name)));
        Some(first)
    }

    /// The rest, in the order of the file.
    pub(super) fn into_rest(self) -> Vec<Property> {
        let mut rest: Vec<Property> = self.0.into_values().collect();
        rest.sort_by_key(|property| property.line);
        rest
    }
}

/// Splits a list of Kafka's.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Removes blanks after a backslash if the next line is indented: they would cut a list short.
fn mend_continuations<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let is_indented = |index: usize| lines.get(index).is_some_and(|line| line.starts_with([' ', '\t']));
    let mend = |(index, &line): (usize, &&'a str)| {
        if is_continued(line) && is_indented(index + 1) { line.trim_end_matches(is_blank) } else { line }
    };
    lines.iter().enumerate().map(mend).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invisible_characters_are_removed_everywhere_but_in_a_password() {
        for (text, expected) in [
            ("a.password=x\u{a0}\n b=1", ["a.password|x\u{a0}", "b|1"]),
            ("a.password \u{a0}x\nb\u{a0}1", ["a.password|\u{a0}x", "b|1"]),
            ("a.password=x\\\\\nb\u{a0}=\u{a0}1", ["a.password|x\\", "b|1"]),
            ("a=1,\\\u{200b}\n 2\nb\u{200b}=1", ["a|1,2", "b|1"]),
            ("a=1\nb.\\\n c\u{200b}=2", ["a|1", "b.c|2"]),
        ] {
            let properties = Properties::read(text.as_bytes(), &mut Draft::default()).unwrap();
            assert_eq!(Vec::from_iter(properties.iter().map(|it| format!("{}|{}", it.name, it.exact_text))), expected);
        }
    }
}
