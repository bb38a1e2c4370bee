//! Finds objects that nothing refers to. It goes by their names, and uses none of the broker's code.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::{DELETION_DELAY, EARLIEST, TOPICS, offsets};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::store::Store;

pub(super) fn await_none(store: &Store, cluster: &Cluster) {
    let mut starts = BTreeMap::new();
    for topic in cluster.metadata(1).topics {
        if let Some(name) = topic.name.filter(|name| TOPICS.contains(&name.as_str())) {
            let folders = (0..).map(|partition| format!("{}/{partition}/", topic.topic_id));
            starts.extend(folders.zip(offsets(cluster, &name, EARLIEST)));
        }
    }
    await_gone("unreferenced objects", || {
        let mut keys = Vec::from_iter(store.objects().into_keys());
        for (folder, start_offset) in &starts {
            let names = keys.iter().filter_map(|key| name_in(folder, key)).collect();
            let used = referenced(store, folder, &names, *start_offset);
            keys.retain(|key| name_in(folder, key).is_none_or(|name| !used.contains(name)));
            for head in used.iter().filter_map(|name| head_of(folder, name)) {
                match keys.iter().position(|key| *key == head) {
                    Some(index) => _ = keys.remove(index),
                    None => keys.push(format!("the manifest of the missing {head}")),
                }
            }
        }
        keys
    });
    println!("{} objects are in use", store.objects().len());
}

pub(super) fn await_empty(store: &Store) {
    await_gone("objects of the deleted topics", || store.objects().into_keys().collect());
}

/// The brokers get twice the deletion delay, and time for the requests.
fn await_gone(what: &str, find: impl Fn() -> Vec<String>) {
    let (begun, mut left) = (Instant::now(), find());
    let limit = 2 * DELETION_DELAY + LIMIT + Duration::from_millis(10) * left.len() as u32;
    while !left.is_empty() {
        assert!(begun.elapsed() < limit, "{} {what} are left: {:#?}", left.len(), &left[..left.len().min(20)]);
        std::thread::sleep(Duration::from_secs(2));
        left = find();
    }
    println!("the {what} were gone after {:.0?}", begun.elapsed());
}

fn name_in<'a>(folder: &str, key: &'a str) -> Option<&'a str> {
    key.strip_prefix(folder)?.split('/').next()
}

/// The key of a manifest's head; `None` for other names.
fn head_of(folder: &str, name: &str) -> Option<String> {
    let ((topic, partition), mut fields) = (folder.split_once('/')?, name.strip_suffix(".manifest")?.split('-'));
    let (number, owner) = (fields.nth(1)?.parse::<u64>().ok()?, fields.next()?);
    Some(format!("{topic}/heads/{owner}/{partition}{:016x}.{name}.head", !number))
}

/// The newest manifest, and the lists and uploads that it names, unless all their records are trimmed.
fn referenced(store: &Store, folder: &str, names: &BTreeSet<&str>, start_offset: i64) -> BTreeSet<String> {
    // A name begins with its end offset and the number of its tier.
    let field = |name: &str, index| name.split('-').nth(index).and_then(|field| field.parse::<i64>().ok());
    let live = || names.iter().copied().filter(|name| field(name, 0) > Some(start_offset));
    let mut open = Vec::from_iter(live().filter(|name| name.ends_with(".manifest")).max_by_key(|name| field(name, 1)));
    let mut used = BTreeSet::new();
    while let Some(name) = open.pop() {
        if used.insert(name.to_owned()) && !name.ends_with(".upload") {
            let list = store.get(&format!("{folder}{name}")).unwrap_or_default();
            let text = String::from_utf8_lossy(&list);
            open.extend(live().filter(|name| text.contains(name)));
        }
    }
    used
}
