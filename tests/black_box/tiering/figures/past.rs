//! Invents a partition's objects as a build of metadata level 9 leaves them: with pages, but no volumes or heads.

use prost::Message;
use tier::{Attempt, Entry, Kind, List, Location, Name};

use crate::support::store::mock::{Bucket, Object};
use crate::support::wire::batch;

pub(super) const PAGE_ENTRIES: usize = 256;
/// No record of [`batch`] is newer.
const NEWEST_MS: i64 = 1_700_000_000_000;

#[derive(Clone, Copy)]
struct Past {
    attempt: Attempt,
    /// The size of each upload.
    records: i64,
    bytes: u64,
}

/// Spreads the offsets of the bucket's only partition over so many uploads. The newest manifest keeps its name, so the
/// metadata refers to them. Returns the topic's folder.
pub(super) fn invent(bucket: &mut Bucket, uploads: i64) -> String {
    let manifests = bucket.objects.iter().filter_map(|(key, object)| {
        let (topic, name) = key.split_once("/0/").filter(|_| key.ends_with(".manifest"))?;
        Some((topic.to_owned(), Name::parse(name)?, object()))
    });
    let (topic, name, bytes) = manifests.max().expect("the partition has a manifest");
    let origin = List::from_bytes(name, &bytes).expect("it is intact").origin;
    bucket.objects.retain(|key, _| key.starts_with("brokers/") && !key.starts_with("brokers/owners/"));
    let mut put = |name: &str, object: Object| _ = bucket.objects.insert(format!("{topic}/0/{name}"), object);

    let records = name.end_offset / uploads;
    let past = Past { attempt: name.attempt, records, bytes: filler(records).len() as u64 };
    let mut entries = Vec::new();
    for numbers in Vec::from_iter(0..uploads).chunks(PAGE_ENTRIES) {
        let some = Vec::from_iter(numbers.iter().map(|number| past.entry(Kind::Upload, *number, 1)));
        for (&number, upload) in numbers.iter().zip(&some) {
            put(&format!("{}/0", upload.name), Box::new(move || past.part(number)));
            put(&format!("{}/index", upload.name), Box::new(move || encode(&past.index(number))));
        }
        if some.len() < PAGE_ENTRIES {
            entries.extend(some);
        } else {
            let page = past.entry(Kind::Page, numbers[0], PAGE_ENTRIES as i64);
            put(&page.name, Box::new(move || encode(&List { entries: some.clone(), ..List::default() })));
            entries.push(page);
        }
    }
    let manifest = List { entries, origin, ..List::default() };
    put(&name.to_string(), Box::new(move || encode(&manifest)));
    topic
}

/// A batch of empty records.
pub(super) fn filler(records: i64) -> bytes::Bytes {
    batch(&vec![b"".as_slice(); records as usize])
}

impl Past {
    /// Summarizes `count` uploads, from the one with the number `first`.
    fn entry(self, kind: Kind, first: i64, count: i64) -> Entry {
        let end_offset = (first + count) * self.records;
        Entry {
            name: self.attempt.name(kind, end_offset).to_string(),
            start_offset: first * self.records,
            end_offset,
            bytes: self.bytes * count.unsigned_abs(),
            max_timestamp: NEWEST_MS,
            newest_ms: NEWEST_MS,
            ..Entry::default()
        }
    }

    /// One block, without aborted transactions.
    fn part(self, number: i64) -> Vec<u8> {
        [&(number * self.records).to_be_bytes(), &filler(self.records)[8..], &[0; 4]].concat()
    }

    fn index(self, number: i64) -> List {
        let part = self.part(number);
        let block = Some(Location { part: 0, position: 0, bytes: part.len() as u32, crc: crc32c::crc32c(&part) });
        let entries = vec![Entry { name: String::new(), block, ..self.entry(Kind::Upload, number, 1) }];
        let preceding = (number > 0).then(|| Box::new(self.entry(Kind::Upload, 0, number)));
        List { entries, preceding, ..List::default() }
    }
}

fn encode(list: &List) -> Vec<u8> {
    let bytes = list.encode_to_vec();
    [&bytes[..], &crc32c::crc32c(&bytes).to_be_bytes()].concat().repeat(2)
}
