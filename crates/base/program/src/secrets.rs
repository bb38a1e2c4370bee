//! Keeps secrets on a command line out of the errors about it.

use auth::misplaced::{REMEDY, has_secret, is_key};
use clap::Command;
use clap::error::{ContextKind, ErrorKind};

/// The flags and commands whose values may hold a secret. Their readers keep it out of errors.
const WITH_SECRETS: [&str; 4] = ["--set", "set", "--property", "--metadata-archive"];

/// Ends the process if the command line has a secret where none belongs, or has one and is malformed: clap and the
/// readers of files would quote it.
pub fn refuse_misplaced_secrets(command: fn() -> Command) {
    refuse_secrets_among(&Vec::from_iter(std::env::args_os()), command);
}

/// The same, for a command line that the program has rearranged.
pub fn refuse_secrets_among(words: &[std::ffi::OsString], command: fn() -> Command) {
    let words = Vec::from_iter(words.iter().map(|word| word.to_string_lossy().into_owned()));
    if let Some(why) = refusal(command, &words) {
        command().error(ErrorKind::InvalidValue, why).exit();
    }
}

/// `words` begins with the program's name.
fn refusal(command: fn() -> Command, words: &[String]) -> Option<String> {
    let mut mentions_secret = false;
    for (pair, number) in words.windows(2).zip(1..) {
        let joined = pair[1].split_once('=').filter(|(flag, _)| is_flag(flag));
        let (flag, value) = joined.unwrap_or((&pair[0], &pair[1]));
        let name = value.split('=').next().unwrap_or_default();
        if is_key(name) || (has_secret(value) && !WITH_SECRETS.contains(&flag)) {
            return Some(format!("argument {number} cannot be used: {REMEDY}"));
        }
        mentions_secret |= has_secret(value) || ["password", "jaas", "keystore.key"].iter().any(|it| name.contains(it));
    }
    // Without quotes, the shell makes several arguments of one secret.
    let error = mentions_secret.then(|| command().try_get_matches_from(words).err())??;
    let argument = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let lacks_value = error.get(ContextKind::InvalidValue).is_some_and(|value| value.to_string().is_empty());
    let what = match error.kind() {
        ErrorKind::UnknownArgument if is_flag(&argument) => return None,
        ErrorKind::InvalidValue if lacks_value => return None,
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand => "an argument is unexpected".to_owned(),
        ErrorKind::InvalidValue | ErrorKind::ValueValidation | ErrorKind::TooManyValues => {
            format!("the value of {argument} is invalid")
        }
        _ => return None,
    };
    Some(format!("{what}; it is not shown, because it may be part of a secret. Write a setting as 'NAME=VALUE'"))
}

fn is_flag(word: &str) -> bool {
    word.starts_with("--") && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    #[test]
    fn no_secret_reaches_an_error() {
        let command = || Command::new("p").args(["set", "config"].map(|name| Arg::new(name).long(name)));
        let refused = |line: &str| refusal(command, &Vec::from_iter(line.split('|').map(str::to_owned)));
        for line in [
            "p|--config|sasl.password=hush",
            "p|--config=-----BEGIN PRIVATE KEY-----hush=",
            "p|--set|-----BEGIN PRIVATE KEY-----hush",
            "p|--set|ssl.key.password|hush",
            "p|--set|ssl.key.password=two|hush",
        ] {
            assert!(refused(line).is_some_and(|why| !why.contains("hush")), "{line}");
        }
        for line in [
            "p|--set=a.password=b",
            "p|--set|a=-----BEGIN PRIVATE KEY-----",
            "p|--password|a",
            "p|stray",
            "p|--config|password|--set",
        ] {
            assert_eq!(refused(line), None, "{line}");
        }
    }
}
