//! Lints the files in `.github/workflows`. Only GitHub can run them, so no test would find a mistake in them.

use anyhow::Result;
use project::command::{command, run};
use project::install::conda;

use super::tally::{Skip, Tally};

const PROGRAM: &str = "actionlint";

pub(super) fn check(tally: &mut Tally) -> Result<()> {
    if !conda::can_provide(PROGRAM) {
        tally.skips.push(Skip::for_lack_of(&format!("{PROGRAM} or micromamba"), PROGRAM));
        return Ok(());
    }
    run(command(PROGRAM, ["-oneline"]).env("PATH", conda::path_with(PROGRAM, "actionlint=1.7")?))
}
