//! Says once, for all stored results, where they come from: the machine, its kernel and storage, and any remark.
//!
//! Invariants: no fact is repeated. If the rows differ in a fact, each of its rarer values names its sections or rows.

use std::collections::{BTreeMap, BTreeSet};

use super::{Line, markdown, section_of};
use crate::stored::Origin;

/// Describes the origins of rows, which are given with their full names.
pub(super) fn describe(rows: &[(&str, &Origin)]) -> String {
    let table = markdown([machine, kernel, storage, remark].into_iter().flat_map(|fact| lines_of(fact, rows)));
    match BTreeSet::from_iter(rows.iter().map(|(_, origin)| &origin.commit)).len() {
        0 | 1 => table,
        commits => format!("{table}The results come from {commits} different commits.\n\n"),
    }
}

/// A line for each value of a fact. The value of the most rows comes last, and names none.
fn lines_of(fact: fn(&Origin) -> String, rows: &[(&str, &Origin)]) -> Vec<Line> {
    // A row without Kafka has no remark.
    let values = rows.iter().map(|(name, origin)| (*name, fact(origin))).filter(|(_, value)| !value.is_empty());
    let values = Vec::from_iter(values);
    let mut names_by_value = BTreeMap::<&str, Vec<&str>>::new();
    for (name, value) in &values {
        let is_whole_section = values.iter().all(|other| section_of(other.0) != section_of(name) || other.1 == *value);
        names_by_value.entry(value).or_default().push(if is_whole_section { section_of(name) } else { name });
    }
    let mut groups = Vec::from_iter(names_by_value);
    groups.sort_by_key(|(_, names)| names.len());
    let count = groups.len();
    let line = |(index, (value, mut names)): (usize, (&str, Vec<&str>))| {
        names.dedup();
        let sections = match count - index {
            1 if count == 1 => "all".to_owned(),
            1 => "the others".to_owned(),
            _ => format!("`{}`", names.join("`, `")),
        };
        vec![("setup", value.to_owned()), ("sections", sections)]
    };
    groups.into_iter().enumerate().map(line).collect()
}

fn machine(Origin { cpu, cores, memory_gib, .. }: &Origin) -> String {
    format!("{cores} cores ({cpu}) and {memory_gib} GiB of memory, shared by brokers and load")
}

fn kernel(origin: &Origin) -> String {
    format!("Linux {}", Vec::from_iter(origin.kernel.split(['.', '-']).take(2)).join("."))
}

fn storage(origin: &Origin) -> String {
    origin.storage.clone()
}

fn remark(origin: &Origin) -> String {
    origin.note.clone()
}
