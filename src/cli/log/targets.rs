//! The targets of log lines, which operators also name in `--log-level`.
//!
//! *Invariants*: a target stays the same when its module moves.

use std::borrow::Cow;
use std::fmt;
use std::os::unix::fs::MetadataExt;

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::FilterFn;
use tracing_subscriber::fmt::FmtContext;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::registry::LookupSpan;

/// Modules whose target is not their path. The first row that contains a module applies.
const TARGETS: &[(&str, &str)] = &[
    ("admin", "chronik::admin"),
    ("api::broker", "chronik::broker"),
    ("api::cluster", "chronik::api"),
    ("api::configs", "chronik::api"),
    ("api::connection", "chronik::connection"),
    ("api::groups", "chronik::api"),
    ("api::log_levels", "chronik::log_levels"),
    ("api::topics", "chronik::api"),
    ("api", "chronik::api"),
    ("chronik::disks::recover", "chronik::server::metadata_core::shards"),
    ("chronik::disks", "chronik::server::metadata_core::directories"),
    ("security", "chronik::security"),
    ("shard::assign::close", "chronik::shard::close"),
    ("shard::log_dir::recovery", "chronik::shard::checkpoint"),
    ("shard::log_dir", "chronik::shard"),
    ("shard::logs::maintenance", "chronik::shard::housekeeping"),
    ("shard::logs::open", "chronik::shard::assign::open"),
    ("shard::logs::stop", "chronik::shard::checkpoint"),
    ("shard::logs", "chronik::shard"),
    ("shard::reads", "chronik::shard"),
    ("shard::replicas", "chronik::shard"),
    ("shard", "chronik::shard"),
    ("cluster::quorum::member_stream", "chronik::metadata::quorum::voter_stream"),
    ("cluster::quorum::outage", "chronik::metadata::quorum::voter_stream"),
    ("cluster::node::machine::restore", "chronik::metadata::node::machine::standing"),
    ("cluster::peer", "chronik::peer"),
    ("cluster", "chronik::metadata"),
    ("metrics", "chronik::metrics"),
    ("runtime::shortage", "chronik::shortage"),
    ("runtime", "chronik::rt"),
];

fn target_of(module: &str) -> Cow<'_, str> {
    let moved = TARGETS.iter().find_map(|(path, target)| {
        let inner = module.strip_prefix(path).filter(|inner| inner.is_empty() || inner.starts_with("::"))?;
        Some(format!("{target}{inner}"))
    });
    moved.map_or(Cow::Borrowed(module), Cow::Owned)
}

/// The filter runs once for each place that logs, and again when a level changes.
pub(super) fn filter() -> FilterFn {
    FilterFn::new(|line| api::log_levels::is_enabled(&target_of(line.target()), *line.level()))
}

/// Formats a line as `TIME LEVEL TARGET: MESSAGE`.
pub(super) struct Line {
    /// Whether it begins with its priority, which systemd's journal takes off and uses for `journalctl -p`.
    has_priority: bool,
}

impl Line {
    pub(super) fn for_standard_error() -> Line {
        // The variable is inherited, also by programs whose output goes elsewhere.
        let own = std::fs::metadata("/proc/self/fd/2").map(|file| format!("{}:{}", file.dev(), file.ino()));
        Line { has_priority: own.is_ok_and(|own| std::env::var("JOURNAL_STREAM") == Ok(own)) }
    }
}

impl<S, F> FormatEvent<S, F> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    F: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, F>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        if self.has_priority {
            let levels = [(Level::ERROR, 3), (Level::WARN, 4), (Level::INFO, 6)];
            let priority = levels.iter().find(|(level, _)| level == event.metadata().level()).map_or(7, |it| it.1);
            write!(out, "<{priority}>")?;
        }
        SystemTime.format_time(&mut out)?;
        write!(out, " {:>5} {}: ", event.metadata().level(), target_of(event.metadata().target()))?;
        context.format_fields(out.by_ref(), event)?;
        writeln!(out)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn moved_modules_keep_their_targets() {
        assert_eq!(target_of("cluster::node::report"), "chronik::metadata::node::report");
        assert_eq!(target_of("cluster::peer::dial"), "chronik::peer::dial");
        assert_eq!(target_of("api::topics::create_topics"), "chronik::api::create_topics");
        assert_eq!(target_of("api::connection::reader"), "chronik::connection::reader");
        assert_eq!(target_of("shard::lead::isr"), "chronik::shard::lead::isr");
        assert_eq!(target_of("runtime"), "chronik::rt");
        assert_eq!(target_of("runtime_detection"), "runtime_detection");
        assert_eq!(target_of("storage::log::recover"), "storage::log::recover");
    }

    #[test]
    fn every_row_names_a_module() {
        for (module, _) in TARGETS {
            let (package, path) = module.split_once("::").unwrap_or((module, "lib"));
            let folder = match package {
                "chronik" => ".".to_owned(),
                "runtime" => format!("crates/base/{package}"),
                _ => format!("crates/broker/{package}"),
            };
            let file = format!("{}/{folder}/src/{}.rs", env!("CARGO_MANIFEST_DIR"), path.replace("::", "/"));
            assert!(Path::new(&file).exists(), "{module} has moved: update its row");
        }
    }
}
