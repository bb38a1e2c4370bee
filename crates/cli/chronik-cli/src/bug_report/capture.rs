//! Takes the text of a program's output or of a file, within bounds of time and size.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use operator::TROUBLE_EXIT_CODE;
use rustix::fs::{MemfdFlags, memfd_create};

use super::Content;
use crate::profile::at;

pub(super) const PART_BYTES_MAX: u64 = 8 << 20;
/// For a program that examines this machine. A failing disk can block it for good.
pub(super) const LOCAL_TIME_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(10);

/// Needs no disk, which may be full.
pub(super) fn memory_file() -> io::Result<File> {
    Ok(memfd_create("bug-report", MemfdFlags::CLOEXEC)?.into())
}

/// Both outputs of a program. One that has found trouble has worked.
pub(super) fn output(command: &mut Command, limit: Duration) -> Content {
    run(command, limit).map_err(|error| format!("cannot run {}: {error}", command.get_program().display()))?
}

fn run(command: &mut Command, limit: Duration) -> io::Result<Content> {
    let output = memory_file()?;
    let mut child = command.stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?;
    let began = Instant::now();
    while began.elapsed() < limit {
        if let Some(status) = child.try_wait()? {
            let text = end_of(output)?;
            let has_worked = status.success() || status.code() == Some(TROUBLE_EXIT_CODE.into());
            return Ok(if has_worked { Ok(text) } else { Err(format!("{} ({status})", text.trim())) });
        }
        thread::sleep(PAUSE);
    }
    // A process that waits for a disk ends only later, so nothing waits for it.
    child.kill()?;
    Ok(Err(format!("it has not ended within {} s", limit.as_secs())))
}

/// A small file of the kernel.
pub(super) fn file(path: &Path) -> Content {
    Ok(fs::read_to_string(path).map_err(at(path))?.replace('\t', " "))
}

pub(super) fn log(path: &Path) -> Content {
    if !fs::metadata(path).map_err(at(path))?.is_file() {
        return Err("it is not a file: save the log in one, and name that with --log".to_owned());
    }
    let text = File::open(path).and_then(end_of).map_err(at(path))?;
    // A partition's files are called logs too, and hold records. A crash can leave zeros in a text, but not the byte 2,
    // which is in the header of every record batch.
    if text.contains('\u{2}') || !text.contains(" chronik") && !text.contains("chronik-server") {
        return Err("it is not the text that a broker writes to standard error".to_owned());
    }
    Ok(text)
}

fn end_of(mut file: File) -> io::Result<String> {
    let skipped = file.metadata()?.len().saturating_sub(PART_BYTES_MAX);
    file.seek(SeekFrom::Start(skipped))?;
    let mut bytes = Vec::new();
    file.take(PART_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    if skipped == 0 {
        return Ok(text.into());
    }
    // Half a line may have a secret without the word that marks it.
    let whole_lines = text.split_once('\n').map_or("", |(_, rest)| rest);
    Ok(format!("(the first {} are left out)\n{whole_lines}", units::size(skipped)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn a_program_that_hangs_is_given_up() {
        assert!(output(Command::new("sleep").arg("600"), PAUSE).is_err_and(|why| why.contains("has not ended")));
    }

    #[test]
    fn a_long_text_keeps_its_last_whole_lines() {
        let file = memory_file().unwrap();
        file.write_all_at(b"half\nlast\n", PART_BYTES_MAX).unwrap();
        assert_eq!(end_of(file).unwrap(), "(the first 10 B are left out)\nlast\n");
    }
}
