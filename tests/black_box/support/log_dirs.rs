//! The data directories of a broker, as clients see and choose them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use harness::requests;

use super::broker::Broker;
use super::wire::Wire;

pub(crate) type Replica = (String, i32);

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LogDir {
    pub path: PathBuf,
    pub error_code: i16,
    /// Without future replicas.
    pub replicas: BTreeSet<Replica>,
    /// Those of `replicas` that have records.
    pub filled: BTreeSet<Replica>,
}

pub(crate) fn describe(wire: &mut Wire) -> Vec<LogDir> {
    let results = wire.ask(&requests::describe_log_dirs(), 4).results;
    let dirs = results.into_iter().map(|dir| {
        let with_bytes = |min: i64| {
            let all = dir.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
            let current = all.filter(|(_, it)| !it.is_future_key && it.partition_size >= min);
            current.map(|(topic, it)| (topic.to_string(), it.partition_index)).collect()
        };
        let (replicas, filled) = (with_bytes(0), with_bytes(1));
        LogDir { path: dir.log_dir.as_str().into(), error_code: dir.error_code, replicas, filled }
    });
    dirs.collect()
}

impl Broker {
    /// Sets `log.dirs` for the next launch.
    pub(crate) fn set_log_dirs(&mut self, paths: &[&Path]) {
        let paths: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
        self.options.settings.retain(|setting| !setting.starts_with("log.dirs="));
        self.options.settings.push(format!("log.dirs={}", paths.join(",")));
    }

    /// A further data directory in the broker's own folder.
    pub(crate) fn second_dir(&self) -> PathBuf {
        self.data_dir().with_file_name("second")
    }

    pub(crate) fn log_dir(&self, path: &Path) -> LogDir {
        describe(&mut self.connect()).into_iter().find(|dir| dir.path == path).expect("the broker has the directory")
    }

    /// The value of `chronik_log_dir_NAME`.
    pub(crate) fn log_dir_metric(&self, name: &str, path: &Path) -> f64 {
        self.scrape()[&format!("chronik_log_dir_{name}{{dir=\"{}\"}}", path.display())]
    }

    /// Asks to move a replica, and returns the error code.
    pub(crate) fn move_replica(&self, topic: &str, partition: i32, to: &Path) -> i16 {
        let request = requests::move_to_log_dir(&to.to_string_lossy(), topic, &[partition]);
        self.connect().ask(&request, 2).results[0].partitions[0].error_code
    }
}
