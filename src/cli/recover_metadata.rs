//! `chronik-server recover-metadata`: makes a stopped broker the only voter, after the majority is lost for good.
//!
//! *Invariants*: nothing changes unless the operator names the lost brokers, no other member answers,
//! and the other voters are no majority.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::mpsc;

use cluster::archive::Archive;
use cluster::peer::{DialError, Local};
use cluster::quorum::Peers;
use cluster::raft_log::recovery::Survivor;
use cluster::raft_log::{self, open};
use futures_util::future::join_all;
use metadata::image::{History, Member};
use model::{BrokerId, level};
use net::stream::Net;
use program::output::{Verdict, note, print};
use runtime::{ExecutorSpec, Rt};
use serde::Serialize;
use storage::data_dir::DataDir;
use storage::data_dir::identity::Identity;
use storage::disk::Disk;
use url::Url;

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Stop all surviving brokers. Run this on each without --lost, and then with --lost and \
    --yes on ONE of them: the one with the highest last term, and among those the highest last index. Changes \
    of the metadata that only the lost brokers had are gone. See docs/operate/recovery.md.")]
pub struct Args {
    /// The id of the surviving broker
    #[arg(long, value_name = "N")]
    node_id: i32,
    /// Its data directory; with several, the one that has `metadata/`
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The brokers that are lost for good
    #[arg(long, value_name = "N,..", value_delimiter = ',', requires = "yes")]
    lost: Vec<i32>,
    /// Confirms that those brokers are lost
    #[arg(short, long, requires = "lost")]
    yes: bool,
    /// The archive of snapshots; it is used if it is newer than this broker's metadata
    #[arg(long, value_name = "URL", value_parser = config::cluster::parse_archive)]
    metadata_archive: Option<Url>,
    /// Prints the result as JSON
    #[arg(long)]
    json: bool,
}

/// The survivor's metadata before the recovery.
#[derive(Serialize)]
struct Report {
    cluster_id: String,
    broker: i32,
    last_term: u64,
    last_index: u64,
    voters: Vec<i32>,
    observers: Vec<i32>,
    topics: usize,
    /// The metadata level before a recovery, and after the next start.
    level: u32,
    recovered_level: u32,
    recovered: bool,
}

pub(super) fn run(args: &Args) -> Result<Verdict, String> {
    let (send, outcome) = mpsc::channel();
    let given = args.clone();
    let main: runtime::Main = Box::new(|rt| Box::pin(async move { _ = send.send(recover(rt, &given).await) }));
    let executor = ExecutorSpec { name: "recovery".into(), placement: None, main };
    // This command reads no settings, so it cannot know whether a seccomp filter kills a process that tries io_uring.
    let options = runtime::Options { io_uring: runtime::IoUringUse::Off, ..runtime::Options::default() };
    runtime::start(vec![executor], &options).map_err(failure)?.join();
    let report = outcome.recv().map_err(failure)??;
    print(&report, args.json);
    if report.recovered_level > report.level {
        note(format_args!(
            "the next start raises the metadata level from {} to {}: no broker can go back to an earlier release \
             afterwards",
            report.level, report.recovered_level
        ));
    } else if report.level < level::NEWEST {
        note(format_args!(
            "the metadata stays at level {}. If the upgrade is held, keep --hold-upgrade on a survivor: a broker with \
             an empty directory does not hold it",
            report.level
        ));
    }
    if !report.recovered {
        return Err("nothing was changed: a recovery needs --lost and --yes (see --help)".into());
    }
    note(format_args!(
        "broker {} is the only voter now. Start it and the other survivors. If a whole site is lost, go on with \
         `chronik site fail-over`. Otherwise start each lost broker with an empty directory; \
         `chronik broker remove` removes one if enough \
         brokers are left for all replicas",
        report.broker
    ));
    Ok(Verdict::Fine)
}

async fn recover(rt: Rt, args: &Args) -> Result<Report, String> {
    let (disk, path) = (Disk::Ring, std::path::absolute(&args.data_dir).map_err(failure)?);
    let dir = path.join("metadata");
    if !open::has_state(&disk, &dir).await.map_err(failure)? {
        return Err(failure(format!("{} has no metadata", path.display())));
    }
    // This takes the directory's lock, and so fails while its broker runs.
    let wanted = Identity { cluster_id: None, node_id: args.node_id, directory_id: rt.random_uuid() };
    let data_dir = DataDir::open(&disk, &path, &wanted).await.map_err(failure)?;
    let Identity { cluster_id, directory_id, .. } = data_dir.identity().clone();
    let cluster_id = cluster_id.ok_or_else(|| failure(format!("{} is in no cluster", path.display())))?;
    let identity = raft_log::Identity { cluster_id, node_id: BrokerId(args.node_id), directory_id };
    let mut survivor = Survivor::read(&disk, &dir, &identity).await.map_err(failure)?;
    if let Some(url) = args.metadata_archive.clone() {
        let archive = Archive::new(url, &identity.cluster_id).of(survivor.image.history());
        let indexes = survivor.image.version() + 1..=survivor.image.version() + History::REACH;
        let newer = rt.unblock(move || archive.newest_in(indexes)).await.map_err(failure)?;
        newer.map_or(Ok(()), |newer| survivor.take(&newer)).map_err(failure)?;
    }
    let lost: BTreeSet<BrokerId> = args.lost.iter().copied().map(BrokerId).collect();
    if !lost.is_empty() {
        let recovered = survivor.image.recovered(survivor.member.raft_id, &lost).map_err(failure)?;
        let recovered = recovered.with_history_id(rt.random_u64());
        check_silent(&rt, &survivor, &identity, &lost).await?;
        survivor.write(&disk, &dir, &identity, &recovered).await.map_err(failure)?;
    }
    let image = &survivor.image;
    let nodes = |members: Vec<&Member>| members.iter().map(|member| member.node_id.0).collect();
    Ok(Report {
        cluster_id: identity.cluster_id,
        broker: args.node_id,
        last_term: survivor.last_term,
        last_index: image.version(),
        voters: nodes(image.voters().values().collect()),
        observers: nodes(image.learners().values().collect()),
        topics: image.topic_count(),
        level: image.level(),
        recovered_level: image.level().max(level::OLDEST),
        recovered: !lost.is_empty(),
    })
}

/// Fails if another broker answers with its data directory. One that is not lost may have newer metadata, and a controller.
async fn check_silent(
    rt: &Rt,
    survivor: &Survivor,
    me: &raft_log::Identity,
    lost: &BTreeSet<BrokerId>,
) -> Result<(), String> {
    let local = Local { cluster_id: None, node: me.node_id, directory_id: me.directory_id, holds_upgrade: false };
    let brokers = || survivor.image.brokers().values().filter(|broker| broker.id != me.node_id);
    let addresses = brokers().filter_map(|broker| Some((broker.id, broker.peer.clone()?)));
    let peers = Peers::new(rt.clone(), Net::Ring, local, addresses.collect());
    let answers = join_all(brokers().map(|broker| peers.directory_of(broker.id))).await;
    for (broker, answer) in brokers().zip(answers) {
        let why = match (answer, lost.contains(&broker.id)) {
            (Ok(found), true) if found == broker.directory_id => "is not lost: it answers, with its data directory",
            (Err(DialError::NeedsTls), true) => {
                "may not be lost: a broker with peer.tls=require answers at its address. Stop it first"
            }
            (Ok(_) | Err(DialError::NeedsTls), false) => {
                "still runs, and may have newer metadata: stop all survivors, and compare them without --lost"
            }
            _ => continue,
        };
        return Err(failure(format!("broker {} {why}", broker.id.0)));
    }
    Ok(())
}

fn failure(reason: impl fmt::Display) -> String {
    reason.to_string()
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { cluster_id, broker, last_term, last_index, voters, observers, topics, .. } = self;
        writeln!(f, "broker {broker} of cluster {cluster_id}")?;
        writeln!(f, "last term {last_term}, last index {last_index}")?;
        writeln!(f, "voters {voters:?}, observers {observers:?}, topics: {topics}")
    }
}
