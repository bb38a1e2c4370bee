//! For each served API, the small requests that cost the broker most. They are generated from the table of APIs and
//! their schemas, so a new API is covered as soon as it is served.
//!
//! Invariants: the requests name what [`prepare`] has stored, and leave it as it is.

use std::sync::LazyLock;

use api::Api;
use api::wire::shape::{self, Field, Form};
use bytes::{BufMut, Bytes};
use harness::requests::{self, metadata};
use kafka_protocol::messages::ApiKey;
use uuid::Uuid;

use super::commits::commit;
use super::eventually;
use super::load::{LIMIT, create_topic};
use super::wire::{Wire, batch, frame};

/// The name of the topic and of the group.
const STORED: &str = "large";
const SHARE_GROUP: &str = "queue";
const PARTITIONS: i32 = 600;

static RECORDS: LazyLock<Bytes> = LazyLock::new(|| batch(&[b""]));

/// Stores what makes responses large: many partitions, a large batch, offsets with long metadata, and a share group.
/// Returns the topic's id.
pub(crate) fn prepare(bootstrap: &str, produce: impl FnOnce(&str, &[u8])) -> Uuid {
    create_topic(bootstrap, STORED, PARTITIONS, &[("retention.ms", "-1")]);
    produce(STORED, &vec![7; 1_000_000]);
    for partitions in [0..100, 100..200] {
        let offsets = commit(STORED, STORED, partitions, 0, &"m".repeat(4_000));
        eventually(LIMIT, "the coordinator takes them", || {
            bootstrap.split(',').map(Wire::connect).find_map(|mut wire| {
                wire.ask(&requests::find_group_coordinator(STORED), 3);
                (wire.commit(&offsets) == 0).then_some(())
            })
        });
    }
    let offsets = requests::alter_share_offsets(SHARE_GROUP, STORED, (0..PARTITIONS).map(|partition| (partition, 0)));
    eventually(LIMIT, "the share group exists", || {
        bootstrap.split(',').any(|address| Wire::connect(address).ask(&offsets, 0).error_code == 0).then_some(())
    });
    let id_at = |address| Wire::connect(address).ask(&metadata(STORED, false), 12).topics[0].topic_id;
    bootstrap.split(',').map(id_at).find(|id| !id.is_nil()).expect("a broker knows the topic")
}

pub(crate) const CLIENT_ID: &str = "expensive";

pub(crate) struct Expensive {
    /// The same for all sizes of a request.
    pub(crate) description: String,
    pub(crate) frame: Bytes,
}

/// How one array is filled. All others have one element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Filling {
    /// Null often asks for everything.
    Null,
    Repeated,
    /// The arrays within are null.
    RepeatedNull,
    Distinct,
    /// Each element occurs twice.
    Paired,
    /// The strings around it are long.
    UnderLongNames,
}

/// Requests with as many entries as a broker takes that allows them so much memory when decoded.
pub(crate) fn requests(api: &Api, topic_id: Uuid, decoded_bytes: usize) -> Vec<Expensive> {
    // Later versions of these two name topics by their ids.
    let version = if matches!(api.key, ApiKey::Produce | ApiKey::Fetch) { 12 } else { api.max };
    let plain = Recipe { key: api.key, version, topic_id, path: Vec::new(), filling: Filling::Repeated, count: 1 };
    let mut recipes = vec![plain.clone()];
    let paths = arrays(plain.fields(), version);
    for path in &paths {
        let has_inner = paths.iter().any(|other| other.len() > path.len() && other.starts_with(path));
        let fillings = [Filling::Null, Filling::Repeated, Filling::Distinct, Filling::Paired, Filling::UnderLongNames];
        for filling in fillings.into_iter().chain(has_inner.then_some(Filling::RepeatedNull)) {
            recipes.push(Recipe { path: path.clone(), filling, ..plain.clone() }.filled_to(decoded_bytes));
        }
    }
    let describe = |it: &Recipe| format!("{:?} {version} with {:?} {}", it.key, it.filling, it.path.join("."));
    let mut all = Vec::from_iter(recipes.iter().map(|it| Expensive { description: describe(it), frame: it.frame() }));
    all.dedup_by(|one, other| one.frame == other.frame);
    all
}

/// The paths of all arrays.
fn arrays(fields: &[Field], version: i16) -> Vec<Vec<&'static str>> {
    let of_field = |field: &Field| {
        let inner = match field.form {
            Form::Array(inner) => arrays(inner, version),
            Form::FixedArray(_) | Form::TextArray => Vec::new(),
            _ => return Vec::new(),
        };
        [Vec::new()].into_iter().chain(inner).map(|path| [vec![field.name], path].concat()).collect()
    };
    fields.iter().filter(|field| field.exists_in(version)).flat_map(of_field).collect()
}

#[derive(Clone, Debug)]
struct Recipe {
    key: ApiKey,
    version: i16,
    topic_id: Uuid,
    path: Vec<&'static str>,
    filling: Filling,
    count: usize,
}

/// Where a field is, seen from the array that is filled.
#[derive(Clone, Copy)]
enum Place<'a> {
    /// With the rest of the path to it.
    Around(&'a [&'static str]),
    Within(usize),
    Beside,
}

impl Recipe {
    fn fields(&self) -> &'static [Field] {
        shape::fields(self.key).expect("it is served")
    }

    fn is_flexible(&self) -> bool {
        self.key.request_header_version(self.version) >= 2
    }

    fn filled_to(self, decoded_bytes: usize) -> Recipe {
        let [one, two] = [1, 2].map(|count| {
            let body = Recipe { count, ..self.clone() }.body();
            shape::check(self.key, self.version, &body, usize::MAX).expect("a valid shape").decoded_bytes
        });
        Recipe { count: decoded_bytes.saturating_sub(one).checked_div(two - one).unwrap_or(0), ..self }
    }

    fn frame(&self) -> Bytes {
        let mut header = [self.key as i16, self.version, 0, 1, CLIENT_ID.len() as i16].map(i16::to_be_bytes).concat();
        header.extend(CLIENT_ID.as_bytes());
        header.extend(self.is_flexible().then_some(0));
        frame(&[header, self.body()].concat())
    }

    fn body(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put_struct(&mut out, self.fields(), Place::Around(&self.path));
        out
    }

    fn put_struct(&self, out: &mut Vec<u8>, fields: &[Field], place: Place<'_>) {
        for Field { name, form, .. } in fields.iter().filter(|it| it.tag.is_none() && it.exists_in(self.version)) {
            match form {
                Form::Fixed(bytes) => self.put_number(out, name, *bytes, place),
                Form::Text => self.put_text(out, name, place),
                Form::Blob => self.put_sized(out, 4, Some(if *name == "records" { &RECORDS } else { &[] })),
                Form::Array(inner) => self.put_array(out, name, place, |out, place| self.put_struct(out, inner, place)),
                Form::FixedArray(bytes) => {
                    self.put_array(out, name, place, |out, place| self.put_number(out, "index", *bytes, place));
                }
                Form::TextArray => self.put_array(out, name, place, |out, place| self.put_text(out, name, place)),
                Form::Struct(inner) => self.put_struct(out, inner, place),
                Form::MaybeStruct(_) => out.put_i8(-1),
            }
        }
        out.extend(self.is_flexible().then_some(0));
    }

    fn put_array(&self, out: &mut Vec<u8>, name: &str, place: Place<'_>, put: impl Fn(&mut Vec<u8>, Place<'_>)) {
        let inner = match (place, self.filling) {
            (Place::Around([last]), Filling::Null) if *last == name => return self.put_length(out, 4, None),
            (Place::Within(_), Filling::RepeatedNull) => return self.put_length(out, 4, None),
            (Place::Around([last]), filling) if *last == name => {
                self.put_length(out, 4, Some(self.count));
                if filling == Filling::Repeated {
                    let mut element = Vec::new();
                    put(&mut element, Place::Within(0));
                    return out.put_slice(&element.repeat(self.count));
                }
                return (0..self.count).for_each(|index| put(out, Place::Within(index)));
            }
            (Place::Around([first, rest @ ..]), _) if *first == name => Place::Around(rest),
            // The fetch would open no session, or forget its partition.
            _ if self.key == ApiKey::ShareFetch
                && matches!(name, "acknowledgement_batches" | "forgotten_topics_data") =>
            {
                return self.put_length(out, 4, Some(0));
            }
            (Place::Around(_), _) => Place::Beside,
            (place, _) => place,
        };
        self.put_length(out, 4, Some(1));
        put(out, inner);
    }

    /// What tells an element from the others.
    fn mark(&self, place: Place<'_>) -> Option<usize> {
        match (place, self.filling) {
            (Place::Within(index), Filling::Distinct | Filling::UnderLongNames) => Some(index),
            (Place::Within(index), Filling::Paired) => Some(index / 2),
            _ => None,
        }
    }

    fn put_number(&self, out: &mut Vec<u8>, name: &str, bytes: usize, place: Place<'_>) {
        let number: i128 = match name {
            // Thousands of new logs are a test of the disk.
            "index" if self.key == ApiKey::Produce => 1,
            // No broker has these ids, so no partition moves.
            "index" if self.key == ApiKey::AlterPartitionReassignments => 1_000 + self.mark(place).unwrap_or(0) as i128,
            "index" | "partition" | "partition_index" => self.mark(place).unwrap_or(0) as i128,
            "max_bytes" | "partition_max_bytes" | "response_partition_limit" => i32::MAX.into(),
            "acks" | "num_partitions" | "replication_factor" => -1,
            "resource_type" => 2,
            "topic_id" if self.key == ApiKey::ShareFetch => {
                (self.topic_id.as_u128() ^ self.mark(place).unwrap_or(0) as u128) as i128
            }
            // The first fetch waits until the leader has loaded the group's progress.
            "max_wait_ms" | "min_bytes" | "max_records" if self.key == ApiKey::ShareFetch => 50,
            "allow_auto_topic_creation" | "key_type" | "share_session_epoch" | "is_renew_ack" => 0,
            _ if name.ends_with("epoch") => -1,
            // Flags ask for more in the response, or for no change.
            _ => (bytes == 1).into(),
        };
        out.put_slice(&number.to_be_bytes()[16 - bytes..]);
    }

    fn put_text(&self, out: &mut Vec<u8>, name: &str, place: Place<'_>) {
        let text = match (self.key, name, self.mark(place)) {
            (ApiKey::Produce, "transactional_id", _) => return self.put_sized(out, 2, None),
            (_, _, Some(index)) => format!("{index:06}"),
            _ if matches!((place, self.filling), (Place::Around(_), Filling::UnderLongNames)) => "n".repeat(15_000),
            (ApiKey::DeleteTopics | ApiKey::DeleteGroups, ..)
            | (ApiKey::OffsetCommit | ApiKey::OffsetDelete, "group_id", _) => "other".to_owned(),
            (ApiKey::DeleteShareGroupOffsets, "topic_name", _) => "other".to_owned(),
            (key, "group_id" | "group_ids", _) if format!("{key:?}").contains("Share") => SHARE_GROUP.to_owned(),
            _ => STORED.to_owned(),
        };
        self.put_sized(out, 2, Some(text.as_bytes()));
    }

    fn put_sized(&self, out: &mut Vec<u8>, width: usize, bytes: Option<&[u8]>) {
        self.put_length(out, width, bytes.map(<[u8]>::len));
        out.put_slice(bytes.unwrap_or_default());
    }

    fn put_length(&self, out: &mut Vec<u8>, width: usize, length: Option<usize>) {
        if !self.is_flexible() {
            return out.put_int(length.map_or(-1, |length| length as i64), width);
        }
        let mut rest = length.map_or(0, |length| length + 1);
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }
}
