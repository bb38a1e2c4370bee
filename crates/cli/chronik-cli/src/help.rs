//! What the command line has beyond clap's derive: an overview, examples, and flags that all commands share.

use std::ffi::OsString;

use clap::{Arg, Args, Command, CommandFactory};
use operator::Common;

use crate::Task;

pub(crate) const OVERVIEW: &str = "\
Usage: chronik COMMAND [-b HOST:PORT,.. | --profile NAME] [--json]

Start     dev            runs a local cluster until Ctrl-C
          profile        save, use, list, delete: addresses and logins
Records   topic          create, list, describe, alter, trim, delete,
                         undelete, purge, restore
          produce, consume
          group          list, describe, seek, delete, delete-offsets, config
          transaction    list, describe, producers, abort
Access    user           list, create, password, delete
          acl            list, add, delete
          quota          list, set, unset
Cluster   health, top    say what is wrong, and who causes the load
          config         list, get, set, unset
          broker         list, dirs, wait, demote, promote, remove, voters,
                         add-voter, remove-voter, finish-upgrade, log-level
          partition      list, move, moves, cancel, throttle, replicate,
                         elect, accept-loss, set-aside
          balance        plan, mode, unpin
          site           switch, fail-over
Set up    take-over      copy, status, group, promote, verify, users
Tools     init-secure, convert, completions, flamegraph, bug-report

`chronik COMMAND --help` has flags and examples; `--version` names the build.
";

/// A command's help shows the lines that call it.
const EXAMPLES: &str = include_str!("examples.txt");

pub(crate) fn command() -> Command {
    let shared = shared_flags();
    let command = Task::command().override_help(OVERVIEW).mut_subcommands(|it| with_examples(it, "chronik"));
    map_flags(command, &|flag| match shared.get_arguments().any(|it| it.get_id() == flag.get_id()) {
        true => flag.help_heading(program::reference::SHARED),
        false => flag,
    })
}

pub(crate) fn with_default_profile(command: Command, name: &'static str) -> Command {
    map_flags(command, &|flag| if flag.get_id() == "profile" { flag.default_value(name) } else { flag })
}

/// Moves shared flags from before the command to after it: `chronik -b HOST topic list` is what an alias expands to.
pub(crate) fn with_flags_last(mut words: Vec<OsString>) -> Vec<OsString> {
    let shared = shared_flags();
    let width = |word: &OsString| {
        let word = word.to_str()?;
        let name = word.split('=').next()?;
        let is_named = |flag: &&Arg| {
            flag.get_long() == name.strip_prefix("--") || flag.get_short().is_some_and(|it| name == format!("-{it}"))
        };
        Some(1 + usize::from(shared.get_arguments().find(is_named)?.get_action().takes_values() && name == word))
    };
    let (mut command_at, end) = (1, words.iter().position(|word| word == "--").unwrap_or(words.len()));
    while let Some(width) = words.get(command_at).and_then(width) {
        command_at += width;
    }
    if command_at < end {
        words[1..end].rotate_left(command_at - 1);
    }
    words
}

fn shared_flags() -> Command {
    Common::augment_args(Command::new("shared"))
}

fn map_flags(command: Command, change: &impl Fn(Arg) -> Arg) -> Command {
    command.mut_args(change).mut_subcommands(|command| map_flags(command, change))
}

fn with_examples(command: Command, parent: &str) -> Command {
    let words = format!("{parent} {}", command.get_name());
    let lines = Vec::from_iter(EXAMPLES.lines().filter(|line| format!("{line} ").contains(&format!("{words} "))));
    command.after_help(format!("Examples:\n  {}", lines.join("\n  "))).mut_subcommands(|it| with_examples(it, &words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_an_example_and_is_in_an_overview_that_fits_a_screen() {
        for (words, _) in program::leaves(&command()) {
            assert!(EXAMPLES.contains(&format!("chronik {words}")), "{words} has no example");
            assert!(words.split(' ').all(|word| OVERVIEW.contains(word)), "the overview lacks {words}");
        }
        assert!(OVERVIEW.lines().count() <= 24 && OVERVIEW.lines().all(|line| line.len() <= 80));
    }

    #[test]
    fn every_example_is_a_valid_command_line() {
        let examples = EXAMPLES.replace("client.properties", "/dev/null").replace('\'', "");
        for line in examples.split(['\n', '|', '<', '>', '#']).filter(|part| part.trim().starts_with("chronik ")) {
            command().try_get_matches_from(line.split_whitespace()).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
    }

    #[test]
    fn shared_flags_may_stand_before_the_command() {
        let moved = |line: &str| with_flags_last(line.split(' ').map(OsString::from).collect()).join(" ".as_ref());
        assert_eq!(
            moved("c -b a:1 --json --timeout=3 topic create -- -t"),
            "c topic create -b a:1 --json --timeout=3 -- -t"
        );
        for line in ["c", "c -b", "c --help", "c topic list -b a:1"] {
            assert_eq!(moved(line), line);
        }
    }
}
