//! Upgrades a loaded cluster from an earlier commit's build to the current one, one broker at a time: no record is
//! lost, and no client gets an error.
//!
//! Owns: the earlier build, and the order of the steps.
//! Invariants: the next broker is stopped only when the upgraded one is ready, which implies that its replicas are in
//!   sync. Operators upgrade in the same way. Every record is read back.
//! Not here: the load (chronik-bench).

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::chronik_bench::{self, Figures};
use crate::command::{cargo, command, run as run_command};
use crate::peer::{Home, Peer, metric};
use crate::workspace;

const PORT: u16 = 27_992;
const NODES: u16 = 3;
/// How long the load runs before the first broker is stopped.
const BEFORE: Duration = Duration::from_secs(3);
/// After the last upgrade, the brokers must raise the metadata level within this time.
const LEVEL_TIME_MAX: Duration = Duration::from_secs(30);

/// Arguments of `cargo xtask upgrade`.
#[derive(Args)]
pub(crate) struct Options {
    /// Commit that the cluster runs at first; it is built in target/released.
    #[arg(long, value_name = "COMMIT", required_unless_present = "from_server")]
    from: Option<String>,
    /// Use this built server instead of a commit.
    #[arg(long, value_name = "PATH")]
    from_server: Option<PathBuf>,
    /// Duration of the load.
    #[arg(long, default_value_t = 60)]
    seconds: u32,
}

/// Runs the whole upgrade.
pub(crate) fn run(options: &Options) -> Result<()> {
    let old = match (&options.from_server, &options.from) {
        (Some(server), _) => server.canonicalize().with_context(|| server.display().to_string())?,
        (None, Some(commit)) => build(commit)?,
        (None, None) => unreachable!("clap asks for one of them"),
    };
    let mut build = cargo(["build", "--quiet", "--release", "--bin", "chronik-bench"]);
    let new = env::var_os("CHRONIK_TEST_SERVER").map(PathBuf::from);
    if new.is_none() {
        build.args(["--bin", "chronik-server"]);
    }
    run_command(&mut build)?;
    let new = new.unwrap_or_else(|| workspace::release_binary("chronik-server"));
    let mut peer = Peer::chronik_of(
        &old,
        Home::fresh("chronik", None)?,
        PORT,
        NODES,
        &["default.replication.factor=3".to_owned()],
    )?;
    let (bootstrap, seconds) = (peer.bootstrap(), options.seconds);
    let under_way = thread::spawn(move || load(&bootstrap, "upgraded", seconds));
    thread::sleep(BEFORE);
    for index in 0..usize::from(NODES) {
        let node = &mut peer.nodes()[index];
        node.ask_to_stop();
        node.await_end();
        node.start_as(&new)?;
        peer.await_ready()?;
        ensure!(!under_way.is_finished(), "the load ended before the upgrade did: give it more --seconds");
        println!("broker {} runs today's build", index + 1);
        // A cluster with mixed builds must also accept new topics.
        load(&peer.bootstrap(), &format!("mixed-{index}"), 1)?;
    }
    await_level(&mut peer)?;
    let figures = under_way.join().ok().context("the load's thread panicked")??;
    println!("{} records, none lost, none refused", figures.number("messages")?);
    Ok(())
}

fn load(bootstrap: &str, topic: &str, seconds: u32) -> Result<Figures> {
    let duration = format!("{seconds}s");
    let topic = ["--topic", topic, "--partitions", "6", "--topic-config", "min.insync.replicas=2"];
    let flags = ["--idempotence", "--audit", "--warm-up", "0s", "--duration", &duration];
    chronik_bench::run(bootstrap, &[&topic[..], &flags[..]].concat())
}

/// Waits until all brokers have the same metadata level, and it is above 1.
fn await_level(peer: &mut Peer) -> Result<()> {
    let deadline = Instant::now() + LEVEL_TIME_MAX;
    loop {
        let levels: Vec<_> =
            peer.nodes().iter().map(|node| metric(node.port(), "chronik_metadata_level").unwrap_or(0.0)).collect();
        if levels.iter().all(|level| *level > 1.0 && *level == levels[0]) {
            println!("the metadata is at level {}", levels[0]);
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "the metadata's level was not raised: {levels:?}");
        thread::sleep(Duration::from_millis(100));
    }
}

/// Builds the server of an earlier commit, in a git worktree that is kept for the next run.
fn build(commit: &str) -> Result<PathBuf> {
    let tree = workspace::target().join("released").join(commit);
    if !tree.exists() {
        fs::create_dir_all(tree.parent().expect("it lies in the build folder"))?;
        let path = tree.display().to_string();
        run_command(&mut command("git", ["worktree", "add", "--quiet", "--detach", &path, commit]))?;
    }
    let target = tree.join("target");
    let mut build = cargo(["build", "--quiet", "--release", "--bin", "chronik-server"]);
    run_command(build.current_dir(&tree).env("CARGO_TARGET_DIR", &target))?;
    Ok(target.join("release").join("chronik-server"))
}
