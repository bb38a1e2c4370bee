//! What the programs have in common: the identity of their build, their man pages, their shell completions,
//! their output, and care for secrets on their command lines.

mod manual;
pub mod output;
pub mod reference;
mod secrets;
pub mod version;

use std::ffi::OsString;
use std::io::{self, ErrorKind, Write};

use clap::{Arg, ArgAction, Command, value_parser};
pub use clap_complete::Shell;
pub use secrets::{refuse_misplaced_secrets, refuse_secrets_among};

const MAN: &str = "print-man";
const MARKDOWN: &str = "print-markdown";
const COMPLETIONS: &str = "print-completions";

/// Prints documentation and exits, if the command line is `--print-man`, `--print-markdown` or `--print-completions SHELL`.
///
/// These flags are not part of `command`, so its required arguments and its checks do not apply to them.
pub fn print_docs_if_asked(command: fn() -> Command) {
    if let Some(docs) = docs(command, &std::env::args_os().collect::<Vec<_>>()) {
        print_and_exit(&docs.unwrap_or_else(|error| exit_with(&error)));
    }
}

/// Prints `overview` and exits, if the command line is `-h`. clap cannot group subcommands, and has one layout for
/// `-h` and `--help`.
pub fn print_overview_if_asked(overview: &str) {
    if std::env::args_os().skip(1).eq(["-h"]) {
        print_and_exit(overview);
    }
}

pub fn print_and_exit(text: &str) -> ! {
    exit_after(io::stdout().write_all(text.as_bytes()))
}

/// As [`clap::Error::exit`], which reports success even if the help cannot be written.
pub fn exit_with(error: &clap::Error) -> ! {
    if error.use_stderr() { error.exit() } else { exit_after(error.print()) }
}

/// It is no failure if the reader of a pipe has seen enough.
fn exit_after(written: io::Result<()>) -> ! {
    match written.and_then(|()| io::stdout().flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            let _ = writeln!(io::stderr(), "cannot write the output: {error}");
            std::process::exit(1)
        }
        _ => std::process::exit(0),
    }
}

/// The visible commands that have no subcommands, with the words that lead to each.
pub fn leaves(command: &Command) -> Vec<(String, &Command)> {
    let mut all = Vec::new();
    for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
        let name = child.get_name();
        all.extend(leaves(child).into_iter().map(|(words, leaf)| (format!("{name} {words}"), leaf)));
        all.extend((!child.has_subcommands()).then(|| (name.to_owned(), child)));
    }
    all
}

/// `None`: the command line asks for something else. It begins with the program's name.
fn docs(command: fn() -> Command, words: &[OsString]) -> Option<Result<String, clap::Error>> {
    let first_flag = words.get(1)?.to_str()?.strip_prefix("--")?.split('=').next()?;
    [MAN, MARKDOWN, COMPLETIONS].contains(&first_flag).then(|| {
        let flags = Command::new("program")
            .args([MAN, MARKDOWN].map(|name| Arg::new(name).long(name).action(ArgAction::SetTrue).exclusive(true)))
            .arg(Arg::new(COMPLETIONS).long(COMPLETIONS).value_name("SHELL").value_parser(value_parser!(Shell)));
        match flags.try_get_matches_from(words)?.get_one::<Shell>(COMPLETIONS) {
            Some(shell) => Ok(completions(command(), *shell)),
            None if first_flag == MARKDOWN => Ok(reference::markdown(command())),
            None => Ok(manual::page(command())?),
        }
    })
}

pub fn completions(mut command: Command, shell: Shell) -> String {
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, &name, &mut script);
    let script = String::from_utf8_lossy(&script);
    match shell {
        // clap_complete 4.6 spells a hyphen in the program's name in two ways, so no subcommand's case would match.
        Shell::Bash => script.replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__")),
        _ => script.into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command() -> Command {
        let color = Arg::new("color").long("color").help("Paints it");
        let build = Command::new("build").about("Builds it").arg(color.clone()).arg(Arg::new("jobs").long("jobs"));
        let secret = Command::new("secret").hide(true);
        Command::new("my-tool").after_help("Examples:\n.  my-tool build").arg(color).subcommands([build, secret])
    }

    fn printed(line: &str) -> Option<Result<String, String>> {
        let docs = docs(command, &line.split(' ').map(OsString::from).collect::<Vec<_>>())?;
        Some(docs.map_err(|error| error.to_string()))
    }

    #[test]
    fn the_page_has_each_visible_subcommand_and_describes_each_flag_once() {
        let page = printed("my-tool --print-man").unwrap().unwrap();
        assert!(page.contains(".SS build\n") && page.contains(r"\-\-jobs") && !page.contains("secret"), "{page}");
        assert_eq!(page.matches("Paints it").count(), 1, "{page}");
        assert!(page.contains(".nf\nExamples:\n\\&.  my"), "{page}");
    }

    #[test]
    fn an_unknown_shell_is_refused_with_the_known_ones() {
        assert!(printed("my-tool --print-completions=fish").unwrap().unwrap().contains("complete -c my-tool"));
        for line in ["my-tool --print-completions csh", "my-tool --print-completions"] {
            assert!(printed(line).unwrap().unwrap_err().contains("bash"), "{line}");
        }
    }

    #[test]
    fn other_command_lines_are_left_to_the_program() {
        for line in ["my-tool", "my-tool --print-config", "my-tool --color --print-man"] {
            assert_eq!(printed(line), None, "{line}");
        }
    }
}
