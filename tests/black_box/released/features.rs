//! Writes and checks what each version of the format has added, on a single broker.
//!
//! Invariants: a check passes however old the archive is, and however often it runs on the same directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use harness::requests::{self, QuotaEntity};
use kafka_protocol::messages::MetadataRequest;
use rdkafka::Message;

use super::{assert_holds, of_segments};
use crate::support::access::{Kind, Operation, allow, describe_user};
use crate::support::broker::{Broker, Options};
use crate::support::cluster::LIMIT;
use crate::support::commits::commit;
use crate::support::eventually;
use crate::support::load::{Record, create_topic, produce, read_to_end};
use crate::support::share_sessions::{ACCEPT, RELEASE, ShareSession, delivered};
use crate::support::wire::{Wire, batch};
use crate::tiering::await_local_start;

struct Feature {
    first_format: u32,
    settings: &'static [&'static str],
    fill: fn(&Broker),
    check: fn(&Broker),
}

const TIERS_FORMAT: u32 = 4;

const FEATURES: [Feature; 6] = [
    Feature {
        first_format: 2,
        settings: &["offsets.topic.num.partitions=1", "offsets.retention.minutes=52560000"],
        fill: fill_group,
        check: check_group,
    },
    Feature { first_format: 2, settings: &["log.cleaner.backoff.ms=200"], fill: fill_table, check: check_table },
    Feature {
        first_format: 3,
        settings: &[
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
        ],
        fill: fill_user,
        check: check_user,
    },
    Feature {
        first_format: 3,
        settings: &["transaction.state.log.num.partitions=1"],
        fill: fill_transactions,
        check: check_transactions,
    },
    Feature {
        first_format: TIERS_FORMAT,
        settings: &["remote.log.manager.task.interval.ms=200", "log.retention.check.interval.ms=500"],
        fill: fill_tier,
        check: check_tier,
    },
    Feature { first_format: 5, settings: &[], fill: fill_queue, check: check_queue },
];

fn of_format(format: u32) -> impl Iterator<Item = &'static Feature> {
    FEATURES.iter().filter(move |feature| feature.first_format <= format)
}

/// Makes the remote store of a new archive.
pub(super) fn prepare(folder: &Path, format: u32) {
    if format >= TIERS_FORMAT {
        fs::create_dir(folder.join("store")).expect("a directory");
        fs::write(folder.join("store/chronik-store"), "").expect("its marker");
    }
}

pub(super) fn enable(mut options: Options, folder: &Path, format: u32) -> Options {
    options.settings.extend(of_format(format).flat_map(|feature| feature.settings).map(|it| it.to_string()));
    if format < TIERS_FORMAT {
        return options;
    }
    // The cluster remembers its store's URL, so that must not depend on where the archive is unpacked.
    let in_folder = ["env", "-C", folder.to_str().expect("the path is text")];
    options.launcher(&in_folder).arguments(&["--remote-storage", "file:///proc/self/cwd/store"])
}

pub(super) fn fill(broker: &Broker, format: u32) {
    of_format(format).for_each(|feature| (feature.fill)(broker));
}

pub(super) fn check(broker: &Broker, format: u32) {
    of_format(format).for_each(|feature| (feature.check)(broker));
}

fn fill_group(broker: &Broker) {
    create_topic(&broker.bootstrap(), "read", 1, &[]);
    let mut coordinator = Wire::to_coordinator(&broker.bootstrap(), "readers");
    for offset in [3, 7] {
        assert_eq!(coordinator.commit(&commit("readers", "read", 0..1, offset, "a note")), 0);
    }
}

fn check_group(broker: &Broker) {
    assert_eq!(Wire::to_coordinator(&broker.bootstrap(), "readers").committed("readers", "read"), Ok(7));
}

/// Most keys are written again and again, and some only once.
fn updates() -> Vec<Record> {
    let update = |number: u32| {
        let key = if number.is_multiple_of(500) { format!("once {number}") } else { format!("often {}", number % 40) };
        let value = (number % 7 != 3).then(|| format!("{number:1000}").into());
        Record { key: Some(key.into()), value, ..Record::of("") }
    };
    (0..3000).map(update).collect()
}

fn read_table(broker: &Broker) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let mut records = Vec::new();
    read_to_end(&broker.bootstrap(), "table", 0, "read_uncommitted", |record| {
        records.push((record.key().expect("a key").to_vec(), record.payload().map(<[u8]>::to_vec)));
    });
    records
}

fn fill_table(broker: &Broker) {
    let configs = [("cleanup.policy", "compact"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0.01")];
    create_topic(&broker.bootstrap(), "table", 1, &configs);
    produce(&broker.bootstrap(), "table", 0, &[], &updates());
    eventually(LIMIT, "the topic is compacted", || (read_table(broker).len() < updates().len() / 2).then_some(()));
}

fn check_table(broker: &Broker) {
    let newest_values = |records: Vec<(Vec<u8>, Option<Vec<u8>>)>| {
        let mut table = BTreeMap::new();
        table.extend(records);
        table.retain(|_, value| value.is_some());
        table
    };
    let written = updates().into_iter().map(|record| (record.key.expect("a key"), record.value)).collect();
    assert!(newest_values(read_table(broker)) == newest_values(written), "each key has its newest value");
}

const SHOP: QuotaEntity = &[("user", Some("shop"))];

fn fill_user(broker: &Broker) {
    let mut admin = broker.connect();
    admin.create_user("shop", "a password");
    admin.set_acls("shop", &[allow("shop", Operation::Write, Kind::Topic, "orders")]);
    admin.set_quota(SHOP, "producer_byte_rate", Some(1e6));
}

fn check_user(broker: &Broker) {
    let mut admin = broker.connect();
    assert_eq!(admin.ask(&describe_user("shop"), 0).results[0].credential_infos.len(), 1);
    assert_eq!(admin.acl_count("shop"), 1);
    admin.await_quota(SHOP, "producer_byte_rate", Some(1e6));
}

/// The open transaction hides the last record, until a later broker aborts it for its timeout.
fn fill_transactions(broker: &Broker) {
    create_topic(&broker.bootstrap(), "ledger", 1, &[]);
    let mut wire = broker.connect();
    for (name, commits) in [("first", Some(true)), ("aborted", Some(false)), ("open", None), ("last", Some(true))] {
        let instance = wire.start_instance(name, 20_000);
        wire.begin(&instance, "ledger", 0, name.as_bytes());
        if let Some(commits) = commits {
            assert_eq!(wire.ask(&instance.end(commits), 3).error_code, 0);
        }
    }
}

fn check_transactions(broker: &Broker) {
    let read = |isolation| {
        let mut values = Vec::new();
        read_to_end(&broker.bootstrap(), "ledger", 0, isolation, |record| {
            values.push(String::from_utf8_lossy(record.payload().expect("a value")).into_owned());
        });
        values
    };
    assert_eq!(read("read_uncommitted"), ["first", "aborted", "open", "last"]);
    let committed =
        eventually(LIMIT, "no transaction is open", || Some(read("read_committed")).filter(|it| it.len() > 1));
    assert_eq!(committed, ["first", "last"]);
}

fn fill_tier(broker: &Broker) {
    crate::support::store::await_reported(broker);
    let configs = [("remote.storage.enable", "true"), ("local.retention.bytes", "1"), ("segment.bytes", "1048576")];
    create_topic(&broker.bootstrap(), "history", 1, &configs);
    produce(&broker.bootstrap(), "history", 0, &[], &of_segments());
    await_local_start(broker, "history", 1);
}

fn check_tier(broker: &Broker) {
    assert_holds(&broker.bootstrap(), "history", 0, 0, &of_segments());
}

const JOBS: i64 = 10;

/// Opens a share session, and fetches until it has the last job.
fn take_jobs(broker: &Broker) -> (Wire, ShareSession, BTreeSet<i64>) {
    let mut wire = Wire::to_coordinator(&broker.bootstrap(), "workers");
    let topics = wire.ask(&MetadataRequest::default().with_topics(None), 12).topics;
    let jobs = topics.iter().find(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == "jobs"));
    let mut session = ShareSession::new("workers", jobs.expect("the topic exists").topic_id);
    let mut offsets = BTreeSet::new();
    eventually(LIMIT, "the last job is delivered", || {
        let response = wire.ask(&session.fetch(0..1, 100), 2);
        offsets.extend(delivered(&response).into_iter().map(|(_, offset, _)| offset));
        offsets.contains(&(JOBS - 1)).then_some(())
    });
    (wire, session, offsets)
}

/// Accepts the even offsets, and releases the odd ones.
fn fill_queue(broker: &Broker) {
    create_topic(&broker.bootstrap(), "jobs", 1, &[]);
    let mut admin = Wire::to_coordinator(&broker.bootstrap(), "workers");
    assert_eq!(admin.ask(&requests::alter_share_offsets("workers", "jobs", [(0, 0)]), 0).error_code, 0);
    assert_eq!(admin.produce("jobs", 0, -1, batch(&[&b"job"[..]; JOBS as usize])).error_code, 0);
    let (mut wire, mut session, offsets) = take_jobs(broker);
    let verdicts = offsets.into_iter().map(|offset| (offset, if offset % 2 == 0 { ACCEPT } else { RELEASE }));
    let response = wire.ask(&session.acknowledge(0, &Vec::from_iter(verdicts)), 2);
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}

fn check_queue(broker: &Broker) {
    let (_, _, offsets) = take_jobs(broker);
    assert_eq!(offsets, (1..JOBS).step_by(2).collect());
}
