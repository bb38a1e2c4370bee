//! A program's page in the manual, in Markdown.

use clap::{Arg, Command};

/// Flags under this heading are the same in every command, so the page lists them once.
pub const SHARED: &str = "Connection and output";

pub fn markdown(command: Command) -> String {
    let mut command = command.disable_help_subcommand(true).disable_help_flag(true);
    command.build();
    let (name, leaves) = (command.get_name(), crate::leaves(&command));
    let is_shared = |flag: &&Arg| flag.get_help_heading() == Some(SHARED);
    let mut page =
        format!("# The commands of `{name}`\n\n<!-- written by {name} --print-markdown -->\n\n{}", about(&command));
    let mut shared = leaves.iter().map(|(_, leaf)| table(leaf.get_arguments().filter(is_shared)));
    if let Some(flags) = shared.find(|flags| !flags.is_empty()) {
        page += &format!("\nEvery command that connects to a cluster has these flags.\n{flags}");
    }
    for (words, leaf) in leaves {
        page += &format!("\n## {name} {words}\n\n{}", about(leaf));
        page += &table(leaf.get_arguments().filter(|flag| !is_shared(flag)));
        if let Some(examples) = leaf.get_after_help() {
            page += &format!("\n```text\n{examples}\n```\n");
        }
    }
    page
}

fn about(command: &Command) -> String {
    let text = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    Vec::from_iter(text.split("\n\n").map(|paragraph| format!("{}.\n", paragraph.trim_end_matches('.')))).join("\n")
}

fn table<'a>(flags: impl Iterator<Item = &'a Arg>) -> String {
    let row = |flag: &Arg| {
        let short = flag.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
        let mut meaning = flag.get_help().map(ToString::to_string).unwrap_or_default();
        let values = Vec::from_iter(flag.get_possible_values().iter().map(|it| it.get_name().to_owned()));
        if !values.is_empty() {
            meaning += &format!(" [one of: {}]", values.join(", "));
        }
        if let ([default], true) = (flag.get_default_values(), flag.get_action().takes_values()) {
            meaning += &format!(" [default: {}]", default.display());
        }
        format!("| `{short}{flag}` | {} |\n", meaning.replace('|', r"\|"))
    };
    let rows = String::from_iter(flags.filter(|flag| !flag.is_hide_set()).map(row));
    if rows.is_empty() { rows } else { format!("\n| Argument | Meaning |\n|---|---|\n{rows}") }
}
