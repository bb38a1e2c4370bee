//! The troubles that a broker finds in itself. Those that the metadata shows are found by the page.

use extensions::trouble::{Kind, Trouble};
use metrics::instrument::Gauge;
use metrics::{Lists, Metrics, ShardMetrics, StoreMetrics};
use model::BrokerId;
use model::standing::{Failure, Standing};
use runtime::Rt;

use super::{Report, copies, tiers};
use crate::history::Sample;
use crate::load::saturation::SATURATED_TIME_FRACTION;
use crate::load::window::LoadWindow;
use crate::page::units::{self, count};

/// A disk or a memory budget is nearly full from this share on.
pub(crate) const FULL_SHARE: f64 = 0.9;
/// The disk is slow if flush cycles take longer than this, on average over the last few samples.
const SLOW_FLUSH_MS: f64 = 100.0;
const RECENT_SAMPLES: usize = 5;
/// An asynchronous site is far behind if it lacks records of this age.
const FAILOVER_LOSS_MS: i64 = 30_000;
/// A transaction is late from the default of `transaction.max.timeout.ms` on.
const TRANSACTION_AGE_SECONDS: i64 = 900;
/// A certificate is a warning from this time before it expires on, and critical from the second.
const EXPIRY_WARNING_SECONDS: i64 = 14 * 86_400;
const EXPIRY_CRITICAL_SECONDS: i64 = 86_400;

/// A sentence for each file system that can lose flushed records.
pub(crate) fn durability_risks(me: i32, metrics: &Metrics) -> Vec<String> {
    let risks = metrics.directories.get().into_iter().flatten().filter_map(|dir| dir.durability_risk.get());
    std::collections::BTreeSet::from_iter(risks).into_iter().map(|risk| format!("On broker {me}, {risk}")).collect()
}

pub(super) fn find(
    BrokerId(me): BrokerId,
    report: &Report,
    window: &LoadWindow,
    metrics: &Metrics,
    lists: &Lists,
) -> Vec<Trouble> {
    let mut found = Vec::new();
    let sum = |gauge: fn(&ShardMetrics) -> &Gauge| metrics.shards.iter().map(|it| gauge(it).get()).sum::<i64>();
    let stored: i64 = lists.partitions().map(|it| it.counters.size.get()).sum();
    for disk in &report.disks {
        let name = format!("{} on broker {me}", disk.path);
        let share = units::percent(disk.used_share());
        let kind = if disk.refuses { Kind::DiskRefusing } else { Kind::DiskFilling };
        let make_room = match stored < (disk.size - disk.free) / 2 {
            true => &format!(
                "The broker's replicas take only {}: look for other files on that file system.",
                units::bytes(stored as f64)
            ),
            false if lists.partitions().any(|it| it.tier.backlog.get() > 0 && it.tier.write_error.get().is_some()) => {
                "Mend the remote store, so that the broker can upload segments and free their space."
            }
            false => kind.remedy(),
        };
        if disk.has_failed {
            found.push(Kind::DiskFailed.found(format!("{name} has failed")));
        } else if disk.refuses {
            found.push(kind.trouble(format!("{name} is {share} full, and refuses producers"), make_room));
        } else if disk.deletes {
            found.push(
                kind.trouble(format!("{name} reached its limit in the last hour, and records were deleted"), make_room),
            );
        } else if disk.used_share() >= FULL_SHARE {
            found.push(kind.trouble(format!("{name} is {share} full"), make_room));
        }
    }
    found.extend(durability_risks(me, metrics).into_iter().map(|what| Kind::NotDurable.found(what)));
    if sum(|shard| &shard.disk_trouble) > 0 {
        found.push(Kind::DiskUnusable.found(format!("A disk of broker {me} stalls, is full or cannot be read")));
    }
    let recent = Sample::sum(report.history.iter().take(RECENT_SAMPLES));
    if recent.refused > 0 {
        found.push(Kind::ConnectionsRefused.found(format!("Broker {me} refuses connections of clients")));
    }
    if let Some(ms) = recent.flush.mean_ms().filter(|ms| *ms > SLOW_FLUSH_MS) {
        found.push(
            Kind::DiskSlow.found(format!("The disk of broker {me} is slow: a flush takes {}", units::millis(ms))),
        );
    }
    if let lost @ 1.. = sum(|shard| &shard.offsets_lost) {
        let what = format!("Broker {me} has {} that no replica has intact", count(lost, "damaged offset"));
        found.push(Kind::LostOffsets.found(what));
    } else if let damaged @ 1.. = sum(|shard| &shard.logs_damaged) {
        found.push(Kind::LogsDamaged.found(format!("Broker {me} has {}", count(damaged, "damaged log"))));
    }
    if let offline @ 1.. = sum(|shard| &shard.logs_offline) {
        let what = format!("Broker {me} has {}", count(offline, "failed log"));
        found.push(Kind::LogsFailed.found(what));
    }
    if let aside @ 1.. = metrics.directories.get().into_iter().flatten().map(|it| it.only_copies.get()).sum::<i64>() {
        let what = format!("Broker {me} has set aside {} whose records may exist nowhere else", count(aside, "log"));
        found.push(Kind::SetAside.found(what));
    }
    if let Some(beside_idle) = window.saturation_trouble(crate::now()) {
        found.push(beside_idle);
    } else if let busy @ 1.. = report.shards.iter().filter(|shard| shard.busy >= SATURATED_TIME_FRACTION).count() {
        let what =
            format!("Broker {me} has no processor time left on {busy} of {}", count(report.shards.len(), "shard"));
        found.push(Kind::ShardSaturated.found(what));
    }
    if let Some(why) = metrics.without_io_uring.get() {
        let what = why.describe(&format!("Broker {me}"));
        found.push(Kind::WithoutIoUring.trouble(what, why.remedy));
    }
    let is_full = |used: i64, max: i64| max > 0 && used as f64 >= FULL_SHARE * max as f64;
    // Each shard has its own budgets for groups and transactions, and refuses new ones from three quarters on.
    let is_any_full = |budget: fn(&ShardMetrics) -> [&Gauge; 2]| {
        metrics.shards.iter().map(|it| budget(it)).any(|[used, max]| is_full(used.get(), max.get() / 4 * 3))
    };
    let budgets = [
        ("partitions", is_full(sum(|it| &it.partition_memory), sum(|it| &it.partition_memory_max))),
        ("consumer groups", is_any_full(|it| [&it.group_memory, &it.group_memory_max])),
        ("members of groups", is_any_full(|it| [&it.member_memory, &it.member_memory_max])),
        ("transactional ids", is_any_full(|it| [&it.transaction_memory, &it.transaction_memory_max])),
    ];
    for (name, _) in budgets.iter().filter(|(_, is_full)| *is_full) {
        found.push(Kind::MemoryBudget.found(format!("Broker {me} has little memory left for {name}")));
    }
    // Share consumers get fewer records once three quarters of this budget are used, so warn as that level nears.
    if is_any_full(|it| [&it.queue_memory, &it.queue_memory_max]) {
        found.push(Kind::MemoryBudget.trouble(
            format!("Broker {me} has little memory left for share groups"),
            "Their members get only a few records at a time. Stop share consumers that you do not need, lower \
             `share.partition.max.record.locks`, or give the broker more memory.",
        ));
    }
    let now = Rt::Ring.now();
    let led = lists.partitions().filter(|it| it.leader.leads());
    if let Some(ms @ FAILOVER_LOSS_MS..) = led.map(|it| it.leader.failover_loss_ms(now)).max() {
        let what = format!("The other site is {} behind broker {me}", units::duration(ms.cast_unsigned() / 1000));
        found.push(Kind::SiteBehind.found(what));
    }
    if let Some(age @ TRANSACTION_AGE_SECONDS..) = metrics.shards.iter().map(|it| it.transaction_age.get()).max() {
        let age = units::duration(age.cast_unsigned());
        found.push(
            Kind::TransactionOpen.found(format!("Broker {me} coordinates a transaction that has been open for {age}")),
        );
    }
    if let others @ 1.. = metrics.metadata.metadata_conflicts.get() {
        let what = format!("The metadata of broker {me} has another history than that of {}", count(others, "broker"));
        found.push(Kind::MetadataDiffers.found(what));
    }
    if metrics.metadata.duplicate_refused.get() > 0 {
        found.push(Kind::CloneRefused.found(format!("Broker {me} has refused a clone of another broker")));
    }
    let seconds = metrics.metadata.clock_error.get();
    if seconds != 0 {
        let (error, side) = (units::duration(seconds.unsigned_abs()), if seconds > 0 { "ahead" } else { "behind" });
        found.push(
            Kind::ClockWrong.found(format!("The clock of broker {me} is {error} {side}, by those of other brokers")),
        );
    }
    if let stuck @ 1.. = metrics.metadata.balancer_stuck_replicas.get() {
        let what = format!("{} cannot leave a draining or lost broker", count(stuck, "replica"));
        found.push(Kind::ReplicasStuck.found(what));
    }
    found.extend(metrics.metadata.standings.load().iter().filter_map(of_standing));
    found.extend(tiers::troubles(me, lists.partitions(), report.disks.iter().map(|disk| disk.size).sum()));
    found.extend(tiers::of_broker(me, metrics));
    found.extend(tiers::leftover_objects_trouble(metrics));
    found.extend(of_late_transactions(me, lists));
    found.extend(copies::trouble(me, lists.partitions()));
    found.extend(metrics.security.stores.get().into_iter().flatten().flat_map(|store| of_store(me, store)));
    found
}

fn of_standing(&Standing { broker: BrokerId(id), failures, latest, held_for }: &Standing) -> Option<Trouble> {
    let (left, failures) = (units::duration(held_for?.as_secs() + 1), count(failures, "recent failure"));
    let latest = match latest {
        Failure::Down => "it was down or cut off",
        Failure::Disk => "its disk did not work",
        Failure::CutOff => "it could not reach its followers",
    };
    let what = format!("Broker {id} gets leaderships back by itself only in {left}, after {failures}: {latest}");
    Some(Kind::BrokerHeld.found(what))
}

/// Coordinators know nothing of a transaction whose marker was lost, so the partitions' leaders report it.
fn of_late_transactions(me: i32, lists: &Lists) -> Option<Trouble> {
    let led = lists.partitions().filter(|it| it.leader.leads());
    let late =
        Vec::from_iter(led.filter_map(|it| Some((&it.topic, it.partition, it.leader.late_transaction_offset()?))));
    let (topic, partition, offset) = late.iter().min()?;
    let what = format!(
        "Broker {me} leads {} with a transaction that is open beyond every timeout: consumers with read_committed stop \
         at offset {offset} of {topic}-{partition}",
        count(late.len(), "partition")
    );
    let remedy = format!(
        "If `chronik transaction list --hanging` lists it, no coordinator will end it: run \
         `chronik transaction abort --hanging --topic {topic} --partition {partition}`."
    );
    Some(Kind::TransactionOpen.trouble(what, &remedy))
}

fn of_store(me: i32, store: &StoreMetrics) -> impl Iterator<Item = Trouble> {
    let failed = (store.reload_failed.get() > 0)
        .then(|| Kind::ReloadFailed.found(format!("Broker {me} cannot use the changed files of “{}”", store.name)));
    // A file of users has no time of expiry.
    let left = Some(store.expires.get()).filter(|at| *at > 0).map(|at| at - Rt::Ring.wall_ms() / 1000);
    let expiring = left.filter(|left| *left < EXPIRY_WARNING_SECONDS).map(|left| {
        let when =
            u64::try_from(left).map_or("has expired".into(), |left| format!("expires in {}", units::duration(left)));
        let kind = if left < EXPIRY_CRITICAL_SECONDS { Kind::CertificateExpired } else { Kind::CertificateExpiring };
        kind.found(format!("The certificate of “{}” on broker {me} {when}", store.name))
    });
    failed.into_iter().chain(expiring)
}
