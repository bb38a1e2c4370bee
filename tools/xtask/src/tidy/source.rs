//! Two views of a Rust file: as written, and as code, with comments and literals blanked.
//!
//! Invariants: both views have the same length and the same lines, so a position is valid in both.
//! Not here: Rust's grammar. Rules about names only need a scanner that knows comments, strings and braces.

use std::ops::Range;
use std::path::{Path, PathBuf};

/// A file and its views.
pub(crate) struct Source {
    /// Path relative to the repository root.
    pub file: PathBuf,
    /// The text as written.
    pub text: String,
    /// The text with comments, strings and characters blanked.
    pub code: String,
}

impl Source {
    pub(crate) fn new(file: &Path, text: &str) -> Self {
        Self { file: file.to_path_buf(), text: text.to_owned(), code: blank_comments_and_literals(text) }
    }

    /// The byte positions where `word` occurs as a whole word in `view`, which is one of the views.
    pub(crate) fn words<'a>(view: &'a str, word: &'a str) -> impl Iterator<Item = usize> + 'a {
        view.match_indices(word).map(|(position, _)| position).filter(move |position| {
            let before = view[..*position].chars().next_back();
            let after = view[position + word.len()..].chars().next();
            !before.is_some_and(is_word) && !after.is_some_and(is_word)
        })
    }

    /// The functions under `#[test]`, attributes included.
    pub(crate) fn tests(&self) -> impl Iterator<Item = Range<usize>> + '_ {
        self.code.match_indices("#[test]").map(|(start, _)| start..item_end(&self.code, start))
    }

    /// Returns the 1-based line number of a byte position.
    pub(crate) fn line(&self, position: usize) -> usize {
        self.text[..position].matches('\n').count() + 1
    }
}

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// The end of the item that starts at `start`: its first semicolon, or the brace that closes its first brace.
fn item_end(code: &str, start: usize) -> usize {
    let mut depth = 0_usize;
    for (index, byte) in code.bytes().enumerate().skip(start) {
        match byte {
            b'{' => depth += 1,
            b'}' if depth <= 1 => return index + 1,
            b'}' => depth -= 1,
            b';' if depth == 0 => return index + 1,
            _ => {}
        }
    }
    code.len()
}

fn blank_comments_and_literals(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut code = bytes.to_vec();
    let mut at = 0;
    while at < bytes.len() {
        let end = token_end(bytes, at);
        if end > at {
            blank(&mut code, at..end);
            at = end;
        } else {
            // Skips a whole word at a time, so that the `r` of `for"` is not taken for a raw string.
            let word = bytes[at..].iter().take_while(|byte| is_word(**byte as char)).count();
            at += word.max(1);
        }
    }
    into_text(code)
}

/// The end of the comment or literal that starts at `at`; `at` itself if none starts there.
fn token_end(bytes: &[u8], at: usize) -> usize {
    match &bytes[at..] {
        [b'/', b'/', ..] => {
            bytes[at..].iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |length| at + length)
        }
        [b'/', b'*', ..] => block_comment_end(bytes, at),
        [b'"', ..] => string_end(bytes, at + 1),
        [b'b' | b'c', b'"', ..] => string_end(bytes, at + 2),
        [b'r', b'"' | b'#', ..] => raw_string_end(bytes, at, 1),
        [b'b' | b'c', b'r', b'"' | b'#', ..] => raw_string_end(bytes, at, 2),
        [b'b', b'\'', ..] => character_end(bytes, at + 1),
        [b'\'', ..] => character_end(bytes, at),
        _ => at,
    }
}

fn block_comment_end(bytes: &[u8], start: usize) -> usize {
    let mut depth = 0_usize;
    let mut at = start;
    while at + 1 < bytes.len() {
        match &bytes[at..at + 2] {
            b"/*" => depth += 1,
            b"*/" if depth == 1 => return at + 2,
            b"*/" => depth -= 1,
            _ => {
                at += 1;
                continue;
            }
        }
        at += 2;
    }
    bytes.len()
}

fn string_end(bytes: &[u8], mut at: usize) -> usize {
    while at < bytes.len() {
        match bytes[at] {
            b'\\' => at += 2,
            b'"' => return at + 1,
            _ => at += 1,
        }
    }
    bytes.len()
}

/// The end of a raw string; `start` itself for a raw identifier such as `r#type`.
fn raw_string_end(bytes: &[u8], start: usize, prefix: usize) -> usize {
    let hashes = bytes[start + prefix..].iter().take_while(|byte| **byte == b'#').count();
    let open = start + prefix + hashes;
    if bytes.get(open) != Some(&b'"') {
        return start;
    }
    let close = [&b"\""[..], &b"#".repeat(hashes)].concat();
    bytes[open + 1..]
        .windows(close.len())
        .position(|window| window == close)
        .map_or(bytes.len(), |length| open + 1 + length + close.len())
}

/// The end of a character literal; `start` itself for a lifetime.
fn character_end(bytes: &[u8], start: usize) -> usize {
    let rest = &bytes[start + 1..];
    if rest.first() == Some(&b'\\') {
        // The escaped character may be a quote.
        return rest
            .iter()
            .skip(2)
            .position(|byte| *byte == b'\'')
            .map_or(bytes.len(), |length| start + 1 + 2 + length + 1);
    }
    let width = std::str::from_utf8(&rest[..rest.len().min(4)])
        .map_or_else(|error| error.valid_up_to(), str::len)
        .min(rest.len());
    let first = std::str::from_utf8(&rest[..width]).ok().and_then(|text| text.chars().next()).map_or(1, char::len_utf8);
    if rest.get(first) == Some(&b'\'') { start + 1 + first + 1 } else { start }
}

fn blank(bytes: &mut [u8], range: Range<usize>) {
    for byte in &mut bytes[range] {
        if *byte != b'\n' {
            *byte = b' ';
        }
    }
}

fn into_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("whole tokens were blanked, byte for byte")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(text: &str) -> String {
        let source = Source::new(Path::new("src/a.rs"), text);
        assert_eq!(source.code.len(), text.len());
        source.code.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn comments_and_literals_are_blanked_and_code_is_not() {
        assert_eq!(code("a // b\nc /* d /* e */ f */ g"), "a c g");
        assert_eq!(code(r#"a("b \" c", b"d", 'e', '\'', b'f', '"') g"#), "a( , , , , , ) g");
        assert_eq!(code("a(r#\"b \" c\"#, r\"\\\", br#\"d\"#) e"), "a( , , ) e");
        assert_eq!(
            code("fn f<'a>(x: &'a str) -> &'static str { r#type }"),
            "fn f<'a>(x: &'a str) -> &'static str { r#type }"
        );
        assert_eq!(code("'ä' b"), "b");
    }

    #[test]
    fn only_whole_words_are_found() {
        let found: Vec<usize> = Source::words("rand brand rand_core rand::x", "rand").collect();
        assert_eq!(found, [0, 21]);
    }
}
