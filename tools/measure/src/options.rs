//! The command line of `cargo xtask measure`.
//!
//! Invariants: if an option changes how a row is measured, the result is not stored. So the name of a stored row says
//!   exactly how its figures were measured.

use anyhow::{Result, ensure};
use clap::{Args, value_parser};

use crate::disk::Disk;
use crate::table::{Method, Row};
use crate::turns::Side;

#[derive(Args)]
#[command(
    after_help = "CHRONIK_TEST_SERVER and CHRONIK_TEST_BENCH name programs to use instead of builds of this tree."
)]
pub(crate) struct Options {
    /// Rows such as fast/bulk, or whole sections such as fast [default: all that the docs show, which takes hours].
    #[arg(value_name = "ROW")]
    pub rows: Vec<String>,
    /// Lists the rows, and measures nothing.
    #[arg(long, exclusive = true)]
    pub list: bool,
    /// Writes the docs from the stored results, and measures nothing.
    #[arg(long, exclusive = true)]
    pub write_docs: bool,
    /// Prints the results without storing them, and allows uncommitted changes.
    #[arg(long)]
    no_store: bool,
    /// Size in GiB of each file system that the run makes. Limited drives share it. An image on the disk stays in
    /// target/peers for the next run.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=1024))]
    pub gib: u64,
    #[command(flatten)]
    pub changes: RowChanges,
}

// The options that override the table's values for the chosen rows. A doc comment here would change `--help`.
#[derive(Args, Default, PartialEq)]
#[command(next_help_heading = "Changes of the rows, whose results are then printed and not stored")]
pub(crate) struct RowChanges {
    /// Measured rounds. Each side has one turn in each.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// Measured seconds of a turn that lasts for a time.
    #[arg(long, value_parser = value_parser!(u32).range(1..=86_400))]
    seconds: Option<u32>,
    /// Scales the size of backlogs and of long tests [default: 100].
    #[arg(long, value_parser = value_parser!(u32).range(1..=1000))]
    pub percent: Option<u32>,
    /// Longest warm-up of a side for each row [default: 300].
    #[arg(long, value_name = "SECONDS")]
    pub warm_up_max: Option<u32>,
    /// Sides beside Chronik. `chronik` alone leaves all others out.
    #[arg(long, value_name = "SIDE,..", value_delimiter = ',', value_enum)]
    sides: Vec<Side>,
    /// Brokers of each side. With three, each partition has three replicas, and two must be in sync.
    #[arg(long, value_parser = crate::clusters::nodes_parser())]
    nodes: Option<u16>,
    /// Shards of each broker of Chronik, except for the side chronik-15.
    #[arg(long, value_parser = value_parser!(u32).range(1..=1024))]
    shards: Option<u32>,
    /// The file system to make for all sides.
    #[arg(long, value_enum)]
    disk: Option<Disk>,
    /// The rate of each broker's drive in the section drive, in MiB/s.
    #[arg(long, value_name = "MIB/S", value_parser = value_parser!(u32).range(1..=10_000))]
    drive_rate: Option<u32>,
    /// Partitions of the flooded topic in the section drive [default: 48].
    #[arg(long, value_parser = value_parser!(i32).range(1..=10_000))]
    pub partitions: Option<i32>,
    /// Keeps the data in the build folder, which needs no root.
    #[arg(long, conflicts_with = "disk")]
    no_mount: bool,
    /// A setting of Chronik (may be repeated).
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub settings: Vec<String>,
    /// Further flags of chronik-bench for a named load, such as '--client librdkafka'.
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true, value_parser = crate::shapes::further_flags)]
    pub bench_flags: Option<String>,
}

impl Options {
    /// Whether this run saves its results in the repository.
    pub(crate) fn stores_results(&self) -> bool {
        !self.no_store && self.changes == RowChanges::default()
    }
}

impl RowChanges {
    /// Overrides the row's values with these options. Fails if the row would ignore an option for its brokers or its
    /// load.
    pub(crate) fn apply(&self, row: &mut Row) -> Result<()> {
        let Row { name, setup, method, .. } = row;
        let is_load = matches!(method, Method::Load(_));
        ensure!(is_load || self.bench_flags.is_none(), "{name} is no named load, so it takes no --bench-flags");
        let general = Self { rounds: self.rounds, seconds: self.seconds, percent: self.percent, ..Self::default() };
        let applies = !setup.sides.is_empty() || *self == general;
        ensure!(applies, "{name} starts its own brokers, so their options do not apply to it");
        for side in &self.sides {
            ensure!(is_load || setup.sides.contains(side), "{name} has no side {}", side.name());
        }
        if !self.sides.is_empty() {
            setup.sides = self.sides.iter().copied().chain([Side::Chronik]).collect();
        }
        if setup.drive_mib_per_s.is_some() {
            ensure!(
                self.disk.is_none() && !self.no_mount,
                "{name} has its own drives, so it takes no --disk or --no-mount"
            );
            setup.drive_mib_per_s = self.drive_rate.or(setup.drive_mib_per_s);
        } else {
            let has_none = self.drive_rate.is_none() && self.partitions.is_none();
            ensure!(has_none, "{name} has no limited drives, so it takes no --drive-rate or --partitions");
        }
        setup.nodes = self.nodes.unwrap_or(setup.nodes);
        setup.shards = self.shards.unwrap_or(setup.shards);
        setup.disk = self.disk.or(setup.disk).filter(|_| !self.no_mount);
        ensure!(setup.nodes == 1 || setup.protocol.is_none_or(|it| it == "SSL"), "{name} runs only on one broker");
        row.rounds = self.rounds.unwrap_or(row.rounds);
        row.seconds = self.seconds.unwrap_or(row.seconds);
        Ok(())
    }
}
