//! Recognises a secret that was given where something else belongs, such as a key in place of its file's path.
//!
//! *Why by shape*: the name of the setting tells nothing then. A bare password has no shape, and is not recognised.

use std::borrow::Cow;
use std::path::Path;

/// What stands in place of such a value.
pub const HIDDEN: &str = "(hidden)";
/// Says why a value is not shown.
pub const REMEDY: &str = "it looks like a key, a token or a password, so it is not shown; where a path is wanted, \
                          save it in a file and give that file's path";

/// Whether the text is a private key, a key store or a JSON Web Token: as PEM, or in base64.
pub fn is_key(text: &str) -> bool {
    // In base64: PEM, the text before exported PEM, JKS, JSON, and DER of the lengths that keys have.
    const STARTS: [&str; 11] = ["LS0tLS1", "QmFnIEF", "/u3+7Q", "eyJ", "MII", "MIG", "MIH", "MHc", "MEE", "ME4", "MC4"];
    const RUN_MIN: usize = 60;
    // A relative path has been put behind its folder.
    let mut starts = text.match_indices(['/', '=', ':', ' ', '"', '\'']).map(|(at, _)| at + 1).chain([0]);
    let is_encoded = |rest: &str| {
        let others: &[u8] = if rest.starts_with("eyJ") { b"-_." } else { b"+/" };
        let run = rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || others.contains(byte));
        STARTS.iter().any(|start| rest.starts_with(start)) && run.count() >= RUN_MIN
    };
    text.contains("PRIVATE KEY-----") || starts.any(|at| is_encoded(&text[at..]))
}

/// Whether the text is a key, or has a password: in a URL, or as in settings and in JAAS. A URL's query may be one too.
pub fn has_secret(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    let is_assigned =
        |word: &str| lower.split(word).skip(1).any(|rest| rest.trim_start_matches([' ', '"', '\'']).starts_with('='));
    let has_login = |rest: &str| rest.split_once('@').is_some_and(|(login, _)| login.contains(':'));
    is_key(text)
        || ["password", "secret", "token"].into_iter().any(is_assigned)
        || lower.contains("loginmodule ")
        || lower.split("://").skip(1).any(|rest| has_login(rest) || rest.contains('?'))
}

/// Whether the text is rather lines of `name:password` than the path of a file with them.
pub fn is_users(text: &str) -> bool {
    text.contains(':')
}

/// A path for an error. One with several lines is the content of a file.
pub fn shown(path: &Path) -> Cow<'_, str> {
    Some(path.to_string_lossy()).filter(|text| !has_secret(text) && !text.contains('\n')).unwrap_or(HIDDEN.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_told_from_ordinary_values() {
        let encoded = ["MIGH", "/etc/chronik/MIIE", "/etc//u3+7Q", "LS0tLS1", "Bearer eyJh.e-", "file:eyJh."];
        encoded.iter().for_each(|start| assert!(is_key(&format!("{start}{}", "aB3".repeat(20))), "{start}"));
        for text in [
            "-----BEGIN EC PRIVATE KEY-----\\nMH",
            "\"ssl.key.password\" = 'a'",
            "s3://id:a/b@bucket",
            "https://a/?k=b",
        ] {
            assert_eq!(shown(Path::new(text)), HIDDEN);
        }
        let long = format!("/mnt/MIGRATION/{}", "kafka-data/".repeat(9));
        for text in ["/run/secrets/password", "1@a:1,2@b:2", "SSL://a:1,B://b:2", "User:CN=a@b", "https://a/@b", &long]
        {
            assert_eq!(shown(Path::new(text)), text);
        }
    }
}
