//! Creates or joins the metadata group, opens this broker's node, and connects the node to its peers.
//!
//! *Which core*: metadata.
//! *Invariants*: raft's state is on disk before `meta.properties` names the cluster. A directory that names a cluster
//! but has no raft state has lost it, and joins again only with `--replace`, or if the cluster has told it to.
//! `--bootstrap` has an effect only if the
//! directory has neither a cluster's name nor raft state.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use cluster::archive::Archive;
use cluster::node::{Node, NodeOptions};
use cluster::peer::Local;
use cluster::quorum::{Admission, Bootstrap, Control, Discovery, InitialConfig, Peers, Place, Transport};
use cluster::raft_log::recovery::Survivor;
use cluster::raft_log::{self, OpenError, open, origin};
use config::cluster::ClusterConfig;
use metadata::controller::{Applicant, BrokerRegistration};
use metadata::image::{Member, PeerAddress};
use model::BrokerId;
use runtime::shortage;
use storage::data_dir::{DataDir, DataDirError};

use super::archive;
use super::peer_listener::PeerListener;
use crate::server::{Setup, World};

pub(super) struct Group {
    /// This broker's node in the metadata group.
    pub(super) node: Rc<Node>,
    /// Sends requests to the group's controller.
    pub(super) control: Rc<Control>,
    /// The listener for peers; none for a standalone broker.
    pub(super) peer_listener: Option<Rc<PeerListener>>,
    /// The number of voters that created the cluster.
    pub(super) initial_voters: usize,
}

/// Creates or joins the group. For a new group, waits until a majority of its brokers are up.
pub(super) async fn form(
    world: &World,
    setup: &Setup,
    data_dir: &mut DataDir,
    me: &BrokerRegistration,
) -> Result<Group, String> {
    let (process, dir) = (&setup.config.process, data_dir.path().join("metadata"));
    let cluster = process.cluster.as_ref();
    let was_replaced = cluster.is_some() && origin::discard_if_replaced(&world.disk, &dir).await.map_err(text)?;
    let has_state = open::has_state(&world.disk, &dir).await.map_err(text)?;
    // A new directory has nothing to go back to.
    let holds_upgrade = process.hold_upgrade && has_state;
    let local = Local { cluster_id: None, node: me.broker, directory_id: me.directory_id, holds_upgrade };
    let discovery = cluster.and_then(|it| Some(Discovery::new(it.service.clone()?, it.initial_voters)));
    let peers = |local: &Local| {
        Peers::new(world.rt.clone(), world.net.clone(), local.clone(), listed(cluster))
            .with_tls(setup.peer_tls())
            .with_discovery(discovery.clone())
    };
    let may_create = data_dir.identity().cluster_id.is_none()
        && cluster.is_none_or(|cluster| cluster.bootstrap && cluster.cluster_id.is_none());
    let bootstrap = Bootstrap::open(&world.disk, &dir, Rc::new(peers(&local)), may_create).await.map_err(text)?;
    let listen =
        |it: &ClusterConfig| PeerListener::listen(world, setup, it.raft_bind, local.clone(), bootstrap.clone());
    let peer_listener = cluster.map(listen).transpose()?;
    bootstrap.trusts_partial_answer.set(setup.config.injected.trust_partial_answer);
    discovery.iter().for_each(|discovery| world.rt.spawn(discovery.clone().run(Rc::new(peers(&local)))));
    let initial = match has_state {
        true => stored_config(&bootstrap, data_dir, cluster).await?,
        false => {
            let Place { initial, raft_id } = find_place(&bootstrap, data_dir, cluster, me, was_replaced).await?;
            let identity = raft_identity(&initial, me);
            let join = async || open::join(&world.disk, &dir, &identity, raft_id, &initial.members()).await;
            shortage::wait_out(&world.rt, "waiting to write the metadata", OpenError::is_shortage, join)
                .await
                .map_err(text)?;
            if was_replaced {
                origin::on_joined_anew(&world.disk, &dir).await.map_err(text)?;
            }
            initial
        }
    };
    if has_state {
        prepare_old_logs(data_dir, &dir, &raft_identity(&initial, me)).await?;
    }
    let node = open_node(world, setup, &dir, &initial, (me, holds_upgrade), &peers(&local)).await?;
    if cluster.is_none() && !node.is_alone() {
        return Err(format!(
            "{} belongs to a cluster: run `raft-cluster`, with its --peers",
            data_dir.path().display()
        ));
    }
    // Brokers that have each run standalone would otherwise stay separate clusters, without a word.
    let wants_others = has_state && cluster.is_some_and(|it| it.bootstrap && it.initial_voters > 1);
    if initial.voters.len() == 1 && node.is_alone() && wants_others {
        return Err(format!(
            "{} is from a standalone broker, so --bootstrap cannot create a cluster with it: move it away. To keep \
             its records, leave --bootstrap out on all brokers, and give the others empty directories",
            data_dir.path().display()
        ));
    }
    let join = async || data_dir.join_cluster(&initial.cluster_id).await;
    shortage::wait_out(&world.rt, "waiting to start", DataDirError::is_shortage, join).await.map_err(text)?;
    let mut peers = peers(&Local { cluster_id: Some(initial.cluster_id), ..local });
    if let Some(address) = &me.peer {
        peers = peers.as_member(node.raft_id(), address.clone());
    }
    let peers = Rc::new(peers);
    let control = Control::new(node.clone(), peers.clone());
    if let Some(peer_listener) = &peer_listener {
        peer_listener.open_group(&peers.local, Transport::start(node.clone(), peers.clone()), control.clone());
        bootstrap.open_admission(Admission { node: node.clone(), control: control.clone(), peers });
    }
    Ok(Group { node, control, peer_listener, initial_voters: initial.voters.len() })
}

fn listed(cluster: Option<&ClusterConfig>) -> BTreeMap<BrokerId, PeerAddress> {
    let peers = cluster.into_iter().flat_map(|cluster| &cluster.peers);
    peers.map(|peer| (peer.id, PeerAddress { host: peer.host.clone(), port: peer.port })).collect()
}

/// The initial configuration of a directory that has raft state.
async fn stored_config(
    bootstrap: &Bootstrap,
    data_dir: &DataDir,
    cluster: Option<&ClusterConfig>,
) -> Result<InitialConfig, String> {
    let (identity, path) = (data_dir.identity(), data_dir.path().display());
    let initial = match (bootstrap.initial_config(), &identity.cluster_id) {
        (Some(initial), _) => initial,
        // The first release stored no initial configuration for a standalone broker.
        (None, Some(cluster_id)) => {
            let (node, directory_id) = (BrokerId(identity.node_id), Some(identity.directory_id));
            let initial = InitialConfig { cluster_id: cluster_id.clone(), voters: vec![(node, directory_id)] };
            if cluster.is_none() {
                return Ok(initial);
            }
            bootstrap.adopt(initial, Member::initial(node, directory_id).raft_id).await.map_err(text)?.initial
        }
        (None, None) => {
            return Err(format!("{path} has metadata, but names no cluster: begin with an empty directory"));
        }
    };
    match cluster.and_then(|cluster| cluster.cluster_id.as_ref()) {
        Some(wanted) if *wanted != initial.cluster_id => {
            Err(format!("{path} belongs to cluster {}, not to {wanted} (--cluster-id)", initial.cluster_id))
        }
        _ => Ok(initial),
    }
}

/// Creates or joins a cluster with a directory that has no raft state.
async fn find_place(
    bootstrap: &Bootstrap,
    data_dir: &DataDir,
    cluster: Option<&ClusterConfig>,
    me: &BrokerRegistration,
    was_replaced: bool,
) -> Result<Place, String> {
    let (earlier, replaces) = (&data_dir.identity().cluster_id, cluster.is_some_and(|cluster| cluster.replace));
    match (earlier, bootstrap.initial_config()) {
        (Some(cluster_id), _) if !replaces && !was_replaced => {
            let join = if cluster.is_some() { ", start with --replace to get it from the other brokers" } else { "" };
            return Err(format!(
                "{} belongs to cluster {cluster_id}, but its metadata is missing: restore it{join}, or begin with an \
                 empty directory",
                data_dir.path().display()
            ));
        }
        // The broker had helped to create the cluster when its process ended.
        (None, Some(initial)) if initial.voters.contains(&(me.broker, Some(me.directory_id))) => {
            return Ok(Place { initial, raft_id: Member::initial(me.broker, None).raft_id });
        }
        _ => {}
    }
    let applicant = Applicant { registration: me.clone(), has_run: earlier.is_some(), replaces };
    let wanted = earlier.as_ref().or(cluster.and_then(|cluster| cluster.cluster_id.as_ref()));
    bootstrap.run(&applicant, wanted.map(String::as_str)).await.map_err(text)
}

fn raft_identity(initial: &InitialConfig, me: &BrokerRegistration) -> raft_log::Identity {
    raft_log::Identity { cluster_id: initial.cluster_id.clone(), node_id: me.broker, directory_id: me.directory_id }
}

/// This precedes the node, whose start and raise erase the signs of an old release. So a crash only repeats it.
async fn prepare_old_logs(data_dir: &DataDir, dir: &Path, identity: &raft_log::Identity) -> Result<(), String> {
    let disk = data_dir.disk();
    if !origin::has_marker(disk, dir).await.map_err(text)?
        && Survivor::read(disk, dir, identity).await.is_ok_and(|it| it.image.may_lack_oldest_markers())
    {
        storage::log::mark_first_segments(disk, &data_dir.path().join("partitions")).await.map_err(text)?;
    }
    Ok(())
}

async fn open_node(
    world: &World,
    setup: &Setup,
    dir: &Path,
    initial: &InitialConfig,
    (me, holds_upgrade): (&BrokerRegistration, bool),
    peers: &Peers,
) -> Result<Rc<Node>, String> {
    let options = NodeOptions {
        identity: raft_identity(initial, me),
        initial_voters: None,
        holds_upgrade,
        has_peer_listener: me.peer.is_some(),
        rules: setup.config.rules(initial.voters.len(), world.rt.memory_bytes()),
        snapshot_bytes: setup.config.broker.metadata_log_max_record_bytes_between_snapshots,
        snapshot_entries: setup.config.broker.metadata_log_max_entries_between_snapshots,
        metrics: setup.metrics.metadata.clone(),
    };
    let cluster = setup.config.process.cluster.as_ref();
    let archive = cluster.and_then(|cluster| cluster.metadata_archive.clone());
    let archive = archive.map(|url| Archive::new(url, &initial.cluster_id));
    if let Some(archive) = &archive {
        archive::take_newer(peers, &world.disk, dir, &options.identity, archive).await;
    }
    let node = Node::open(world.rt.clone(), world.disk.clone(), dir, options).await.map_err(text)?;
    if let Some(archive) = archive {
        world.rt.spawn(archive::keep(world.rt.clone(), node.clone(), archive));
    }
    Ok(node)
}

fn text(error: impl std::error::Error) -> String {
    error.to_string()
}
