//! Takes the text of a program's output or of a file, within bounds of time and size.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use operator::TROUBLE_EXIT_CODE;
use rustix::fs::{MemfdFlags, memfd_create};

use super::SectionText;
use crate::profile::at;

pub(super) const SECTION_BYTES_MAX: u64 = 8 << 20;
/// How long a program that examines this machine may run. Without a limit, a failing disk could block the program for
/// good.
pub(super) const LOCAL_PROGRAM_TIME_MAX: Duration = Duration::from_secs(60);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Creates a file that exists only in memory, because the disk may be full.
pub(super) fn memory_file() -> io::Result<File> {
    Ok(memfd_create("bug-report", MemfdFlags::CLOEXEC)?.into())
}

/// Runs a program for at most `time_limit`, and returns its standard output and standard error as one text. The exit
/// code [`TROUBLE_EXIT_CODE`] counts as success: it means that a check has run and found a problem, and that finding
/// belongs in the report.
pub(super) fn program_output(command: &mut Command, time_limit: Duration) -> SectionText {
    run(command, time_limit).map_err(|error| format!("cannot run {}: {error}", command.get_program().display()))?
}

fn run(command: &mut Command, time_limit: Duration) -> io::Result<SectionText> {
    let output = memory_file()?;
    let mut child = command.stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?;
    let began = Instant::now();
    while began.elapsed() < time_limit {
        if let Some(status) = child.try_wait()? {
            let text = read_last_lines(output)?;
            let has_worked = status.success() || status.code() == Some(TROUBLE_EXIT_CODE.into());
            return Ok(if has_worked { Ok(text) } else { Err(format!("{} ({status})", text.trim())) });
        }
        thread::sleep(EXIT_POLL_INTERVAL);
    }
    // A process that is blocked on a disk outlives the kill, so this function does not wait for the process to end.
    child.kill()?;
    Ok(Err(format!("it has not ended within {} s", time_limit.as_secs())))
}

/// Reads a small system file, such as one in `/proc`, and replaces its tabs with spaces.
pub(super) fn read_system_file(path: &Path) -> SectionText {
    Ok(fs::read_to_string(path).map_err(at(path))?.replace('\t', " "))
}

/// Reads the end of the file to which a broker has written its log messages. Any other file is refused.
pub(super) fn read_broker_log(path: &Path) -> SectionText {
    if !fs::metadata(path).map_err(at(path))?.is_file() {
        return Err("it is not a file: save the log in one, and name that with --log".to_owned());
    }
    let text = File::open(path).and_then(read_last_lines).map_err(at(path))?;
    // A user may name a partition's segment by mistake, and its records must stay out of the report. Every record batch
    // has the byte 2 in its header. A text log never has that byte, although a crash can leave zeros in it.
    if text.contains('\u{2}') || !text.contains(" chronik") && !text.contains("chronik-server") {
        return Err("it is not the text that a broker writes to standard error".to_owned());
    }
    Ok(text)
}

/// Reads the whole lines within the last [`SECTION_BYTES_MAX`] of a file.
fn read_last_lines(mut file: File) -> io::Result<String> {
    let skipped = file.metadata()?.len().saturating_sub(SECTION_BYTES_MAX);
    file.seek(SeekFrom::Start(skipped))?;
    let mut bytes = Vec::new();
    file.take(SECTION_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    if skipped == 0 {
        return Ok(text.into());
    }
    // The first line is dropped, because its beginning may be cut off. Redaction finds a secret by the keyword before
    // it, so it would miss a secret whose keyword was cut off.
    let whole_lines = text.split_once('\n').map_or("", |(_, rest)| rest);
    Ok(format!("(the first {} are left out)\n{whole_lines}", units::size(skipped)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn a_program_that_hangs_is_given_up() {
        assert!(
            program_output(Command::new("sleep").arg("600"), EXIT_POLL_INTERVAL)
                .is_err_and(|why| why.contains("has not ended"))
        );
    }

    #[test]
    fn a_long_text_keeps_its_last_whole_lines() {
        let file = memory_file().unwrap();
        file.write_all_at(b"half\nlast\n", SECTION_BYTES_MAX).unwrap();
        assert_eq!(read_last_lines(file).unwrap(), "(the first 10 B are left out)\nlast\n");
    }
}
