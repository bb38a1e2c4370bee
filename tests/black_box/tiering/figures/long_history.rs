//! Measures what a partition with 400,000 uploads costs, beside one with 100.

use std::collections::BTreeSet;

use super::*;
use crate::restore_topic::restore;
use crate::support::manual::Manual;
use crate::support::store::await_reported;
use crate::support::store::mock::{Request, Verb};

const FEW: i64 = 100;
/// So many uploads make a page, so both manifests pass through all their sizes.
const TIMED_UPLOADS: usize = 128;

pub(super) fn measure() -> Value {
    let many = scaled(400_000).cast_signed();
    let mut both = [many, FEW].map(|uploads| History::start(many, uploads));
    let first_ms = both.each_ref().map(History::upload);
    let times = [(); TIMED_UPLOADS].map(|()| both.each_ref().map(History::upload));
    let upload_ms = [0, 1].map(|side| median(times.iter().map(|pair| pair[side])));
    let uploading = both.each_ref().map(History::heap_mib);
    let restore = both.each_ref().map(History::restore);
    let removal = both.each_mut().map(History::remove_oldest);
    let sweeping = both.each_ref().map(History::heap_mib);
    both.iter_mut().for_each(|history| history.restart_sweeping(10));
    both[0].await_pages_read(many as usize / past::PAGE_ENTRIES);
    let listed = both.each_ref().map(History::heap_mib);
    json!({
        "uploads": [many, FEW],
        "restore_requests": restore,
        "removal": removal,
        "upload_time_ratio": ratio(&[upload_ms]),
        "upload_ms": {"first": first_ms, "median": upload_ms},
        "memory_ratio": ([uploading, sweeping, listed].iter().map(|[many, few]| many / few).reduce(f64::max)),
        "heap_mib": {"uploading": uploading, "sweeping": sweeping, "after_search_for_leftovers": listed},
    })
}

struct History {
    broker: Broker,
    store: Mock,
    /// The topic's folder in the store.
    folder: String,
    records_per_upload: i64,
}

impl History {
    fn start(records: i64, uploads: i64) -> History {
        let store = Mock::start();
        let mut broker = Broker::start_with(store.attach(Options::with(&["remote.log.manager.task.interval.ms=20"])));
        // A record of `fill` takes a whole segment. With such small uploads, the lists are most of the work.
        let segments = [("internal.segment.bytes", "100200"), ("segment.ms", "9000000000000")];
        load::create_topic(&broker.bootstrap(), "t", 1, &[&TIERED[..3], &segments].concat());
        let (mut wire, filler) = (broker.connect(), past::filler(records / FEW));
        (0..FEW).for_each(|_| assert_eq!(wire.produce("t", 0, -1, filler.clone()).error_code, 0));
        fill(&broker, "t", 1);
        await_remote(&broker, records);
        assert!(broker.stop(LIMIT).success());
        let folder = past::invent(&mut store.bucket(), uploads);
        broker.launch();
        History { broker, store, folder, records_per_upload: records / uploads }
    }

    /// Returns the milliseconds from the first write of an upload to the head of its manifest.
    fn upload(&self) -> f64 {
        let mut writes = self.store.requests_during(|| {
            fill(&self.broker, "t", 1);
            await_remote(&self.broker, offset(&self.broker, "t", LATEST) - 1);
        });
        writes.retain(|it| it.verb == Verb::Put && it.key.starts_with(&self.folder));
        (writes[writes.len() - 1].at - writes[0].at).as_secs_f64() * 1e3
    }

    /// The program's code would hide a difference.
    fn heap_mib(&self) -> f64 {
        self.broker.anonymous_mib().expect("it runs")
    }

    /// Counts all requests of a new broker during the command. Its scrubber begins up to five seconds later.
    fn restore(&self) -> usize {
        self.broker.signal(libc::SIGSTOP);
        let broker = Broker::start_with(self.store.attach(Options::default()));
        await_reported(&broker);
        let requests = self.store.requests_during(|| _ = restore(&broker, "t --yes").expect("it is restored"));
        self.broker.signal(libc::SIGCONT);
        self.show("restore", &requests);
        let end_offset = offset(&self.broker, "t", EARLIEST_LOCAL);
        assert_eq!([EARLIEST, LATEST].map(|it| offset(&broker, "t", it)), [0, end_offset]);
        for from in [0, end_offset / 2, end_offset - 2] {
            assert_eq!(load::read(&broker.bootstrap(), "t", 0, from, from + 2).len(), 2);
        }
        requests.len()
    }

    fn restart_sweeping(&mut self, interval_ms: u32) {
        assert!(self.broker.stop(LIMIT).success());
        let interval = format!("remote.log.manager.task.interval.ms={interval_ms}");
        let settings = [&interval, "remote.log.delete.delay.ms=3000", "delete.topic.undo.ms=0"];
        self.broker.options = self.store.attach(Options::with(&settings));
        self.broker.launch();
    }

    /// The search for leftovers reads every page. With the default interval, that takes more than a day.
    fn await_pages_read(&self, pages: usize) {
        let mut read = BTreeSet::new();
        eventually(LONG, "all pages are read", || {
            read.extend(self.store.bucket().requests.drain(..).map(|it| it.key).filter(|key| key.ends_with(".page")));
            (read.len() >= pages).then_some(())
        });
    }

    /// Counts the requests from a trim until its upload and the old manifest are gone. That takes two sweeps.
    fn remove_oldest(&mut self) -> Value {
        self.restart_sweeping(200);
        let await_keys = |prefix: &str, count| {
            let prefix = format!("{}/{prefix}", self.folder);
            eventually(4 * LIMIT, "the objects are removed", || {
                (self.store.bucket().keys(&prefix).count() == count).then_some(())
            });
        };
        await_keys("heads/", 1);
        let mut requests = self.store.requests_during(|| {
            let trim = format!("chronik topic trim t --before {} --yes -b $BROKERS", self.records_per_upload);
            assert!(Manual::open(&self.broker.bootstrap()).shell(&trim).status.success());
            await_keys(&format!("0/{}-", self.records_per_upload), 0);
            await_keys("heads/", 1);
        });
        let scrubbers = take_scrubbers(&mut requests);
        self.show("removal", &requests);
        // Most of the others are signs of life, which a broker also leaves if it removes nothing.
        let of_topic = requests.iter().filter(|it| it.key.contains(&self.folder)).count();
        json!({"requests": requests.len(), "of_topic": of_topic, "besides_of_scrubbers": scrubbers})
    }

    fn show(&self, what: &str, requests: &[Request]) {
        println!("The requests of a {what}:");
        requests.iter().for_each(|it| println!("  {:?} {}", it.verb, it.key.replace(&self.folder, "TOPIC")));
    }
}

/// Removes the scrubbers' requests, and returns their number. Without consumers and evictions, only they look into
/// uploads. The one that lists an upload's parts has just read each list on the way there.
fn take_scrubbers(requests: &mut Vec<Request>) -> usize {
    let (all, mut way) = (requests.len(), [].as_slice());
    requests.reverse();
    requests.retain(|Request { verb, key, .. }| match (verb, key.contains(".upload/")) {
        (Verb::ListChildren, true) => {
            way = &[".page", ".volume", ".manifest"];
            false
        }
        (Verb::Get, true) => false,
        (Verb::Get, false) => {
            let step = way.iter().position(|kind| key.ends_with(kind));
            way = &way[step.map_or(0, |step| step + 1)..];
            step.is_none()
        }
        _ => true,
    });
    requests.reverse();
    all - requests.len()
}
