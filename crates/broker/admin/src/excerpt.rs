//! Shortens long tables and long names, to keep reports and the status page small. Pure.

use std::borrow::Cow;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use serde::{Deserialize, Serialize};

pub(super) const PAGE_ROWS: usize = 50;
/// Every topic's name is shorter.
const LABEL_CHARS_MAX: usize = 250;

/// Some rows of a table.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Excerpt<T> {
    pub(super) rows: Vec<T>,
    pub(super) skipped: usize,
    pub(super) total: usize,
}

impl<T> Excerpt<T> {
    /// A page beyond the last one is the last one.
    pub(super) fn page(all: Vec<T>, page: usize, rows: usize) -> Excerpt<T> {
        let (total, skipped) = (all.len(), page.min(all.len().saturating_sub(1) / rows) * rows);
        Excerpt { rows: all.into_iter().skip(skipped).take(rows).collect(), skipped, total }
    }

    pub(super) fn map<U>(self, convert: impl FnMut(T) -> U) -> Excerpt<U> {
        Excerpt { rows: self.rows.into_iter().map(convert).collect(), skipped: self.skipped, total: self.total }
    }
}

/// A name from a client, as pages and their links have it. The end of a long name is replaced by a hash, so that
/// different names keep different labels. A label is its own label.
pub(super) fn label(name: &str) -> Cow<'_, str> {
    if name.chars().nth(LABEL_CHARS_MAX).is_none() {
        return name.into();
    }
    let end = format!("…{:016x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(name));
    name.chars().take(LABEL_CHARS_MAX - end.chars().count()).chain(end.chars()).collect()
}

/// Whether the label may stand for a longer name.
pub(super) fn is_shortened(label: &str) -> bool {
    label.contains('…')
}
