//! Keeps the released names of commands working.
//!
//! *Why* the words are replaced before they are parsed: help, completions and errors then know only today's names.

use std::ffi::OsString;

use clap::Command;

/// The released command, and today's noun and verb.
const RENAMED: [(&str, &str, &str); 14] = [
    ("accept-loss", "partition", "accept-loss"),
    ("add-voter", "broker", "add-voter"),
    ("balance", "balance", "mode"),
    ("brokers", "broker", "list"),
    ("fail-over", "site", "fail-over"),
    ("finish-upgrade", "broker", "finish-upgrade"),
    ("log-level", "broker", "log-level"),
    ("moves", "partition", "moves"),
    ("partitions", "partition", "list"),
    ("plan", "balance", "plan"),
    ("remove-node", "broker", "remove"),
    ("remove-voter", "broker", "remove-voter"),
    ("set-aside", "partition", "set-aside"),
    ("switch-site", "site", "switch"),
];

/// `words` begins with the program's name.
pub fn current(mut words: Vec<OsString>, program: fn() -> Command) -> Vec<OsString> {
    let word = |at: usize| words.get(at).and_then(|word| word.to_str());
    let at = if word(1) == Some("help") { 2 } else { 1 };
    let Some((old, noun, verb)) = RENAMED.into_iter().find(|(old, ..)| word(at) == Some(old)) else { return words };
    // The word may also be the noun itself, or its plural.
    let is_noun = match word(at + 1) {
        None | Some("help" | "-h" | "--help") => old == noun,
        Some(next) => {
            old.starts_with(noun)
                && program().find_subcommand(noun).is_some_and(|it| it.find_subcommand(next).is_some())
        }
    };
    words[at] = noun.into();
    if !is_noun {
        words.insert(at + 1, verb.into());
    }
    words
}
