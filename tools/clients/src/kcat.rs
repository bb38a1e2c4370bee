//! Writes and reads topics with kcat, independently of the application under test.

use std::fs::File;
use std::io::{self, Write};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use project::command::{capture, command};

/// A producer that sends each line as a record.
pub(crate) struct Producer(Child);

impl Producer {
    pub(crate) fn start(bootstrap: &str, topic: &str) -> Result<Self> {
        Self::start_with(bootstrap, topic, &["enable.idempotence=true"])
    }

    /// With a `transactional.id`, all lines form one transaction, which [`Self::finish`] commits.
    pub(crate) fn start_with(bootstrap: &str, topic: &str, settings: &[&str]) -> Result<Self> {
        let mut kcat = kcat(bootstrap, &["-P", "-E", "-t", topic]);
        kcat.args(settings.iter().flat_map(|setting| ["-X", setting]));
        // It reports each connection that a killed broker refuses.
        kcat.stderr(File::create(crate::logs("kcat")?.join(format!("{topic}.log")))?);
        Ok(Self(kcat.stdin(Stdio::piped()).spawn().context("kcat")?))
    }

    /// Closes the producer's input, and waits until all records are acknowledged and the producer exits.
    pub(crate) fn finish(mut self) -> Result<()> {
        drop(self.0.stdin.take());
        let status = self.0.wait()?;
        ensure!(status.success(), "the producer ended with {status}, see {}", crate::logs("kcat")?.display());
        Ok(())
    }

    pub(crate) fn kill(mut self) -> Result<()> {
        self.0.kill()?;
        Ok(self.0.wait().map(drop)?)
    }

    fn input(&mut self) -> io::Result<&mut impl Write> {
        self.0.stdin.as_mut().ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Producer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.input()?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.input()?.flush()
    }
}

/// Reads all committed records currently in a topic, one per line. In `format`, `%k` is the key and `%s` the value.
pub(crate) fn read(bootstrap: &str, topic: &str, format: &str) -> Result<String> {
    let format = format!("{format}\n");
    capture(&mut kcat(bootstrap, &["-C", "-t", topic, "-o", "beginning", "-e", "-q", "-f", &format]))
}

/// Counts the records in a topic, including those of aborted and open transactions.
pub(crate) fn count_uncommitted(bootstrap: &str, topic: &str) -> Result<usize> {
    let mut kcat = kcat(bootstrap, &["-C", "-t", topic, "-o", "beginning", "-e", "-q", "-f", "."]);
    Ok(capture(kcat.args(["-X", "isolation.level=read_uncommitted"]))?.len())
}

pub(crate) fn kcat(bootstrap: &str, arguments: &[&str]) -> Command {
    let mut kcat = command("kcat", ["-b", bootstrap]);
    kcat.args(crate::security::kcat_arguments()).args(arguments);
    kcat
}
