//! Removes the lines that look like a key, a token or a password, and escapes control characters.
//!
//! The broker prints no secrets, but the script that starts it may write to the same log.

use auth::misplaced::has_secret;
use operator::table::printable;

const REMOVED_LINE_NOTICE: &str = "(a line is left out, because it may hold a secret)";
/// Words that mark a line as secret, in addition to the patterns that [`has_secret`] finds.
const SECRET_KEYWORDS: [&str; 3] = ["access_key", "authorization: ", "x-amz-signature"];
/// Every line of a PEM key but the last has at least this many consecutive characters of base64.
const PEM_LINE_CHARS_MIN: usize = 60;

pub(super) fn without_secrets(text: &str) -> String {
    let mut is_in_key = false;
    let following = text.lines().skip(1).chain([""]);
    let shown = text.lines().zip(following).map(|(line, next)| {
        let lower = line.to_ascii_lowercase();
        // A line after the header of a PEM key counts as key data only if it has long base64 or precedes an END line.
        // Otherwise a logged client id that merely looks like such a header would hide the whole rest of the log.
        let is_of_key = is_in_key && has_long_base64(line) || next.contains("-----END");
        let is_secret = is_of_key || has_secret(line) || SECRET_KEYWORDS.iter().any(|keyword| lower.contains(keyword));
        is_in_key = (is_in_key || line.contains("PRIVATE KEY-----")) && !line.contains("-----END");
        if is_secret { REMOVED_LINE_NOTICE.to_owned() } else { printable(line) }
    });
    Vec::from_iter(shown).join("\n")
}

fn has_long_base64(line: &str) -> bool {
    let mut runs = line.split(|it: char| !it.is_ascii_alphanumeric() && !"+/".contains(it));
    runs.any(|run| run.len() >= PEM_LINE_CHARS_MIN)
}
