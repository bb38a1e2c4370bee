//! Runs black-box tests for longer than the gate does.
//!
//! Owns: the commands, and the table of the tests and environment variables behind each.
//! Not here: the tests themselves (tests/black_box), and those that only print figures (tools/measure).

use std::ffi::OsString;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use project::build::{self, SERVER};
use project::command::watched;
use project::install::{self, conda, seaweedfs};

use crate::runner::Tally;
use crate::runner::programs::Program;

#[derive(Subcommand)]
pub(crate) enum LongTest {
    /// Kills a loaded broker with SIGKILL again and again, and checks that every acknowledged record is there.
    Crash {
        /// Number of times that the broker is killed.
        #[arg(long, default_value_t = 100)]
        rounds: u32,
    },
    /// Kills, freezes and restarts the brokers of a loaded cluster, and compares all replicas.
    Campaign {
        /// Number of rounds, with fourteen faults each.
        #[arg(long, default_value_t = 10)]
        rounds: u32,
    },
    /// Kills share consumers and brokers, and moves partitions: every record is delivered, and none after its confirmation.
    ShareGroups {
        /// Number of faults.
        #[arg(long, default_value_t = 1_000)]
        rounds: u32,
    },
    /// Cuts the network between loaded brokers, loses packets, and makes disks fail: measures how long clients wait.
    Outages {
        /// Number of rounds, with 4 outages of 20 s each.
        #[arg(long, default_value_t = 20)]
        rounds: u32,
    },
    /// Lets members of consumer groups come and go, and kills coordinators: every record is processed, and no committed
    /// offset is lost.
    Groups {
        /// Minutes during which members come and go.
        #[arg(long, default_value_t = 10)]
        minutes: u32,
        /// Number of times that a group's coordinator is killed, in a separate test.
        #[arg(long, default_value_t = 50)]
        kills: u32,
    },
    /// Updates compacted topics while brokers are killed, records deleted and configs changed: every replica must have
    /// the newest value of every key.
    Keys {
        /// Minutes of faults.
        #[arg(long, default_value_t = 20)]
        minutes: u32,
    },
    /// Puts a broker among thousands of clients, some of which misbehave, and gives one 100,000 partitions.
    Crowd {
        /// Minutes among misbehaving clients.
        #[arg(long, default_value_t = 30)]
        minutes: u32,
    },
    /// Reassigns all partitions of a loaded cluster again and again, and kills a broker each time: nothing is lost.
    Reassignments {
        /// Number of times that all partitions are reassigned.
        #[arg(long, default_value_t = 15)]
        rounds: u32,
    },
    /// Wipes the disks of a loaded cluster one after another, and lets a broker join through a real S3 server.
    Members {
        /// Number of disks that are wiped, one after another.
        #[arg(long, default_value_t = 6)]
        disks: u32,
    },
    /// Lets one of the two disks of a loaded broker fail, and replaces it, again and again.
    Disks {
        /// Number of disks that fail.
        #[arg(long, default_value_t = 6)]
        rounds: u32,
    },
    /// Runs a cluster on two sites that are 100 ms apart, through a cut link, a planned switch of sites and a failover.
    Sites {
        /// Seconds for which the link between the sites is cut.
        #[arg(long, default_value_t = 60)]
        cut: u32,
    },
    /// Lets four client libraries read from followers while brokers are killed and partitions are reassigned.
    FollowerReads,
    /// Loads tiered topics while brokers are killed and wiped, and the store freezes: nothing is lost or left over.
    Tiering(Tiering),
    /// Damages segments of a loaded cluster: each must be repaired, and no client may notice.
    Damage {
        /// Number of segments that are damaged.
        #[arg(long, default_value_t = 10)]
        segments: u32,
    },
}

#[derive(Args)]
pub(crate) struct Tiering {
    /// The kind of store. A server is taken from PATH, or installed with micromamba.
    #[arg(long, default_value = "seaweedfs", value_parser = ["seaweedfs", "minio", "directory"])]
    store: String,
    /// Seconds of faults. Each kind of fault happens at least once.
    #[arg(long, default_value_t = 1200)]
    seconds: u32,
}

impl LongTest {
    pub(crate) fn run(self) -> Result<()> {
        let tests = match self {
            Self::Crash { rounds } => Tests::of(&["crash::"]).set("CHRONIK_CRASH_ROUNDS", rounds),
            Self::Campaign { rounds } => Tests::of(&["campaign::", "cuts::"]).set("CHRONIK_CAMPAIGN_ROUNDS", rounds),
            Self::ShareGroups { rounds } => {
                Tests::of(&["share_campaign::"]).set("CHRONIK_CRASH_ROUNDS", rounds).with_clients()
            }
            Self::Outages { rounds } => {
                Tests::of(&["outages::"]).set("CHRONIK_OUTAGE_ROUNDS", rounds).with_clients().serial()
            }
            Self::Groups { minutes, kills } => {
                Tests::of(&["groups::"]).set("CHRONIK_GROUP_MINUTES", minutes).set("CHRONIK_GROUP_ROUNDS", kills)
            }
            Self::Keys { minutes } => {
                Tests::of(&["every_key_after_minutes_of_faults"]).set("CHRONIK_KEYS_MINUTES", minutes)
            }
            Self::Crowd { minutes } => Tests::of(&["memory::crowd::"]).set("CHRONIK_CROWD_MINUTES", minutes).serial(),
            Self::Reassignments { rounds } => Tests::of(&["keys::moves::"]).set("CHRONIK_REASSIGNMENT_ROUNDS", rounds),
            Self::Members { disks } => Tests::of(&["keys::wiped::", "cluster::members::"])
                .set("CHRONIK_WIPED_DISKS", disks)
                .env("PATH", seaweedfs::path_with_weed()?),
            Self::Disks { rounds } => Tests::of(&["one_of_two_disks_fails"]).set("CHRONIK_DISK_ROUNDS", rounds),
            Self::Sites { cut } => {
                Tests::of(&["cluster::sites::"]).set("CHRONIK_CUT_SECONDS", cut).with_clients().serial()
            }
            Self::FollowerReads => Tests::of(&["cluster::follower_reads::"]).with_clients().serial(),
            Self::Tiering(tiering) => tiering.tests()?,
            Self::Damage { segments } => Tests::of(&["keys::damaged::"]).set("CHRONIK_DAMAGED_SEGMENTS", segments),
        };
        tests.run()
    }
}

impl Tiering {
    /// Installs the clients and the store.
    fn tests(self) -> Result<Tests> {
        let tests = Tests::of(&["tiering::campaign::"]).set("CHRONIK_TIERING_SECONDS", self.seconds);
        install::all()?;
        let tests = match &*self.store {
            "seaweedfs" => tests.env("PATH", seaweedfs::path_with_weed()?),
            "minio" => tests.env("PATH", conda::path_with("minio", "minio-server")?),
            _ => tests,
        };
        Ok(tests.env("CHRONIK_TIERING_STORE", self.store))
    }
}

/// Black-box tests against optimised programs.
#[derive(Default)]
pub(crate) struct Tests {
    /// Each filter gets a run of its own, and must match a test.
    filters: &'static [&'static str],
    variables: Vec<(&'static str, OsString)>,
    needs_clients: bool,
    is_serial: bool,
}

impl Tests {
    pub(crate) fn of(filters: &'static [&'static str]) -> Self {
        Self { filters, ..Self::default() }
    }

    pub(crate) fn env(mut self, variable: &'static str, value: impl Into<OsString>) -> Self {
        self.variables.push((variable, value.into()));
        self
    }

    pub(crate) fn set(self, variable: &'static str, number: u32) -> Self {
        self.env(variable, number.to_string())
    }

    pub(crate) fn with_clients(self) -> Self {
        Self { needs_clients: true, ..self }
    }

    /// For tests that measure times or fill the machine.
    fn serial(self) -> Self {
        Self { is_serial: true, ..self }
    }

    pub(crate) fn run(self) -> Result<()> {
        if self.needs_clients {
            install::all()?;
        }
        let program = Program::black_box()?;
        build::binaries(&[SERVER])?;
        for filter in self.filters {
            let mut tests = program.command();
            tests
                .args([filter, "--include-ignored", "--nocapture", "--skip=::figures::"])
                .args(self.is_serial.then_some("--test-threads=1"));
            tests.env(SERVER.variable, SERVER.path()).envs(self.variables.clone());
            let (succeeded, lines) = watched(&mut tests)?;
            ensure!(succeeded, "a test failed");
            ensure!(Tally::read(&lines)?.passed > 0, "no test ran");
        }
        Ok(())
    }
}
