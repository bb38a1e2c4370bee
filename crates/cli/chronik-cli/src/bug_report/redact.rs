//! Removes the lines that look like a key, a token or a password, and escapes control characters.
//!
//! The broker prints no secrets, but the script that starts it may write to the same log.

use auth::misplaced::has_secret;
use operator::table::printable;

const REMOVED: &str = "(a line is left out, because it may hold a secret)";
/// Beside those that [`has_secret`] knows.
const SIGNS: [&str; 3] = ["access_key", "authorization: ", "x-amz-signature"];

pub(super) fn lines(text: &str) -> String {
    let mut is_in_key = false;
    let shown = text.lines().map(|line| {
        let lower = line.to_ascii_lowercase();
        let is_secret = is_in_key || has_secret(line) || SIGNS.iter().any(|sign| lower.contains(sign));
        is_in_key = (is_in_key || line.contains("PRIVATE KEY-----")) && !line.contains("-----END");
        if is_secret { REMOVED.to_owned() } else { printable(line) }
    });
    Vec::from_iter(shown).join("\n")
}
