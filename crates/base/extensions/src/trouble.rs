//! The one list of what can be wrong with a cluster. The status page, `chronik health` and the metric
//! `chronik_troubles` all show it.
//!
//! *Invariants*: the name of a kind never changes, because alert rules and scripts match it. A [`Trouble`] carries all
//! that its reader needs, so a build can show the kinds of a later one.
//! *Not here*: finding troubles. `admin::report::troubles` finds those of one broker, and `admin::page::troubles` those
//! that the metadata shows.

use serde::{Deserialize, Serialize};

/// The worst comes first. Earlier builds read these names, and know no others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Clients get errors, or records are lost.
    Critical,
    Warning,
    /// Expected during planned work.
    Notice,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Critical => "critical",
            Severity::Warning => "warning",
            Severity::Notice => "notice",
        }
    }
}

/// `health` fails: clients are refused, or the cluster survives less than it was set up to.
const FAILS: bool = true;
/// `health` only mentions it. Scripts wait for `health`, so it must not fail for what comes and goes with the load,
/// for what clients do, or for what is only a risk.
const ADVISES: bool = false;

macro_rules! kinds {
    ($($kind:ident = $name:literal, $severity:ident, $fails:ident;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Kind {
            $($kind,)*
        }

        /// The name and severity of each kind, and whether `health` fails.
        pub const KINDS: &[(&str, Severity, bool)] = &[$(($name, Severity::$severity, $fails),)*];
    };
}

// A new kind needs a row here and one in docs/operate/monitoring.md. The alert `ChronikTrouble` then fires for it.
kinds! {
    NoController = "no-controller", Critical, FAILS;
    BrokerDown = "broker-down", Warning, FAILS;
    BrokerSilent = "broker-silent", Warning, FAILS;
    BrokerCatchingUp = "broker-catching-up", Notice, ADVISES;
    MixedBuilds = "mixed-builds", Notice, ADVISES;
    SettingsDiffer = "settings-differ", Warning, ADVISES;
    MetadataDiffers = "metadata-differs", Critical, FAILS;
    CloneRefused = "clone-refused", Warning, ADVISES;

    VotersMissing = "voters-missing", Warning, FAILS;
    VotersDisplaced = "voters-displaced", Warning, ADVISES;
    VotersFew = "voters-few", Warning, FAILS;
    VotersEven = "voters-even", Notice, ADVISES;
    VotersInStandby = "voters-in-standby", Warning, ADVISES;
    PeersOutdated = "peers-outdated", Warning, ADVISES;

    NoLeader = "no-leader", Critical, FAILS;
    UnderMinIsr = "under-min-isr", Critical, FAILS;
    UnderReplicated = "under-replicated", Warning, FAILS;
    DeletedOffline = "deleted-offline", Warning, ADVISES;
    ReplicasStuck = "replicas-stuck", Warning, ADVISES;
    ThrottleIdle = "throttle-idle", Notice, ADVISES;
    SiteBehind = "site-behind", Warning, ADVISES;

    LostOffsets = "lost-offsets", Critical, FAILS;
    LogsDamaged = "logs-damaged", Warning, FAILS;
    LogsFailed = "logs-failed", Warning, FAILS;
    SetAside = "set-aside", Warning, ADVISES;

    DiskFailed = "disk-failed", Critical, FAILS;
    DiskUnusable = "disk-unusable", Critical, FAILS;
    DiskRefusing = "disk-refusing", Critical, FAILS;
    DiskFilling = "disk-filling", Warning, ADVISES;
    DiskSlow = "disk-slow", Warning, ADVISES;

    StoreUnreadable = "store-unreadable", Warning, FAILS;
    StoreDiffers = "store-differs", Warning, FAILS;
    StoreFailing = "store-failing", Warning, ADVISES;
    StoreBehind = "store-behind", Warning, ADVISES;
    StoreInherited = "store-inherited", Notice, ADVISES;

    ConnectionsRefused = "connections-refused", Critical, FAILS;
    ShardSaturated = "shard-saturated", Warning, ADVISES;
    MemoryBudget = "memory-budget", Warning, ADVISES;
    TransactionOpen = "transaction-open", Warning, ADVISES;
    GroupStuck = "group-stuck", Warning, ADVISES;

    CopyRunning = "copy-running", Notice, ADVISES;
    CopyStalled = "copy-stalled", Warning, ADVISES;

    CertificateExpired = "certificate-expired", Critical, FAILS;
    CertificateExpiring = "certificate-expiring", Warning, ADVISES;
    ReloadFailed = "reload-failed", Warning, ADVISES;
    NoTokenKeys = "no-token-keys", Critical, FAILS;
    AclsVoid = "acls-void", Warning, ADVISES;
}

impl Kind {
    pub fn trouble(self, what: String, remedy: &str) -> Trouble {
        let (name, severity, fails) = KINDS[self as usize];
        Trouble { kind: name.to_owned(), severity, fails, what, remedy: remedy.to_owned() }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trouble {
    /// Empty if a build without kinds has found it.
    #[serde(default)]
    pub kind: String,
    pub severity: Severity,
    #[serde(default)]
    fails: bool,
    pub what: String,
    /// What to do. Text between backticks is a command or a setting.
    pub remedy: String,
}

impl Trouble {
    pub fn fails_health(&self) -> bool {
        self.fails || self.severity == Severity::Critical
    }

    /// The order of every list: the worst first.
    pub fn rank(&self) -> impl Ord + use<> {
        (!self.fails_health(), self.severity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_kind() {
        let manual = include_str!("../../../../docs/operate/monitoring.md");
        for (name, severity, fails) in KINDS {
            let row = format!("| `{name}` | {} | {} |", severity.name(), if *fails { "fails" } else { "passes" });
            assert!(manual.contains(&row), "docs/operate/monitoring.md lacks a row that begins with {row}");
            assert!(*fails || *severity != Severity::Critical, "{name} is critical, so `health` fails");
        }
    }

    #[test]
    fn the_general_alert_leaves_out_only_kinds_that_exist() {
        let (_, rest) =
            include_str!("../../../../monitoring/alerts.yml").rsplit_once("chronik_troubles").expect("the rule");
        let (selector, _) = rest.split_once('}').expect("its end");
        let left_out = Vec::from_iter(selector.split('"').skip(1).step_by(2).flat_map(|names| names.split('|')));
        assert!(!left_out.is_empty());
        for name in left_out {
            assert!(KINDS.iter().any(|kind| kind.0 == name), "{name} is no kind");
        }
    }

    #[test]
    fn a_trouble_of_a_build_without_kinds_fails_health_if_it_is_critical() {
        let fails = |severity: &str| {
            let json = format!(r#"{{"severity": "{severity}", "what": "", "remedy": ""}}"#);
            serde_json::from_str::<Trouble>(&json).expect("it is read").fails_health()
        };
        assert_eq!(["Critical", "Warning", "Notice"].map(fails), [true, false, false]);
    }
}
