//! Runs the code blocks of docs/start/migration.md as a reader would: in bash, with `chronik` in `PATH`.

use std::os::unix::fs::symlink;

use anyhow::{Context, Result};
use harness::process::Process;
use project::build::COMMAND;

use super::clusters::{Clusters, finish};
use crate::page::{self, Page};
use crate::run_folder;

const PAGE: &str = "docs/start/migration.md";
pub(super) const PLAN: &str = "Show the plan";
pub(super) const COPY: &str = "Copy until the promotion";
pub(super) const STATUS: &str = "Show the lag";
pub(super) const GROUP: &str = "Move a group";
pub(super) const PROMOTE: &str = "Promote the copies";
pub(super) const VERIFY: &str = "Compare all records";

pub(super) struct Guide<'a> {
    page: Page,
    clusters: &'a Clusters,
    path: String,
}

impl<'a> Guide<'a> {
    pub(super) fn new(clusters: &'a Clusters) -> Result<Self> {
        let programs = run_folder("programs")?;
        symlink(std::path::absolute(COMMAND.path())?, programs.join("chronik"))?;
        Ok(Self {
            page: Page::read(PAGE)?,
            clusters,
            path: format!("{}:{}", programs.display(), std::env::var("PATH")?),
        })
    }

    /// Runs a block, which must succeed, with `group` as `$GROUP`. Returns its output.
    pub(super) fn run(&self, title: &str, group: &str) -> Result<String> {
        finish(self.start(title, group)?).context(title.to_owned())
    }

    pub(super) fn start(&self, title: &str, group: &str) -> Result<Process> {
        let ([kafka, chronik], mut bash) = (&self.clusters.addresses(), page::bash(self.page.block(title)?));
        bash.env("PATH", &self.path).env("KAFKA", kafka).env("CHRONIK", chronik).env("GROUP", group);
        self.clusters.start(&title.to_lowercase().replace(' ', "-"), bash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guide_has_every_block_that_the_test_runs() {
        let page = Page::read(PAGE).expect("the guide exists");
        for title in [PLAN, COPY, STATUS, GROUP, PROMOTE, VERIFY] {
            assert!(page.block(title).expect("it is there").contains("chronik take-over"), "{title}");
        }
    }
}
