//! A program's page in the manual, in Markdown: an overview with one row for each command.
//!
//! *Not here*: what each flag means, and the examples. `--help` and the man page have those.

use clap::{Arg, Command};

/// Flags under this heading are the same in every command, so the page lists them once.
pub const SHARED: &str = "Connection and output";

pub fn markdown(command: Command) -> String {
    let mut command = command.disable_help_subcommand(true).disable_help_flag(true);
    command.build();
    let (name, leaves) = (command.get_name(), crate::leaves(&command));
    let mut page =
        format!("# The commands of `{name}`\n\n<!-- written by {name} --print-markdown -->\n\n{}", about(&command));
    page += &format!("\n`{name} COMMAND --help` and `man {name}` explain each command and its flags.\n");
    page += "\n| Command | What it does |\n|---|---|\n";
    for (words, leaf) in &leaves {
        let summary = leaf.get_about().map(ToString::to_string).unwrap_or_default();
        page += &row(&format!("**{words}**{}", arguments(leaf)), &format!("{}.", summary.trim_end_matches('.')));
    }
    let mut shared = leaves.iter().map(|(_, leaf)| table(leaf.get_arguments().filter(is_shared)));
    if let Some(flags) = shared.find(|flags| !flags.is_empty()) {
        page += &format!("\n## {SHARED}\n\nEvery command that connects to a cluster also has these flags.\n{flags}");
    }
    page
}

fn is_shared(flag: &&Arg) -> bool {
    flag.get_help_heading() == Some(SHARED)
}

/// The positional arguments, and then the names of the command's own flags.
fn arguments(leaf: &Command) -> String {
    let mut own = Vec::from_iter(leaf.get_arguments().filter(|flag| !flag.is_hide_set() && !is_shared(flag)));
    own.sort_by_key(|flag| (!flag.is_positional(), !flag.is_required_set()));
    String::from_iter(own.iter().map(|flag| match flag.get_long() {
        Some(long) if !flag.is_required_set() => format!(" `[--{long}]`"),
        _ => format!(" `{flag}`"),
    }))
}

fn row(name: &str, meaning: &str) -> String {
    format!("| {} | {} |\n", name.replace('|', r"\|"), meaning.replace('|', r"\|"))
}

fn about(command: &Command) -> String {
    let text = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    Vec::from_iter(text.split("\n\n").map(|paragraph| format!("{}.\n", paragraph.trim_end_matches('.')))).join("\n")
}

fn table<'a>(flags: impl Iterator<Item = &'a Arg>) -> String {
    let describe = |flag: &Arg| {
        let short = flag.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
        let mut meaning = flag.get_help().map(ToString::to_string).unwrap_or_default();
        let values = Vec::from_iter(flag.get_possible_values().iter().map(|it| it.get_name().to_owned()));
        if !values.is_empty() {
            meaning += &format!(" [one of: {}]", values.join(", "));
        }
        if let ([default], true) = (flag.get_default_values(), flag.get_action().takes_values()) {
            meaning += &format!(" [default: {}]", default.display());
        }
        row(&format!("`{short}{flag}`"), &meaning)
    };
    let rows = String::from_iter(flags.filter(|flag| !flag.is_hide_set()).map(describe));
    if rows.is_empty() { rows } else { format!("\n| Flag | Meaning |\n|---|---|\n{rows}") }
}
