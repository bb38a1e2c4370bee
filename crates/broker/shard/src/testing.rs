//! Starts a single shard on a simulated disk, for the tests of the shard and of the APIs.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use config::process::Machine;
use config::{Config, Given, Origin, Sources};
use mesh::Mesh;
use mesh::message::{DirectoryStart, ShardStart};
use metadata::image::Image;
use metrics::Metrics;
use model::ShardId;
use net::stream::Net;
use runtime::Rt;
use runtime::sim::SimRuntime;
use storage::data_dir::DataDir;
use storage::data_dir::identity::Identity;
use storage::disk::{Disk, SimDisk};
use storage::drive::Drive;
use storage::{checkpoints, epoch_journal};
use uuid::Uuid;

use crate::{Host, Shard};

const DIR: &str = "/data";

pub fn config() -> Config {
    let flag = |name: &str, text: &str| Given { name: name.into(), text: text.into(), origin: Origin::Default };
    let flags = vec![flag("data-dir", DIR), flag("pin", "false"), flag("shards", "1")];
    let machine = Machine::with_processors(1);
    Config::load(&Sources { flags, ..Sources::default() }, &machine).unwrap_or_else(|errors| panic!("{errors}"))
}

/// The executor of a broker's only shard.
pub fn host(rt: Rt, mesh: Mesh) -> Host {
    Host {
        disk_status: Default::default(),
        cluster_clock: Default::default(),
        copy_links: Arc::default(),
        id: ShardId(0),
        shards: 1,
        rt,
        mesh,
        config: Arc::new(config()),
        metrics: Metrics::new(1).shard(0).clone(),
        store: None,
    }
}

/// Starts the only shard of broker 1 on an empty disk.
pub async fn start_shard(host: Host, disk: Disk, net: Net, image: Arc<Image>) -> Rc<Shard> {
    let dir = Path::new(DIR);
    let identity = Identity { cluster_id: Some("cluster".into()), node_id: 1, directory_id: Uuid::from_u64_pair(2, 1) };
    DataDir::open(&disk, dir, &identity).await.expect("it opens");
    let loaded = checkpoints::load(&disk, dir).await.expect("the disk works");
    let replayed = epoch_journal::replay(&disk, dir).await.expect("the disk works");
    let start = DirectoryStart {
        path: dir.to_owned(),
        identity,
        facts: disk.fs_facts(dir).await.expect("the disk works"),
        drive: Drive::new(1),
        found: Default::default(),
        checkpoints: (loaded.generation, loaded.checkpoints.into_iter().collect()),
        epochs: (replayed.generation, replayed.changes.into_iter().collect()),
    };
    Shard::start(host, disk, cluster::peer::Dialer::plain(net), ShardStart { dirs: vec![start], image }).await
}

/// Spawns a future on an executor, and runs the simulation until the future completes.
pub fn run<T: 'static>(runtime: &SimRuntime, rt: &Rt, disk: &SimDisk, future: impl Future<Output = T> + 'static) -> T {
    let result = Rc::new(RefCell::new(None));
    let place = result.clone();
    rt.spawn(async move {
        let value = future.await;
        place.borrow_mut().replace(value);
    });
    loop {
        runtime.run_ready();
        if let Some(value) = result.borrow_mut().take() {
            return value;
        }
        let due = [runtime.next_due(), disk.next_due()].into_iter().flatten().min();
        let due_ns = due.expect("the future waits for something that never comes");
        disk.run_due(due_ns);
        runtime.run_due(due_ns);
    }
}
