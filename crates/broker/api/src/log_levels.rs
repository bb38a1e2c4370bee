//! The levels of this process's log: those of `--log-level`, and the changes that operators have made since.
//!
//! *Which core*: any. The state is global because tracing's subscriber is.
//! *Invariants*: the set of loggers is fixed at the start. Tracing caches the verdict for each place that logs, so the
//! lock is taken only at a place's first use and after a change.
//! *Not here*: the audit log, which has its own file and no levels.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{ParseError, Targets};

/// The loggers that exist even if `--log-level` does not name them.
const LOGGERS: [&str; 18] = [
    "chronik",
    "chronik::admin",
    "chronik::api",
    "chronik::broker",
    "chronik::connection",
    "chronik::metadata",
    "chronik::metrics",
    "chronik::peer",
    "chronik::rt",
    "chronik::security",
    "chronik::server",
    "chronik::shard",
    "chronik::shard::coordinator",
    "chronik::shard::follow",
    "chronik::shard::housekeeping",
    "chronik::shard::lead",
    "chronik::shortage",
    "storage",
];

static LEVELS: LazyLock<Mutex<Levels>> = LazyLock::new(|| Mutex::new(Levels::new(&Targets::new())));

/// The loggers, by the beginning of the targets that they cover. That of `root` is empty.
struct Levels(BTreeMap<String, Logger>);

struct Logger {
    name: &'static str,
    at_start: Option<LevelFilter>,
    changed: Option<LevelFilter>,
}

impl Levels {
    fn new(given: &Targets) -> Levels {
        let fixed = LOGGERS.into_iter().map(|prefix| (prefix, None)).chain([("", given.default_level())]);
        let all = fixed.chain(given.iter().map(|(prefix, level)| (prefix, Some(level))));
        let loggers = all.map(|(prefix, at_start)| {
            let name: &str = if prefix.is_empty() { "root" } else { name_of(prefix).leak() };
            (prefix.to_owned(), Logger { name, at_start, changed: None })
        });
        Levels(loggers.collect())
    }

    /// The most specific logger that has a level decides.
    fn of(&self, target: &str) -> LevelFilter {
        let mut covering = self.0.iter().rev().filter(|(prefix, _)| target.starts_with(*prefix));
        let level = covering.find_map(|(_, logger)| logger.changed.or(logger.at_start)).unwrap_or(LevelFilter::OFF);
        // This library logs each retry as information, which would flood the log while a store is down.
        if level == LevelFilter::INFO && target.starts_with("object_store") { LevelFilter::WARN } else { level }
    }

    /// Returns the logger's new level, if anything has changed.
    fn change(&mut self, name: &str, level: Option<LevelFilter>) -> Option<LevelFilter> {
        let (prefix, logger) = self.0.iter_mut().find(|(_, logger)| logger.name == name)?;
        let prefix = prefix.clone();
        (std::mem::replace(&mut logger.changed, level) != level).then(|| self.of(&prefix))
    }
}

fn levels() -> MutexGuard<'static, Levels> {
    LEVELS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A logger's name has dots where its target has `::`, because Kafka's tool refuses colons.
pub(crate) fn name_of(target: &str) -> String {
    target.replace("::", ".")
}

/// Takes the `directives` of `--log-level`, such as `info,chronik::shard=debug`, before anything is logged.
pub fn start(directives: &str) -> Result<(), ParseError> {
    *levels() = Levels::new(&directives.parse()?);
    Ok(())
}

/// Changes are logged at every level, so that a silent log explains itself.
pub fn is_enabled(target: &str, level: Level) -> bool {
    target == "chronik::log_levels" || level <= levels().of(target)
}

/// The level in force for each logger, by name.
pub(crate) fn all() -> BTreeMap<&'static str, LevelFilter> {
    let levels = levels();
    levels.0.iter().map(|(prefix, logger)| (logger.name, levels.of(prefix))).collect()
}

/// Sets the levels of loggers. `None` undoes an earlier change.
pub(crate) fn change(changes: BTreeMap<String, Option<LevelFilter>>, client: &impl Display) {
    // Two rebuilds at once could leave the older verdict in the cache.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _guard = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    for (name, level) in changes {
        let Some(level) = levels().change(&name, level) else { continue };
        tracing::info!("{client} has set the log level of {name} to {level}");
    }
    tracing::callsite::rebuild_interest_cache();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_logger_decides_and_a_change_can_be_undone() {
        let mut levels = Levels::new(&"warn,storage::log=debug".parse().unwrap());
        levels.change("root", Some(LevelFilter::ERROR));
        levels.change("storage", Some(LevelFilter::INFO));
        let found = ["chronik::api", "storage::journal", "storage::log::open"].map(|target| levels.of(target));
        assert_eq!(found, [LevelFilter::ERROR, LevelFilter::INFO, LevelFilter::DEBUG]);
        assert_eq!(levels.change("storage.log", Some(LevelFilter::OFF)), Some(LevelFilter::OFF));
        assert_eq!(levels.change("storage.log", None), Some(LevelFilter::DEBUG));
        assert_eq!(levels.change("root", None), Some(LevelFilter::WARN));
        assert_eq!(Levels::new(&"storage=info".parse().unwrap()).of("chronik"), LevelFilter::OFF);
    }
}
