//! The broker's data directories: which of them work, and which holds each replica.
//!
//! *Which core*: metadata.
//! *Invariants*: a replica's directory is durably recorded before a shard opens the replica there; one without a record
//! is in the directory with the metadata. A record changes only after the replica has left the ISR and the ELR. So an
//! empty log never takes the place of one that had records. A broker that has only ever had one directory records
//! nothing.
//! *Not here*: using a directory (`shard::log_dir`), what the controller makes of a lost replica
//! (`metadata::controller`).
//! *Why* the records are not in the cluster's metadata: no other broker needs them, and a broker that loses them has lost
//! its metadata too, so all its replicas count as lost.

mod aside;
mod free;
mod identify;
mod limit;
mod lost;
mod moves;
mod open;
mod place;
mod purge;
mod recover;
mod refill;
mod relieve;
mod report;
mod room;
mod settle;
mod sizes;
mod spread;
mod watch;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use cluster::node::Node;
use cluster::quorum::Control;
use futures_util::lock::Mutex;
use metadata::controller::balancer::DiskSpace;
use metrics::DirectoryMetrics;
use model::{Monotonic, PartitionId};
use runtime::local::Pulse;
use storage::data_dir::DataDir;
use storage::data_dir::places::Places;
use storage::disk::Device;
use uuid::Uuid;

use crate::server::{Setup, World};

pub(crate) use open::check_metadata_is_not_lost;
pub(crate) use recover::Recovered;

pub(crate) struct Directories {
    world: World,
    setup: Setup,
    node: Rc<Node>,
    /// Weak, because its answers to other brokers own this.
    control: Weak<Control>,
    /// The data directories. The first holds the metadata.
    all: Vec<Directory>,
    /// Whether replicas' directories are recorded: the broker has several directories, or once had.
    keeps_places: bool,
    places: RefCell<Arc<Places>>,
    /// Held while replicas are placed.
    placing: Mutex<place::Placed>,
    /// The directories that an operator has chosen: at most one for each partition.
    move_requests: RefCell<BTreeMap<PartitionId, moves::MoveRequest>>,
    asides: aside::Asides,
    /// Raised after each check of the directories.
    looked: Pulse,
}

struct Directory {
    path: PathBuf,
    /// `None`: it could not be opened.
    data_dir: Option<DataDir>,
    failure: OnceCell<String>,
    /// How full the disk was at the last check.
    usage: Cell<limit::Usage>,
    /// Whether less than a tenth was free at the last look. Such a disk keeps neither large hidden topics nor spare copies.
    is_nearly_full: Cell<bool>,
    /// The free space at the last look.
    free_bytes: Cell<u64>,
    /// The space that replicas may fill, at the last look.
    space: Cell<Option<DiskSpace>>,
    /// When a look last found that the disk had no room.
    filling_up_at: Cell<Option<Monotonic>>,
    /// The index of the first directory on the same file system.
    disk: Cell<usize>,
    /// The size of what is set aside, as of the last sweep.
    aside_bytes: Cell<u64>,
    /// The space on its file system for which no records are deleted, as of the last attempt to free some.
    exempt_bytes: Cell<u64>,
    /// Whether it began empty, and has yet to hold all its replicas.
    is_refilling: Cell<bool>,
    /// Its device, and the bytes that were written to that at the last look.
    written: Cell<Option<(Device, u64)>>,
    metrics: Arc<DirectoryMetrics>,
}

impl Directory {
    fn new(path: PathBuf, data_dir: Option<DataDir>) -> Directory {
        let metrics = Arc::new(DirectoryMetrics { path: path.display().to_string(), ..DirectoryMetrics::default() });
        let (failure, usage, is_nearly_full, free_bytes, aside_bytes, exempt_bytes, is_refilling, written) =
            Default::default();
        Directory {
            path,
            data_dir,
            failure,
            usage,
            is_nearly_full,
            free_bytes,
            space: Cell::default(),
            filling_up_at: Cell::default(),
            disk: Cell::default(),
            aside_bytes,
            exempt_bytes,
            is_refilling,
            written,
            metrics,
        }
    }

    fn id(&self) -> Option<Uuid> {
        Some(self.data_dir.as_ref()?.identity().directory_id)
    }

    /// The directory, unless it has failed.
    fn working(&self) -> Option<&DataDir> {
        self.data_dir.as_ref().filter(|_| self.failure.get().is_none())
    }

    fn fail(&self, reason: &str) {
        if self.failure.set(reason.to_owned()).is_ok() {
            self.metrics.failed.set(1);
            tracing::error!(
                "data directory {} has failed: {reason}. Its replicas are offline, and the broker goes on with the others. \
                 Repair or replace the disk, and restart the broker; see docs/operate/storage.md#replacing-a-disk",
                self.path.display()
            );
        }
    }
}

impl Directories {
    /// The directory with the metadata.
    fn first(&self) -> &DataDir {
        self.all[0].data_dir.as_ref().expect("the broker does not start without it")
    }

    /// The time in ms, unless other brokers find it too late.
    fn wall_ms(&self) -> i64 {
        let (now, clock) = (self.world.rt.now(), &self.setup.cluster_clock);
        clock.corrected_ms(now, self.world.rt.wall_ms()).min(clock.reached_ms(now))
    }

    fn get(&self, id: Uuid) -> Option<&Directory> {
        self.all.iter().find(|dir| dir.id() == Some(id))
    }

    fn works(&self, id: Uuid) -> bool {
        self.get(id).is_some_and(|dir| dir.working().is_some())
    }

    /// Takes a directory out of use. Ends the process if it holds the metadata.
    pub(crate) fn fail(&self, id: Uuid, reason: &str) {
        if id == self.first().identity().directory_id {
            self.world.rt.die(reason);
        }
        self.get(id).inspect(|dir| dir.fail(reason));
    }

    /// Whether the replica's directory has failed or is gone.
    pub(crate) fn is_missing(&self, id: PartitionId) -> bool {
        self.places.borrow().replicas.get(&id).is_some_and(|directory| !self.works(*directory))
    }
}
