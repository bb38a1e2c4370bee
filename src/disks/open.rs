//! Opens the data directories besides the one with the metadata.
//!
//! *Invariants*: a directory that cannot be used has failed, and the broker starts without it. One that the operator has
//! mistaken, such as another broker's, keeps the broker from starting.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use cluster::node::Node;
use cluster::quorum::Control;
use futures_util::future::join_all;
use runtime::shortage;
use storage::data_dir::identity::{Identity, Mismatch};
use storage::data_dir::places::Places;
use storage::data_dir::{DataDir, DataDirError, identity_of};
use storage::disk::{DiskError, DiskErrorReason};
use uuid::Uuid;

use super::{Directories, Directory};
use crate::server::{Setup, World};

/// Keeps a standalone broker whose metadata is gone from creating a new cluster beside the replicas of the old one.
pub(crate) async fn check_metadata_is_not_lost(world: &World, setup: &Setup) -> Result<(), String> {
    let process = &setup.config.process;
    for path in process.data_dirs().skip(1).filter(|_| process.cluster.is_none()) {
        if let Ok(Some(Identity { cluster_id: Some(cluster_id), .. })) = identity_of(&world.disk.at(path), path).await
            && identity_of(&world.disk, &process.data_dir).await == Ok(None)
        {
            return Err(format!(
                "{} belongs to cluster {cluster_id}, but {} lacks its metadata: mount or restore that directory",
                path.display(),
                process.data_dir.display()
            ));
        }
    }
    Ok(())
}

impl Directories {
    /// `first` holds the metadata, and has joined its cluster.
    pub(crate) async fn open(
        world: &World,
        setup: &Setup,
        first: DataDir,
        node: Rc<Node>,
        control: &Rc<Control>,
    ) -> Result<Rc<Self>, String> {
        let stored = Places::load(first.disk(), first.path()).await.map_err(|error| error.to_string())?;
        let paths: Vec<_> = setup.config.process.data_dirs().skip(1).collect();
        let keeps_places = stored.is_some() || !paths.is_empty();
        let mut places = stored.unwrap_or_default();
        let opened = join_all(paths.iter().map(|path| open_further(world, &first, path, &places))).await;
        let mut all = vec![Directory::new(first.path().to_owned(), Some(first))];
        for (path, opened) in paths.into_iter().zip(opened) {
            let dir = Directory::new(path.clone(), opened.as_ref().ok().cloned());
            match opened {
                Ok(_) => tracing::info!("further data directory {}", path.display()),
                Err(error) if is_mistake(&error) => return Err(error.to_string()),
                Err(error) => dir.fail(&error.to_string()),
            }
            if let Some(twin) = all.iter().find(|other| other.id().is_some() && other.id() == dir.id()) {
                let (path, twin) = (path.display(), twin.path.display());
                return Err(format!("{path} and {twin} have the same directory.id: one is a copy of the other"));
            }
            all.push(dir);
        }
        places.paths.extend(all.iter().filter_map(|dir| Some((dir.id()?, dir.path.clone()))));
        setup.metrics.directories.get_or_init(|| all.iter().map(|dir| dir.metrics.clone()).collect());
        let (world, setup, places) = (world.clone(), setup.clone(), RefCell::new(Arc::new(places)));
        let (placing, move_requests, asides, looked) = Default::default();
        Ok(Rc::new(Directories {
            world,
            setup,
            node,
            control: Rc::downgrade(control),
            all,
            keeps_places,
            places,
            placing,
            move_requests,
            asides,
            looked,
        }))
    }
}

async fn open_further(world: &World, first: &DataDir, path: &Path, places: &Places) -> Result<DataDir, DataDirError> {
    let disk = world.disk.at(path);
    // Its disk is probably not mounted, and a new directory would be on the wrong one.
    if places.paths.values().any(|known| known == path) && !disk.exists(path).await? {
        let reason = DiskErrorReason::Io("it is missing. Mount its disk; on a new disk, create the directory".into());
        return Err(DiskError { operation: "open", path: path.to_owned(), reason }.into());
    }
    let device = world.disk.device(path).await?;
    if device != world.disk.device(first.path()).await? {
        world.disk.isolate(device);
    }
    let directory_id = Uuid::from_u64_pair(world.rt.random_u64(), world.rt.random_u64());
    let wanted = Identity { directory_id, ..first.identity().clone() };
    let open = async || DataDir::open(&disk, path, &wanted).await;
    let opened = shortage::wait_out(&world.rt, "waiting to start", DataDirError::is_shortage, open).await?;
    opened.make_room().await;
    Ok(opened)
}

fn is_mistake(error: &DataDirError) -> bool {
    match error {
        DataDirError::Relative(_) | DataDirError::Nested { .. } => true,
        DataDirError::Mismatch { mismatch, .. } => !matches!(mismatch, Mismatch::Damaged(_)),
        DataDirError::Disk(_) | DataDirError::Unnamed(_) | DataDirError::TopicName(_) | DataDirError::Occupied(_) => {
            false
        }
    }
}
