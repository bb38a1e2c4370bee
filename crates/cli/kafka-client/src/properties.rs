//! Reads a client's properties file, in whatever encoding an editor has saved it.
//!
//! Kafka's tools read Java's format, with escapes and continued lines. librdkafka's tools take each line as it is, so
//! a backslash in the value of a name that only they know is an ordinary character.
//!
//! *Invariants*: no error quotes the file, because any line may hold a password.

use crate::encoding::{decode_properties, trim_property, without_invisible};

/// The names, or their beginnings, that only librdkafka has.
const LITERAL: [&str; 6] =
    ["sasl.username", "sasl.password", "ssl.ca.location", "ssl.certificate.location", "ssl.key.location", "enable."];

/// The names and values, in the order of the file.
pub(crate) fn parse(bytes: &[u8]) -> Result<Vec<(String, String)>, String> {
    let text = decode_properties(bytes)?;
    let mut lines = text.lines().map(str::trim_start).zip(1..);
    let mut pairs = Vec::new();
    while let Some((line, number)) = lines.next() {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let (name, rest) = line.split_at(line.find(['=', ':', ' ', '\t']).unwrap_or(line.len()));
        // Behind a literal value that ends with a backslash, the decoder has taken this name for a value.
        let name = without_invisible(name).trim().to_owned();
        let rest = rest.trim_ascii_start();
        let mut value = rest.strip_prefix(['=', ':']).unwrap_or(rest).to_owned();
        if !is_literal(&name) {
            while value.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
                value.pop();
                value += lines.next().map_or("", |(line, _)| line);
            }
            value = unescape(&value).ok_or_else(|| format!("line {number} has a \\u without four hex digits"))?;
        }
        let value = trim_property(&name, &value).to_owned();
        pairs.push((name, value));
    }
    Ok(pairs)
}

/// A line that [`parse`] reads as this pair.
pub(crate) fn line(name: &str, value: &str) -> String {
    let escaped = value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r");
    format!("{name}={}\n", if is_literal(name) { value } else { &escaped })
}

fn is_literal(name: &str) -> bool {
    LITERAL.iter().any(|literal| name.starts_with(literal))
}

fn unescape(text: &str) -> Option<String> {
    // In UTF-16, because a character beyond 16 bits is escaped as two halves.
    let (mut units, mut characters) = (Vec::new(), text.chars());
    while let Some(character) = characters.next() {
        let character = match if character == '\\' { characters.next() } else { None } {
            None => character,
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('f') => '\x0c',
            Some('u') => {
                let (digits, rest) = characters.as_str().split_at_checked(4)?;
                units.push(u16::from_str_radix(digits, 16).ok()?);
                characters = rest.chars();
                continue;
            }
            Some(other) => other,
        };
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(bytes: &[u8]) -> Vec<String> {
        parse(bytes).unwrap().into_iter().map(|(name, value)| format!("{name}|{value}")).collect()
    }

    #[test]
    fn separators_comments_and_continued_lines_are_javas() {
        let text = "# a \\\n! b\n\n a = 1 \r\nb:2\rc 3\nd=x \\\r\n   y\\\\\ne\nf=\\u00e4\\=\\ud83d\\ude00\ng=z\\";
        assert_eq!(values(text.as_bytes()), ["a|1", "b|2", "c|3", "d|x y\\", "e|", "f|ä=😀", "g|z"]);
        assert_eq!(parse(b"\na=C:\\users").unwrap_err(), "line 2 has a \\u without four hex digits");
    }

    #[test]
    fn librdkafkas_values_have_no_escapes() {
        assert_eq!(values(b"sasl.password=a\\u#=\\\nb=1"), ["sasl.password|a\\u#=\\", "b|1"]);
        assert_eq!(values("sasl.password=a\\\nb\u{a0}=1".as_bytes()), ["sasl.password|a\\", "b|1"]);
    }

    #[test]
    fn every_encoding_of_an_editor_is_read() {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| "\u{feff}a=ä".encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        for bytes in [&utf16(u16::to_le_bytes)[..], &utf16(u16::to_be_bytes), "\u{feff}a=ä".as_bytes(), b"a=\xe4"] {
            assert_eq!(values(bytes), ["a|ä"]);
        }
    }

    #[test]
    fn text_pasted_from_a_web_page_is_read_as_it_looks() {
        let text = "\u{200b}# a \\\n\u{200b} b\u{a0}=\u{a0}1\u{200b}\n\u{feff}c\u{200b}=2\nd\u{a0}x:3";
        assert_eq!(values(text.as_bytes()), ["b|1", "c|2", "d|x:3"]);
    }

    #[test]
    fn a_password_keeps_its_invisible_characters() {
        let password = "\u{a0}1\u{a0}2\u{200b}";
        assert_eq!(values(format!("sasl.password= {password} ").as_bytes()), [format!("sasl.password|{password}")]);
        assert_eq!(values("a.password=1\\\n 2\u{a0}3".as_bytes()), ["a.password|12\u{a0}3"]);
        let jaas = format!("M required password=\"{password}\";");
        assert_eq!(values(format!("a={jaas}\u{200b}").as_bytes()), [format!("a|{jaas}")]);
    }
}
