//! Runs the code blocks of docs/start/mirror-maker.md as a reader would: in bash, with Kafka's scripts in `PATH`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use harness::process::Process;
use project::command::capture;
use project::workspace;

use super::{GROUP, NAME};
use crate::page::{self, Page};
use crate::{java, logs};

const PAGE: &str = "docs/start/mirror-maker.md";
/// The file beside the page that has the functions.
const SOURCED: &str = "mirror-maker.bash";
const FUNCTIONS: &str = "Define the functions";
const MIRROR_MAKER: &str = "connect-mirror-maker.sh";
/// Kafka's scripts are not among its jars. Each only runs a class.
const SCRIPTS: [(&str, &str); 6] = [
    (MIRROR_MAKER, "org.apache.kafka.connect.mirror.MirrorMaker"),
    ("kafka-configs.sh", "org.apache.kafka.tools.ConfigCommand"),
    ("kafka-consumer-groups.sh", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"),
    ("kafka-delete-records.sh", "org.apache.kafka.tools.DeleteRecordsCommand"),
    ("kafka-get-offsets.sh", "org.apache.kafka.tools.GetOffsetShell"),
    ("kafka-topics.sh", "org.apache.kafka.tools.TopicCommand"),
];

pub(super) struct Guide {
    page: Page,
    folder: PathBuf,
    variables: [(&'static str, String); 4],
}

impl Guide {
    /// `kafka` and `chronik` are the bootstrap servers. The reader's files go into `folder`.
    pub(super) fn new(folder: &Path, kafka: &str, chronik: &str) -> Result<Self> {
        for (name, class) in SCRIPTS {
            let java = java::program(NAME, class)?;
            let quote = |word: &std::ffi::OsStr| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"));
            let arguments: Vec<String> = java.get_args().map(quote).collect();
            fs::write(folder.join(name), format!("#!/bin/sh\nexec java {} \"$@\"\n", arguments.join(" ")))?;
            fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o755))?;
        }
        fs::copy(workspace::root().join(PAGE).with_file_name(SOURCED), folder.join(SOURCED))?;
        let path = format!("{}:{}", folder.display(), std::env::var("PATH")?);
        let variables = [("PATH", path), ("KAFKA", kafka.into()), ("CHRONIK", chronik.into()), ("GROUP", GROUP.into())];
        Ok(Self { page: Page::read(PAGE)?, folder: folder.to_owned(), variables })
    }

    /// Runs a block to its end, and returns what it has printed.
    pub(super) fn run(&self, title: &str) -> Result<String> {
        self.shell(&format!("{}\n{}", self.page.block(FUNCTIONS)?, self.page.block(title)?))
    }

    /// Starts a block that ends with MirrorMaker.
    pub(super) fn start(&self, title: &str) -> Result<Process> {
        // MirrorMaker replaces the shell, so that it gets the signals.
        let script = self.page.block(title)?.replace(MIRROR_MAKER, &format!("exec {MIRROR_MAKER}"));
        let log = logs(NAME)?.join(format!("{}.log", title.to_lowercase().replace(' ', "-")));
        let mut process = Process::new(self.bash(&script), log)?;
        process.start()?;
        Ok(process)
    }

    /// Runs commands of the test's own in the reader's shell.
    pub(super) fn shell(&self, script: &str) -> Result<String> {
        capture(&mut self.bash(script))
    }

    fn bash(&self, script: &str) -> Command {
        let mut bash = page::bash(script);
        bash.current_dir(&self.folder).envs(self.variables.clone());
        bash
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BACK, FORTH, MARK, SAVE, SETTINGS};
    use super::*;

    #[test]
    fn the_guide_has_every_block_that_the_test_runs() {
        let page = Page::read(PAGE).expect("the guide exists");
        let of_directions = [FORTH, BACK].map(|way| [way.mirror, way.show_group, way.list_missing]);
        for title in [FUNCTIONS, SETTINGS, SAVE, MARK].iter().chain(of_directions.as_flattened()) {
            assert!(page.block(title).expect("it is there").lines().count() > 1, "{title}");
        }
        assert!(page.block("Mirror").is_err());
    }
}
