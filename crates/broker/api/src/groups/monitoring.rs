//! Passes the admin thread's questions about consumer groups and their partitions to the shards.
//!
//! *Which core*: shard 0. *Invariants*: one question of each kind is under way at a time.

use std::rc::Rc;

use futures_util::future::join_all;
use mesh::message::{Core, FindNext, ListEnds, ListGroups};
use model::ShardId;

use crate::broker::Broker;

pub(crate) fn serve(broker: &Rc<Broker>) {
    broker.rt.spawn(list_members(broker.clone()));
    broker.rt.spawn(list_groups(broker.clone()));
    broker.rt.spawn(list_ends(broker.clone()));
    broker.rt.spawn(find_next(broker.clone()));
}

/// It pauses after each question, so that no number of open pages keeps a shard busy.
async fn list_members(broker: Rc<Broker>) {
    loop {
        let (call, reply) = broker.admin.members.next().await;
        reply(broker.ask(broker.shard_of(call.partition), call).await.unwrap_or(Err(groups::Error::NotCoordinator)));
        broker.rt.sleep(limits::MEMBERS_SHOWN_PAUSE).await;
    }
}

/// Even an idle broker asks this, so it does not count as a call across shards.
async fn list_groups(broker: Rc<Broker>) {
    loop {
        let ((), reply) = broker.admin.groups.next().await;
        let lists =
            join_all((0..broker.shards).map(|shard| broker.mesh.call(Core::Shard(ShardId(shard)), ListGroups))).await;
        reply(lists.into_iter().flatten().flatten().collect());
    }
}

async fn list_ends(broker: Rc<Broker>) {
    loop {
        let (partitions, reply) = broker.admin.ends.next().await;
        reply(broker.ask_each(partitions.into_iter().map(|id| (id, id)).collect(), ListEnds).await.unwrap_or_default());
    }
}

async fn find_next(broker: Rc<Broker>) {
    loop {
        let (searches, reply) = broker.admin.searches.next().await;
        reply(broker.ask_each(searches.into_iter().map(|it| (it.0, it)).collect(), FindNext).await.unwrap_or_default());
    }
}
