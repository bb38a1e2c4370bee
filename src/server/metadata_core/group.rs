//! Creates or joins the metadata group, opens this broker's node, and connects the node to its peers.
//!
//! *Which core*: metadata.
//! *Invariants*: raft's state is on disk before `meta.properties` names the cluster. A directory that names a cluster
//! but has no raft state has lost it, and is refused. `--bootstrap` has an effect only if the directory has neither a
//! cluster's name nor raft state.

use std::collections::BTreeMap;
use std::rc::Rc;

use cluster::archive::Archive;
use cluster::node::{Node, NodeOptions, initial_voter};
use cluster::peer::Local;
use cluster::quorum::{Bootstrap, Control, InitialConfig, Peers, Transport};
use cluster::raft_log::{self, open};
use model::BrokerId;
use storage::data_dir::DataDir;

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
}

/// Creates or joins the group. For a new group, waits until a majority of its brokers are up.
pub(super) async fn form(world: &World, setup: &Setup, data_dir: &mut DataDir) -> Result<Group, String> {
    let cluster = setup.config.process.cluster.as_ref();
    let local = Local {
        cluster_id: None,
        node: BrokerId(data_dir.identity().node_id),
        directory_id: data_dir.identity().directory_id,
    };
    let peers = cluster.map_or(&[][..], |cluster| &cluster.peers);
    let addresses: BTreeMap<_, _> = peers.iter().map(|peer| (peer.id, (peer.host.clone(), peer.port))).collect();
    let neighbours = |local: &Local| {
        let (rt, net) = (world.rt.clone(), world.net.clone());
        Rc::new(Peers { rt, net, local: local.clone(), addresses: addresses.clone() })
    };
    let dir = data_dir.path().join("metadata");
    let may_create = cluster.is_none_or(|cluster| cluster.bootstrap);
    let bootstrap = Bootstrap::open(&world.disk, &dir, neighbours(&local), may_create).await;
    let bootstrap = bootstrap.map_err(|error| error.to_string())?;
    let peer_listener = match cluster {
        Some(cluster) => Some(PeerListener::listen(world, setup, cluster.raft_bind, local.clone(), bootstrap.clone())?),
        None => None,
    };
    let has_state = open::has_state(&world.disk, &dir).await.map_err(|error| error.to_string())?;
    let initial = initial_config(&bootstrap, has_state, data_dir, peer_listener.is_some()).await?;
    check_peers(&initial, &addresses, data_dir)?;
    let node = open_node(world, setup, data_dir, &initial).await?;
    data_dir.join_cluster(&initial.cluster_id).await.map_err(|error| error.to_string())?;
    bootstrap.set_node(node.clone());
    let peers = neighbours(&Local { cluster_id: Some(initial.cluster_id), ..local });
    let control = Control::new(node.clone(), peers.clone());
    if let Some(peer_listener) = &peer_listener {
        peer_listener.open_group(&peers.local, Transport::start(node.clone(), peers.clone()), control.clone());
    }
    Ok(Group { node, control, peer_listener })
}

/// The cluster's initial configuration.
async fn initial_config(
    bootstrap: &Bootstrap,
    has_state: bool,
    data_dir: &DataDir,
    has_peers: bool,
) -> Result<InitialConfig, String> {
    let (identity, path) = (data_dir.identity(), data_dir.path().display());
    match (has_state, bootstrap.initial_config(), &identity.cluster_id) {
        (true, Some(initial), _) => Ok(initial),
        // The first release stored no initial configuration for a standalone broker.
        (true, None, Some(cluster_id)) if !has_peers => Ok(InitialConfig {
            cluster_id: cluster_id.clone(),
            voters: vec![(BrokerId(identity.node_id), Some(identity.directory_id))],
        }),
        (true, None, _) => {
            Err(format!("{path} belongs to a standalone broker, and cannot become part of a cluster yet"))
        }
        (false, _, Some(cluster_id)) => Err(format!(
            "{path} belongs to cluster {cluster_id}, but its metadata is missing: restore it, or begin with an empty directory"
        )),
        (false, Some(initial), None) => Ok(initial),
        (false, None, None) => bootstrap.run().await.map_err(|error| error.to_string()),
    }
}

/// Checks that `--peers` names only brokers that created the cluster. Others cannot be added later, and the broker
/// would wait for them in vain.
fn check_peers(
    initial: &InitialConfig,
    peers: &BTreeMap<BrokerId, (String, u16)>,
    data_dir: &DataDir,
) -> Result<(), String> {
    let (path, count) = (data_dir.path().display(), initial.voters.len());
    let is_voter = |id: &BrokerId| initial.voters.iter().any(|(voter, _)| voter == id);
    if peers.is_empty() && count > 1 {
        return Err(format!("{path} belongs to a cluster of {count} brokers: run `raft-cluster`, with its --peers"));
    }
    match peers.keys().find(|id| !is_voter(id)) {
        Some(id) => Err(format!(
            "{path} belongs to a cluster of {count} brokers without broker {}: brokers cannot be added yet",
            id.0
        )),
        None => Ok(()),
    }
}

async fn open_node(
    world: &World,
    setup: &Setup,
    data_dir: &DataDir,
    initial: &InitialConfig,
) -> Result<Rc<Node>, String> {
    let identity = data_dir.identity();
    let raft_identity = raft_log::Identity {
        cluster_id: initial.cluster_id.clone(),
        node_id: BrokerId(identity.node_id),
        directory_id: identity.directory_id,
    };
    let voters = initial.voters.iter().map(|(node, directory_id)| initial_voter(*node, *directory_id)).collect();
    let options = NodeOptions {
        initial_voters: Some(voters),
        snapshot_bytes: setup.config.broker.metadata_log_max_record_bytes_between_snapshots,
        snapshot_entries: setup.config.broker.metadata_log_max_entries_between_snapshots,
        metrics: setup.metrics.metadata.clone(),
        ..NodeOptions::standalone(raft_identity, setup.config.rules(initial.voters.len(), world.rt.memory_bytes()))
    };
    let dir = data_dir.path().join("metadata");
    let archive = setup.config.process.cluster.as_ref().and_then(|cluster| cluster.metadata_archive.clone());
    let archive = archive.map(|url| Archive::new(url, &initial.cluster_id));
    // A cluster's snapshots hold only what a majority agreed on. A standalone broker has everything in its own log.
    if let Some(archive) = archive.clone().filter(|_| initial.voters.len() > 1) {
        archive::take_newer(&world.rt, &world.disk, &dir, &options.identity, archive).await;
    }
    let node =
        Node::open(world.rt.clone(), world.disk.clone(), &dir, options).await.map_err(|error| error.to_string())?;
    if let Some(archive) = archive {
        world.rt.spawn(archive::keep(world.rt.clone(), node.clone(), archive));
    }
    Ok(node)
}
