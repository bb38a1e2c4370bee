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
    /// The condition is expected during planned work, or the operator has chosen it on purpose.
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
    ($($kind:ident = $name:literal, $severity:ident, $fails:ident, $meaning:literal, $remedy:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Kind {
            $(#[doc = $meaning] $kind,)*
        }

        /// The name and severity of each kind, and whether `health` fails.
        pub const KINDS: &[(&str, Severity, bool)] = &[$(($name, Severity::$severity, $fails),)*];

        const REMEDIES: &[&str] = &[$($remedy,)*];
        #[cfg(test)]
        const MEANINGS: &[&str] = &[$($meaning,)*];
    };
}

// Each kind has its meaning and its usual remedy, from which `tests` writes the manual's table. The alert `ChronikTrouble`
// fires for a new kind.
kinds! {
    NoController = "no-controller", Critical, FAILS,
        "A broker reaches no majority of the voters.",
        "No leader can change, and writes with acks=-1 fail once an in-sync replica is down. \
         The broker shows the last metadata that it knew, so ask another broker too. Start \
         the voters, or mend the network. After a restore, its log says which brokers it waits for. If they are lost \
         for good, see docs/operate/recovery.md#a-lost-majority.";
    BrokerDown = "broker-down", Warning, FAILS,
        "A broker is down or cut off.",
        "If its own page answers, it is cut off: check the network and the firewall of its peer port. Otherwise see \
         `journalctl -u chronik` on its machine, and docs/operate/brokers.md#a-dead-broker.";
    BrokerSilent = "broker-silent", Warning, FAILS,
        "A broker is not fenced, but does not answer.",
        "It has just failed, or this broker cannot reach its peer port.";
    BrokerCatchingUp = "broker-catching-up", Notice, ADVISES,
        "A broker is not ready yet.",
        "Wait while `BEHIND` falls in `chronik broker list`. Otherwise look for a throttle, and read its log.";
    BrokerHeld = "broker-held", Notice, ADVISES,
        "A broker has failed lately, and must wait for its leaderships.",
        "Its log and `dmesg` on its machine may say why it failed. `chronik partition elect --all` gives it its \
         leaderships at once; see docs/operate/brokers.md#a-sick-broker.";
    BrokerDemoted = "broker-demoted", Notice, ADVISES,
        "An operator has taken a broker's leaderships away.",
        "It leads only where no other broker can, until you run `chronik broker promote` with its id.";
    NetworkSlow = "network-slow", Warning, ADVISES,
        "A link between brokers is slow, loses packets or has stalled.",
        "Check the cable, the switch port and the MTU of the broker that is named first, unless its disk is in trouble. \
         Writes with acks=-1 wait for it until it is mended or stopped; see docs/operate/brokers.md#a-sick-broker.";
    MixedBuilds = "mixed-builds", Notice, ADVISES,
        "The brokers run different builds.",
        "Finish the upgrade.";
    SettingsDiffer = "settings-differ", Warning, ADVISES,
        "Brokers differ in a setting that deletes records, or in having an authorizer.",
        "Give all brokers the same value, or set one for all with `chronik config set`.";
    MetadataDiffers = "metadata-differs", Critical, FAILS,
        "The metadata of two brokers has diverged.",
        "A broker was restored, or recovered by mistake. The log names it; stop the one that is wrong, and see \
         docs/operate/rare-cases.md#resetting-a-brokers-metadata.";
    CloneRefused = "clone-refused", Warning, ADVISES,
        "A clone of a broker started in the last ten minutes.",
        "The log has the address of the later process. Before you empty a directory, see \
         docs/operate/rare-cases.md#a-clone-of-a-broker.";
    ClockWrong = "clock-wrong", Warning, ADVISES,
        "A broker's clock differs from the others' by more than ten seconds.",
        "It deletes nothing early, but may misjudge certificates and tokens. Check `timedatectl` on its machine.";

    VotersMissing = "voters-missing", Warning, FAILS,
        "Only some of the voters vote.",
        "The others vote once they run and have caught up. Start them, or take lost ones out with `chronik broker \
         remove`. After `recover-metadata`, start the lost ones only with empty directories.";
    VotersDisplaced = "voters-displaced", Warning, ADVISES,
        "A site has lost a vote to another site.",
        "Add a broker to the site that lost the vote, or choose the voters with `chronik broker add-voter`.";
    VotersFew = "voters-few", Warning, FAILS,
        "Three or more brokers have fewer than three voters.",
        "Give three brokers a vote with `chronik broker add-voter`.";
    VotersEven = "voters-even", Notice, ADVISES,
        "The number of voters is even.",
        "Use `chronik broker add-voter` or `chronik broker remove-voter`.";
    VotersInStandby = "voters-in-standby", Warning, ADVISES,
        "A site that leads nothing has at least half of the voters.",
        "Without that site there is no controller. Give the leading site at least three brokers, and move the votes \
         with `chronik site switch`.";
    VotersCrowded = "voters-crowded", Warning, FAILS,
        "One rack or site has the majority of the voters, although others could share the votes.",
        "Its loss would stop all elections. The controller spreads the votes over the racks while all voters run, unless \
         you have chosen them. `chronik health` then prints the commands.";
    PeersOutdated = "peers-outdated", Warning, ADVISES,
        "A broker's `peers` names no other member.",
        "It could not join again with an empty disk. Correct its `peers`; the next start uses them.";

    NoLeader = "no-leader", Critical, FAILS,
        "Partitions have no leader.",
        "Clients can neither write nor read them. Start a broker that `chronik partition list` shows as in sync or \
         eligible. If a whole site is lost, use `chronik site fail-over`. If only those brokers are lost for good, \
         see docs/operate/recovery.md#unclean-elections.";
    UnderMinIsr = "under-min-isr", Critical, FAILS,
        "Partitions have too few in-sync replicas.",
        "They refuse writes with acks=-1 until enough brokers are back and have caught up. If those brokers run, check \
         the leader's network. If they are lost, a lower `min.insync.replicas` lets producers go on with fewer copies.";
    UnderReplicated = "under-replicated", Warning, FAILS,
        "A replica is not in sync.",
        "That alone stops no client. Do not stop another broker until it has caught up. If its broker runs, check the \
         disk, the network and the throttles.";
    SingleReplicas = "single-replicas", Warning, ADVISES,
        "Topics have one replica, although new ones get more.",
        "The loss of one disk loses their records. Add replicas with `chronik partition replicate`.";
    MinIsrHigh = "min-isr-high", Notice, ADVISES,
        "A `min.insync.replicas` above 2 leaves a topic no replica to spare.",
        "The topic refuses writes with acks=-1 whenever one of its brokers stops. Lower the value with `chronik topic \
         alter` or `chronik config set`, or add replicas.";
    ReplicasCrowded = "replicas-crowded", Warning, FAILS,
        "The loss of one rack or site would stop partitions, although others could hold their replicas.",
        "The balancer spreads them, unless it is off or paused. `chronik balance plan` shows its moves; see \
         docs/operate/brokers.md#failure-domains.";
    RackMissing = "rack-missing", Warning, ADVISES,
        "Some brokers have a rack, and others have none.",
        "Such a broker is in no site and may share a rack with any other, so it gets few replicas or none. Set its \
         `broker.rack`, and restart it.";
    SiteUnused = "site-unused", Notice, ADVISES,
        "No placement names a site that has joined.",
        "Its brokers get no replicas until you set a `replica.placement`; see docs/operate/sites.md#place-the-topics.";
    BalancerPaused = "balancer-paused", Notice, ADVISES,
        "A move by hand has paused the balancer.",
        "It still rebuilds lost replicas and relieves full disks. `chronik balance mode on` resumes it, and may undo \
         that move.";
    DeletedOffline = "deleted-offline", Warning, ADVISES,
        "A deleted topic's partition has no leader.",
        "Transactions that wrote to it cannot end. Start its broker, or run `chronik topic purge`.";
    ReplicasStuck = "replicas-stuck", Warning, ADVISES,
        "Replicas cannot leave a draining or lost broker.",
        "`chronik balance plan` says why. Add a broker, free space, or cancel the removal.";
    ThrottleIdle = "throttle-idle", Notice, ADVISES,
        "A throttle is set, but nothing is moving.",
        "The throttle will slow the next move, and the rebuild after a lost broker. `chronik partition throttle off` \
         removes it.";
    SiteBehind = "site-behind", Warning, ADVISES,
        "The other site lacks records that are 30 seconds old.",
        "A failover would lose those records. Check the link, and the brokers and disks there.";

    LostOffsets = "lost-offsets", Critical, FAILS,
        "No replica has some records intact.",
        "Consumers cannot read past them. `chronik partition list` says where they are; see \
         docs/operate/recovery.md#lost-offsets.";
    LogsDamaged = "logs-damaged", Warning, FAILS,
        "A broker has damaged logs.",
        "It repairs them from other replicas. If this lasts, `chronik partition list` says what it waits for.";
    LogsFailed = "logs-failed", Warning, FAILS,
        "Replicas are offline after an error.",
        "The broker's log says why. Remove the cause, then restart the broker. If that fails, see \
         docs/operate/recovery.md#replacing-one-replica.";
    SetAside = "set-aside", Warning, ADVISES,
        "A broker has set aside logs that may exist nowhere else.",
        "`chronik partition set-aside` lists them, brings them back, or discards them. Those named `divergent` go \
         after a week or more; see docs/operate/recovery.md#what-is-set-aside.";

    DiskFailed = "disk-failed", Critical, FAILS,
        "A data directory has failed.",
        "Its replicas are offline, and the broker's log says why. Mend the disk and restart the broker, or see \
         docs/operate/storage.md#replacing-a-disk.";
    DiskUnusable = "disk-unusable", Critical, FAILS,
        "A broker's disk stalls, is full or cannot be read.",
        "Other brokers take over its partitions where they can. See its log, and `dmesg` on its machine.";
    DiskRefusing = "disk-refusing", Critical, FAILS,
        "A disk is at its limit, and refuses producers.",
        "Raise the limit, or bring the usage 5 percentage points below it; see docs/operate/storage.md#a-full-disk.";
    DiskFilling = "disk-filling", Warning, ADVISES,
        "A disk is 90 % full, or deletes records at its limit.",
        "Delete and purge topics, shorten retention, move replicas, or add space; see \
         docs/operate/storage.md#a-full-disk.";
    NotDurable = "not-durable", Warning, ADVISES,
        "A file system may lose flushed records in a power cut.",
        "Acknowledged records are not safe there; see docs/reference/guarantees.md#file-systems.";
    DiskSlow = "disk-slow", Warning, ADVISES,
        "A disk takes over 100 ms for a flush.",
        "Producers with acks=-1 wait for it, and may be offering more than it can write. Otherwise throttle moves, and \
         look for other programs on that disk, or for a failing device.";

    StoreUnreadable = "store-unreadable", Warning, FAILS,
        "A download has failed in the last two minutes, and none has succeeded since.",
        "`chronik health` shows the store's error with its remedy.";
    StoreDiffers = "store-differs", Warning, FAILS,
        "A broker lacks the cluster's store, and uploads nothing.",
        "Give it the same `remote-storage` as the others.";
    StoreFailing = "store-failing", Warning, ADVISES,
        "Uploads or removals fail.",
        "`chronik health` shows the store's error with its remedy. Watch the disks meanwhile.";
    StoreBehind = "store-behind", Warning, ADVISES,
        "Records that wait for their upload take 4 GiB in a partition, or a tenth of the disks.",
        "If the backlog grows, check the speed of the store, `remote.log.manager.copy.max.bytes.per.second`, and open \
         transactions.";
    StoreInherited = "store-inherited", Notice, ADVISES,
        "Unused objects of an earlier cluster stay in the store.",
        "If that cluster is gone for good, and no other has restored the topic, set \
         `remote.log.delete.inherited=true` on the topic; see docs/operate/rare-cases.md#copies-of-a-cluster.";

    ConnectionsRefused = "connections-refused", Critical, FAILS,
        "A broker refuses connections.",
        "Its log names the limit: `max.connections`, `max.connections.per.ip`, open files, or memory. Raise it, unless \
         `ss -tn` shows a client that leaks connections, or you have blocked the address.";
    ShardSaturated = "shard-saturated", Warning, ADVISES,
        "A shard uses 90 % of its processor, including the polling of `spin-us`.",
        "Spread the load over more partitions, let producers batch more, or add brokers.";
    WithoutIoUring = "without-io-uring", Notice, ADVISES,
        "A broker runs in the slower mode without io_uring.",
        "Its records are as safe. `chronik health` shows the cause with its remedy; see \
         docs/operate/systems.md#without-io_uring.";
    MemoryBudget = "memory-budget", Warning, ADVISES,
        "A broker has little memory left for partitions, groups or transactional ids.",
        "It refuses new ones at the limit. Delete unused ones, or give the broker more memory.";
    TransactionOpen = "transaction-open", Warning, ADVISES,
        "A transaction has been open for 15 minutes.",
        "Consumers with read_committed wait for it. `chronik transaction list` finds it; see \
         docs/operate/topics.md#hung-transactions.";
    GroupStuck = "group-stuck", Warning, ADVISES,
        "A consumer makes no progress in a partition, although records wait.",
        "See the log of that consumer: it may hang, or fail at one record. `chronik group describe` shows its host \
         and the offset. If it only commits rarely or has long jobs, raise `stall.timeout.ms` with `chronik group config`.";

    CopyRunning = "copy-running", Notice, ADVISES,
        "Topics are being taken over from Kafka.",
        "A copy refuses producers until it is promoted. `chronik take-over status` shows its lag.";
    CopyStalled = "copy-stalled", Warning, ADVISES,
        "No copier has worked on a partition for a minute.",
        "Start `chronik take-over copy` again, before Kafka deletes the records. If it runs, its output and `chronik \
         take-over status` say why.";

    CertificateExpired = "certificate-expired", Critical, FAILS,
        "A certificate has expired, or does within a day.",
        "No new connection succeeds with an expired one. Replace its files: the broker loads them by itself.";
    CertificateExpiring = "certificate-expiring", Warning, ADVISES,
        "A certificate or its issuer expires within 14 days.",
        "Replace its files: the broker loads them by itself.";
    ReloadFailed = "reload-failed", Warning, ADVISES,
        "A broker cannot use changed certificates, keys or users.",
        "It goes on with the earlier ones, but would not start again. Its log names the file and the fault.";
    NoTokenKeys = "no-token-keys", Critical, FAILS,
        "A listener has no key for OAuth tokens.",
        "It refuses every token. The broker's log says why `sasl.oauthbearer.jwks.endpoint.url` gives no key.";
    AclsVoid = "acls-void", Warning, ADVISES,
        "Some ACLs match no client.",
        "`chronik acl list` names them. First add the ACLs that you want instead, and then delete these; see \
         docs/operate/security.md#addresses-and-subnets.";
}

impl Kind {
    pub fn remedy(self) -> &'static str {
        REMEDIES[self as usize]
    }

    /// A trouble with the kind's usual remedy.
    pub fn found(self, what: String) -> Trouble {
        self.trouble(what, self.remedy())
    }

    /// A trouble whose circumstances give a more exact remedy.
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
mod tests;
