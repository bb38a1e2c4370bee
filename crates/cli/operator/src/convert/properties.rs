//! The properties of a broker's file, while the conversion takes them one by one.
//!
//! *Invariants*: as in Kafka, the last of several lines with one name counts, and blanks around a value do not. No
//! error quotes the file, because any line may hold a password.

use std::collections::BTreeMap;

use kafka_client::properties;

use super::draft::Draft;

const PLACEHOLDERS: [&str; 3] = ["${", "{{", "<%"];
const UNRESOLVED: &str = "has a placeholder, which is not resolved here";

#[derive(Clone, Debug)]
pub(super) struct Property {
    pub name: String,
    /// Counted from 1.
    pub line: usize,
    text: String,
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
        } else if has(&["\u{a0}", "\u{200b}", "\u{feff}"]) {
            "has an invisible character, which Kafka reads as part of the value"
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
            false => Ok(&self.text),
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
        let mut properties = BTreeMap::new();
        for properties::Property { line, name, value } in properties::read(bytes)? {
            let property = Property { name: name.clone(), line, text: value };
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
