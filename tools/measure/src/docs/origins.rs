//! The sentences below a table that say where its figures come from: the commit, the machine, and any remark.
//!
//! Invariants: no sentence is repeated. If the rows differ in one of these three, its sentences name their rows.

use std::collections::BTreeMap;

use crate::stored::Origin;

/// Describes the origins of a table's rows, which are given with their names. Each sentence gets a line.
pub(super) fn describe(rows: &[(&str, &Origin)]) -> String {
    [commit, machine, remark].map(|sentence| distinct_sentences(rows, sentence)).concat()
}

fn distinct_sentences(rows: &[(&str, &Origin)], sentence: fn(&Origin) -> String) -> String {
    let mut names_by_sentence = BTreeMap::<String, Vec<&str>>::new();
    for (name, origin) in rows {
        names_by_sentence.entry(sentence(origin)).or_default().push(name);
    }
    // A row without Kafka has no remark.
    names_by_sentence.remove("");
    let line = |(sentence, names): (&String, &Vec<&str>)| match names_by_sentence.len() {
        1 => format!("{sentence}\n"),
        _ => format!("For `{}`: {sentence}\n", names.join("`, `")),
    };
    names_by_sentence.iter().map(line).collect()
}

fn commit(origin: &Origin) -> String {
    format!("The figures come from commit {:.7}.", origin.commit)
}

fn machine(Origin { cpu, cores, memory_gib, kernel, storage, .. }: &Origin) -> String {
    let linux = Vec::from_iter(kernel.split(['.', '-']).take(2)).join(".");
    format!("Brokers and load share {cores} cores ({cpu}), {memory_gib} GiB of memory, Linux {linux}, and {storage}.")
}

fn remark(origin: &Origin) -> String {
    origin.note.clone()
}
