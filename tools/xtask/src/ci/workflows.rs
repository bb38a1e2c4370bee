//! Lints GitHub's workflows, which cannot run anywhere else.

use anyhow::Result;
use project::command::{command, run};
use project::install::conda;

use super::tally::{Skip, Tally};

const PROGRAM: &str = "actionlint";

pub(super) fn check(tally: &mut Tally) -> Result<()> {
    if !conda::can_provide(PROGRAM) {
        tally.skips.push(Skip { test: PROGRAM.to_owned(), reason: format!("needs {PROGRAM} or micromamba") });
        return Ok(());
    }
    run(command(PROGRAM, ["-oneline"]).env("PATH", conda::path_with(PROGRAM, "actionlint=1.7")?))
}
