//! Records the cluster's store, and keeps the leadership of tiered partitions with the brokers that reach it.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a broker without the store leads only while no other replica can, so that producers go on.

use super::elections::{Heirs, relieve};
use super::{Decision, Rules};
use crate::change::{Action, Change, Reason, SetConfigs};
use crate::image::{Image, KnownStore, is_tiered};

const TOPICS_PER_CHANGE: usize = 10_000;

pub fn set_store(image: &Image, previous: Option<&KnownStore>, store: &KnownStore) -> Decision<()> {
    match image.store() == previous {
        true => Decision::propose((), Action::SetStore(store.clone())),
        false => Decision::nothing(()),
    }
}

pub fn relieve_storeless(image: &Image, rules: &Rules) -> Vec<Change> {
    let tiered = image.topics().filter(|topic| is_tiered(&topic.configs));
    relieve(image, rules, (tiered, &Heirs::new()), |broker| image.lacks_store(broker), Reason::WithoutStore)
}

/// The changes with which a cluster begins that was restored from a backup: see [`Image::adoptions_ended`].
pub fn end_adoptions(image: &Image) -> Vec<Change> {
    let change = |some: &[_]| Change::new(Action::SetConfigs(SetConfigs { changes: some.to_vec() }));
    image.adoptions_ended().chunks(TOPICS_PER_CHANGE).map(change).collect()
}
