//! Measures the memory per group and the load time of a partition with many groups.

#![allow(clippy::unwrap_used, reason = "a test may")]
#![expect(unsafe_code, reason = "has an allocator that counts bytes")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use groups::record::{GroupValue, Key, MemberValue, OffsetValue, TopicId};
use groups::{Effects, Groups, KnownTopic, Now, Settings, Topics};

const GROUPS: usize = 10_000;
const OFFSETS: usize = 10;
const TOPIC_ID: TopicId = TopicId([1; 16]);

struct NoTopics;

impl Topics for NoTopics {
    fn partition_count(&self, _: TopicId) -> i32 {
        0
    }

    fn id_of(&self, _: &str) -> Option<TopicId> {
        None
    }

    fn find(&self, _: TopicId) -> Option<KnownTopic> {
        None
    }
}

struct Counting;

static ALLOCATED: AtomicUsize = AtomicUsize::new(0);

// SAFETY: every call is forwarded to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // Allocators keep a few bytes for themselves, and round up.
        ALLOCATED.fetch_add(rounded(layout), Ordering::Relaxed);
        // SAFETY: the caller keeps the contract of `alloc`, which is the same for `System`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ALLOCATED.fetch_sub(rounded(layout), Ordering::Relaxed);
        // SAFETY: `alloc` got this pointer from `System`, with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }
}

fn rounded(layout: Layout) -> usize {
    (layout.size() + 8).next_multiple_of(16)
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[test]
fn ten_thousand_groups_are_small_and_load_fast() {
    let log = log();
    let before = ALLOCATED.load(Ordering::Relaxed);
    let started = Instant::now();
    let mut groups = Groups::new(Settings::default(), std::rc::Rc::new(NoTopics));
    for (offset, (key, value)) in log.iter().enumerate() {
        groups.replay(offset as i64, key, Some(value)).unwrap();
    }
    groups.on_loaded(Now::default(), &mut Effects::new());
    let elapsed = started.elapsed();
    let bytes = (ALLOCATED.load(Ordering::Relaxed) - before) / GROUPS;
    println!("{bytes} bytes a group, {elapsed:?} for {} records", log.len());
    assert!(bytes <= 2_520, "{bytes} bytes a group");
    let charged = groups.memory();
    assert!(bytes <= (charged.groups + charged.members) / GROUPS, "{bytes} bytes a group, but {charged:?} for all");
    // An optimised build takes a fraction of a second; this limit catches quadratic work.
    assert!(elapsed < Duration::from_secs(10), "{elapsed:?}");
}

/// A log of groups that have one member and ten offsets each.
fn log() -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut log = Vec::new();
    let uuid = "123e4567-e89b-12d3-a456-426614174000";
    for group in 0..GROUPS {
        let group_id = format!("orders-service-{group}");
        let (client_id, member_id) = (format!("consumer-{group_id}-1"), format!("consumer-{group_id}-1-{uuid}"));
        let member = MemberValue {
            member_id: &member_id,
            instance_id: None,
            client_id: &client_id,
            client_host: "/10.20.30.40",
            rebalance_timeout_ms: 300_000,
            session_timeout_ms: 45_000,
            subscription: &[7; 200],
            assignment: &[8; 200],
        };
        let value = GroupValue {
            protocol_type: "consumer",
            generation: 1,
            protocol: Some("range"),
            leader: Some(&member_id),
            state_timestamp_ms: 1_700_000_000_000,
            members: vec![member],
        };
        log.push((Key::Group { group_id: &group_id }.write().to_vec(), value.write().to_vec()));
        for offset in 0..OFFSETS {
            let topic = format!("topic-{}", (group + offset) % 1_000);
            let value = OffsetValue {
                offset: offset as i64,
                leader_epoch: 3,
                metadata: "",
                commit_timestamp_ms: 1_700_000_000_000,
                expire_timestamp_ms: None,
                topic_id: Some(TOPIC_ID),
            };
            let key = Key::Offset { group_id: &group_id, topic: &topic, partition: 0 };
            log.push((key.write().to_vec(), value.write().to_vec()));
        }
    }
    log
}
