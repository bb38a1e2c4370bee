//! A program's man page, in roff.
//!
//! Why: clap_mangen writes one page for each subcommand, each with all the flags that it shares with the program. This
//! module joins its sections to one page that can be searched.

use std::io::{self, Write};

use clap::{Arg, Command};
use clap_mangen::Man;

type Section = fn(&Man, &mut dyn Write) -> io::Result<()>;

/// A hyphenated flag cannot be found or copied. The macros for man pages reset the mode from the register `HY`.
const NO_HYPHENATION: &str = ".nr HY 0\n.nh\n";

pub(crate) fn page(command: Command) -> io::Result<String> {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    let man = Man::new(command.clone()).manual("Chronik");
    let mut page = render(&man, &[Man::render_title])? + NO_HYPHENATION;
    page += &render(&man, &[Man::render_name_section, Man::render_synopsis_section])?;
    page += &render(&man, &[Man::render_description_section, Man::render_options_section])?;
    if command.has_subcommands() {
        page += ".SH COMMANDS\n";
    }
    for (words, subcommand) in crate::leaves(&command) {
        page += &format!(".SS {words}\n");
        page += &subsection(subcommand, &command)?;
    }
    Ok(page + &notes(&command)?)
}

/// Describes a subcommand, without the flags that the program's OPTIONS describe.
fn subsection(subcommand: &Command, program: &Command) -> io::Result<String> {
    let is_shared = |flag: &Arg| {
        program.get_arguments().any(|other| (other.get_id(), other.get_help()) == (flag.get_id(), flag.get_help()))
    };
    let own = Man::new(subcommand.clone().mut_args(|flag| if is_shared(&flag) { flag.hide(true) } else { flag }));
    let mut text = render(&Man::new(subcommand.clone()), &[Man::render_synopsis_section])?;
    text += &render(&own, &[Man::render_description_section, Man::render_options_section])?;
    text += &notes(subcommand)?;
    Ok(text.lines().flat_map(|line| [if line.starts_with(".SH ") { ".PP" } else { line }, "\n"]).collect())
}

/// The text at the end of `--help`. One of several lines, such as examples, keeps its layout.
fn notes(command: &Command) -> io::Result<String> {
    let Some(notes) = command.get_after_long_help().or(command.get_after_help()) else { return Ok(String::new()) };
    let heading = if notes.to_string().contains('\n') { ".SH NOTES\n.nf" } else { ".SH NOTES" };
    Ok(render(&Man::new(command.clone()), &[Man::render_extra_section])?.replacen(".SH EXTRA", heading, 1) + ".fi\n")
}

fn render(man: &Man, sections: &[Section]) -> io::Result<String> {
    let mut text = Vec::new();
    sections.iter().try_for_each(|section| section(man, &mut text))?;
    String::from_utf8(text).map_err(io::Error::other)
}
