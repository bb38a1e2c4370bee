//! Reads Java's properties files.
//!
//! librdkafka's tools take each line as it is, so a backslash in the value of a name that only they know is an ordinary
//! character.
//!
//! *Invariants*: no error quotes the file, because any line may hold a password.

use java_properties::{LineContent, PropertiesIter};

use crate::encoding::decode;

/// How the lines without escapes begin: comments, and the names that only librdkafka has.
const LITERAL: [&str; 8] = [
    "#",
    "!",
    "sasl.username",
    "sasl.password",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
    "enable.",
];

#[derive(Debug, PartialEq, Eq)]
pub struct Property {
    /// Counted from 1.
    pub line: usize,
    pub name: String,
    /// Without the blanks around it, as Kafka reads it.
    pub value: String,
}

/// In the order of the file.
pub fn read(bytes: &[u8]) -> Result<Vec<Property>, String> {
    let escaped = |line: &str| if is_literal(line) { line.replace('\\', r"\\") } else { line.to_owned() };
    let text = decode(bytes)?;
    let is_cut = |line: &str| !is_literal(line) && line.trim_end().ends_with('\\') && !line.ends_with('\\');
    if let Some(index) = text.lines().position(is_cut) {
        return Err(format!(
            "line {}: blanks follow its backslash, so the value does not go on; remove them",
            index + 1
        ));
    }
    // The empty line ends a last one with a backslash, which the parser would drop.
    let text = String::from_iter(text.split_inclusive(['\r', '\n']).map(escaped)) + "\n\n";
    let mut properties = Vec::new();
    for parsed in PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
        let parsed = parsed.map_err(|error| {
            let line = error.line_number().unwrap_or(1);
            format!("line {line}: `\\u` begins no character; write a backslash as `\\\\`")
        })?;
        let line = parsed.line_number();
        if let LineContent::KVPair(name, value) = parsed.consume_content() {
            // Such a name would match no setting, although it looks like one.
            if !name.is_ascii() {
                return Err(format!("line {line}: the name has an invisible or foreign character; type it again"));
            }
            properties.push(Property { line, name, value: value.trim_ascii().to_owned() });
        }
    }
    Ok(properties)
}

/// The names and values, in the order of the file.
pub(crate) fn parse(bytes: &[u8]) -> Result<Vec<(String, String)>, String> {
    Ok(read(bytes)?.into_iter().map(|property| (property.name, property.value)).collect())
}

/// A line that [`parse`] reads as this pair.
pub(crate) fn line(name: &str, value: &str) -> String {
    let escaped = value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r");
    format!("{name}={}\n", if is_literal(name) { value } else { &escaped })
}

fn is_literal(line: &str) -> bool {
    LITERAL.iter().any(|literal| line.trim_ascii_start().starts_with(literal))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(bytes: &[u8]) -> Vec<String> {
        parse(bytes).unwrap().into_iter().map(|(name, value)| format!("{name}|{value}")).collect()
    }

    #[test]
    fn separators_comments_and_continued_lines_are_javas() {
        let text = "# C:\\users \\\n! b\n\n a = 1 \r\nb:2\rc 3\nd=x \\\r\n   y\\\\\ne\nf=\\u00e4\\=😀\ng=z\\";
        assert_eq!(values(text.as_bytes()), ["a|1", "b|2", "c|3", "d|x y\\", "e|", "f|ä=😀", "g|z"]);
        assert!(parse(b"\na=C:\\users").unwrap_err().starts_with("line 2: `\\u` begins no character"));
        assert!(parse(b"a=1,\\ \r\n 2").unwrap_err().starts_with("line 1: blanks follow its backslash"));
    }

    #[test]
    fn librdkafkas_values_have_no_escapes() {
        assert_eq!(values(b"sasl.password=a\\u#=\\\nb=1"), ["sasl.password|a\\u#=\\", "b|1"]);
    }

    #[test]
    fn a_marked_encoding_is_read_and_any_other_is_named() {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| "\u{feff}a=ä".encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        for bytes in [&utf16(u16::to_le_bytes)[..], &utf16(u16::to_be_bytes), "\u{feff}a=ä".as_bytes()] {
            assert_eq!(values(bytes), ["a|ä"]);
        }
        for bytes in [&b"a=\xe4"[..], b"a\0=\0"] {
            assert!(parse(bytes).unwrap_err().contains("UTF-8"));
        }
    }

    #[test]
    fn an_invisible_character_is_refused_in_a_name_and_kept_in_a_password() {
        for line in ["\u{200b}b=1", "b\u{a0}= 1"] {
            assert!(parse(format!("a=1\n{line}").as_bytes()).unwrap_err().starts_with("line 2: the name has"));
        }
        let password = "\u{a0}1\u{a0}2\u{200b}";
        assert_eq!(values(format!("sasl.password= {password} ").as_bytes()), [format!("sasl.password|{password}")]);
        assert_eq!(values("a.password=1\\\n 2\u{a0}3".as_bytes()), ["a.password|12\u{a0}3"]);
    }
}
