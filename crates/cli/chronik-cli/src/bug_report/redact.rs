//! Removes the lines that look like a key, a token or a password, and escapes control characters.
//!
//! The broker prints no secrets, but the script that starts it may write to the same log.

use auth::misplaced::has_secret;
use operator::table::printable;

const REMOVED: &str = "(a line is left out, because it may hold a secret)";
/// Beside those that [`has_secret`] knows.
const SIGNS: [&str; 3] = ["access_key", "authorization: ", "x-amz-signature"];
/// The lines of a key have at least so many characters of base64, except for the last.
const KEY_LINE_CHARS_MIN: usize = 60;

pub(super) fn lines(text: &str) -> String {
    let mut is_in_key = false;
    let following = text.lines().skip(1).chain([""]);
    let shown = text.lines().zip(following).map(|(line, next)| {
        let lower = line.to_ascii_lowercase();
        // A client's id or a refused setting may look like the start of a key, and must not hide all later lines.
        let is_of_key = is_in_key && has_long_base64(line) || next.contains("-----END");
        let is_secret = is_of_key || has_secret(line) || SIGNS.iter().any(|sign| lower.contains(sign));
        is_in_key = (is_in_key || line.contains("PRIVATE KEY-----")) && !line.contains("-----END");
        if is_secret { REMOVED.to_owned() } else { printable(line) }
    });
    Vec::from_iter(shown).join("\n")
}

fn has_long_base64(line: &str) -> bool {
    let mut runs = line.split(|it: char| !it.is_ascii_alphanumeric() && !"+/".contains(it));
    runs.any(|run| run.len() >= KEY_LINE_CHARS_MIN)
}
