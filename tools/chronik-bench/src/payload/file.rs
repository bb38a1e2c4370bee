//! The value of `--payload-file`: the user's own values.
//!
//! Invariants: a value is sent whole. If the run marks its records, the identity goes before it.

use std::fmt;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::str::FromStr;
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use serde::{Serialize, Serializer};

use super::IDENTITY_BYTES;
use crate::options::SizeRange;
use crate::options::values::MESSAGE_BYTES_MAX;

/// The most bytes that are read from `--payload-file`, because all its values are kept in memory.
const BYTES_MAX: u64 = 256 << 20;
const LINES_MAX: usize = 1_000_000;

/// A cache of the payload files that were read, so that the runs of a sweep read each file only once. A pipe could not
/// be read a second time.
static LOADED_FILES: Mutex<Vec<PayloadFile>> = Mutex::new(Vec::new());

#[derive(Clone, PartialEq)]
pub(crate) struct PayloadFile {
    path: String,
    /// The record values from the file. Each is preceded by [`IDENTITY_BYTES`] zeros, as room for the header
    /// (`Identity`) by which a consumer recognises the record.
    values: Arc<[Vec<u8>]>,
}

impl PayloadFile {
    pub(super) fn value(&self, number: u64, has_identity_prefix: bool) -> &[u8] {
        let value = &self.values[number as usize % self.values.len()];
        if has_identity_prefix { value } else { &value[IDENTITY_BYTES..] }
    }

    pub(crate) fn value_count(&self) -> u64 {
        self.values.len() as u64
    }

    fn value_lengths(&self, has_identity_prefix: bool) -> impl Iterator<Item = u32> {
        (0..self.value_count()).map(move |number| self.value(number, has_identity_prefix).len() as u32)
    }

    pub(crate) fn value_size_range(&self, has_identity_prefix: bool) -> SizeRange {
        SizeRange {
            min: self.value_lengths(has_identity_prefix).min().unwrap_or(0),
            max: self.value_lengths(has_identity_prefix).max().unwrap_or(0),
            is_ambiguous: false,
        }
    }

    pub(crate) fn mean_value_bytes(&self, has_identity_prefix: bool) -> f64 {
        self.value_lengths(has_identity_prefix).map(f64::from).sum::<f64>() / self.value_count() as f64
    }
}

impl FromStr for PayloadFile {
    type Err = String;

    fn from_str(path: &str) -> Result<Self, String> {
        let mut files = LOADED_FILES.lock().expect("no thread panics while it reads a file");
        if let Some(file) = files.iter().find(|file| file.path == path) {
            return Ok(file.clone());
        }
        let values = read_values(path.as_ref()).map_err(|error| format!("cannot use {path}: {error}"))?;
        let values = values.into_iter().map(|value| [&[0; IDENTITY_BYTES], &value[..]].concat()).collect();
        let file = Self { path: path.to_owned(), values };
        files.push(file.clone());
        Ok(file)
    }
}

fn read_values(path: &Path) -> Result<Vec<Vec<u8>>> {
    let mut bytes_left = BYTES_MAX;
    let mut read = |path: &Path| {
        let mut bytes = Vec::new();
        let length = File::open(path)?.take(bytes_left + 1).read_to_end(&mut bytes)? as u64;
        ensure!(length <= bytes_left, "it is larger than {}; give a sample", units::size(BYTES_MAX));
        bytes_left -= length;
        Ok(bytes)
    };
    let values: Vec<Vec<u8>> = if path.is_dir() {
        let mut files = fs::read_dir(path)?.collect::<Result<Vec<_>, _>>()?;
        files.retain(|file| file.path().is_file() && !file.file_name().to_string_lossy().starts_with('.'));
        files.sort_by_key(fs::DirEntry::file_name);
        files.iter().map(|file| read(&file.path())).collect::<Result<_>>()?
    } else {
        non_blank_lines(read(path)?)?
    };
    ensure!(!values.is_empty(), "it has no values");
    let all_fit = values.iter().all(|value| value.len() as u64 <= MESSAGE_BYTES_MAX);
    ensure!(all_fit, "a value is larger than {}", units::size(MESSAGE_BYTES_MAX));
    Ok(values)
}

fn non_blank_lines(mut bytes: Vec<u8>) -> Result<Vec<Vec<u8>>> {
    let is_utf16 = matches!(bytes[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    if is_utf16 && let Ok(text) = kafka_client::encoding::decode(&bytes) {
        bytes = text.into_bytes();
    }
    ensure!(!bytes.contains(&0), "it is not text; for binary values, name a folder with one in each file");
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    ensure!(
        !begins_with_json_of_several_lines(text.trim_ascii_start()),
        "its JSON spans several lines, but each line is one value; convert it with `jq -c .`, or an array with `jq -c '.[]'`"
    );
    let lines = text.split(|byte| b"\r\n".contains(byte));
    let lines = lines.filter(|line| !line.trim_ascii().is_empty());
    ensure!(lines.clone().nth(LINES_MAX).is_none(), "it has more than {LINES_MAX} lines; give a sample");
    Ok(lines.map(<[u8]>::to_vec).collect())
}

fn begins_with_json_of_several_lines(text: &[u8]) -> bool {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<serde::de::IgnoredAny>();
    values.next().is_some_and(|first| first.is_ok()) && text[..values.byte_offset()].contains(&b'\n')
}

impl fmt::Debug for PayloadFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

impl Serialize for PayloadFile {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.path)
    }
}
