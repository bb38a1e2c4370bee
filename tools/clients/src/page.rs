//! Finds the code blocks of a page of the manual, so that tests can run them as they are written.

use std::process::Command;

use anyhow::{Context, Result};
use project::command::command;
use project::workspace;

pub(crate) struct Page {
    path: &'static str,
    text: String,
}

impl Page {
    pub(crate) fn read(path: &'static str) -> Result<Self> {
        Ok(Self { path, text: workspace::read(path)? })
    }

    /// The `sh` block whose first line is this comment.
    pub(crate) fn block(&self, title: &str) -> Result<&str> {
        let mut blocks = self.text.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        let found = blocks.find(|block| block.trim_start().starts_with(&format!("# {title}\n")));
        found.with_context(|| format!("{} has no block that begins with `# {title}`", self.path))
    }
}

/// A shell that ends at the first command that fails.
pub(crate) fn bash(script: &str) -> Command {
    command("bash", ["-e", "-o", "pipefail", "-c", script])
}
