//! The findings of a check, as text for a terminal, as JSON, and as a script.
//!
//! *Invariants*: every warning and every failure has a remedy. Control characters in paths and names never reach the
//! terminal, and no path or name is part of a script's commands.
//!
//! With `--json`, the check prints the fields `failures`, `warnings` and `sections`. Each section has a `title` and a
//! list of `findings`. Each finding has the fields `level`, `subject`, `found` and `remedy`.

use std::fmt;

use program::output::printable;
use serde::Serialize;
use units::count;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    Ok,
    /// The broker runs, but is slower or less safe than it could be.
    Warning,
    /// The broker does not start, or cannot do its work.
    Failure,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) level: Level,
    pub(super) subject: String,
    pub(super) found: String,
    pub(super) remedy: Option<String>,
    /// Shell commands with which root can apply the remedy. It is empty if the remedy needs a decision or touches data.
    #[serde(skip)]
    fix_commands: Vec<String>,
}

impl Finding {
    pub(super) fn ok(subject: &str, found: impl Into<String>) -> Finding {
        Finding {
            level: Level::Ok,
            subject: subject.into(),
            found: found.into(),
            remedy: None,
            fix_commands: Vec::new(),
        }
    }

    pub(super) fn warning(subject: &str, found: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { level: Level::Warning, remedy: Some(remedy.into()), ..Finding::ok(subject, found) }
    }

    pub(super) fn failure(subject: &str, found: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { level: Level::Failure, ..Finding::warning(subject, found, remedy) }
    }

    pub(super) fn with_fix_commands(self, fix_commands: impl IntoIterator<Item = String>) -> Finding {
        Finding { fix_commands: fix_commands.into_iter().collect(), ..self }
    }
}

#[derive(Serialize)]
pub(super) struct Section {
    pub(super) title: String,
    pub(super) findings: Vec<Finding>,
}

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) failures: usize,
    pub(super) warnings: usize,
    pub(super) sections: Vec<Section>,
    #[serde(skip)]
    pub(super) is_coloured: bool,
}

impl Report {
    pub(super) fn of(sections: Vec<Section>) -> Report {
        let number = |level| sections.iter().flat_map(|it| &it.findings).filter(|it| it.level == level).count();
        Report { failures: number(Level::Failure), warnings: number(Level::Warning), sections, is_coloured: false }
    }

    /// Returns a shell script that has each warning and failure as a comment, followed by the commands that mend it.
    pub(super) fn fix_script(&self) -> String {
        let mut script = "#!/bin/sh\n# The advice of chronik-server check. Read it, then run it as root.\n\
                          # A reboot undoes what it writes to /proc and /sys.\n"
            .to_owned();
        for Finding { subject, found, remedy, fix_commands, .. } in self.sections.iter().flat_map(|it| &it.findings) {
            let Some(remedy) = remedy else { continue };
            script += &format!("\n# {}: {}\n", printable(subject), printable(found));
            if fix_commands.is_empty() {
                script += &format!("# By hand: {}\n", printable(remedy));
            }
            script.extend(fix_commands.iter().flat_map(|command| [command, "\n"]));
        }
        script
    }

    /// `style` is a parameter of the terminal's "select graphic rendition".
    fn styled(&self, style: &str, text: &str) -> String {
        if self.is_coloured { format!("\x1b[{style}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const BOLD: &str = "1";
        let width = self.sections.iter().flat_map(|it| &it.findings).map(|it| it.subject.len()).max().unwrap_or(0);
        for Section { title, findings } in &self.sections {
            writeln!(f, "{}", self.styled(BOLD, &printable(title)))?;
            for Finding { level, subject, found, remedy, .. } in findings {
                let level = match level {
                    Level::Ok => self.styled("32", "ok     "),
                    Level::Warning => self.styled("33", "warning"),
                    Level::Failure => self.styled("1;31", "FAILURE"),
                };
                writeln!(f, "  {level}  {subject:width$}  {}", printable(found))?;
                if let Some(remedy) = remedy {
                    writeln!(f, "           {:width$}  -> {}", "", printable(remedy))?;
                }
            }
            writeln!(f)?;
        }
        let (failures, warnings) = (count(self.failures, "failure"), count(self.warnings, "warning"));
        let verdict = match (self.failures, self.warnings) {
            (0, 0) => "This machine is ready for the broker.".to_owned(),
            (0, _) => format!("The broker can run on this machine: no failure, {warnings}."),
            _ => format!("This machine is not ready for the broker: {failures}, {warnings}."),
        };
        writeln!(f, "{}", self.styled(BOLD, &verdict))
    }
}
