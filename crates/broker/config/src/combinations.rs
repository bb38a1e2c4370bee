//! Finds settings that are valid one by one, but not together.
//!
//! *Which core*: the main thread, once.
//! *Invariants*: a combination is refused only if it cannot work. One that works in some setup, or in part, is a
//! [`Doubt`], because a broker that runs with it today must still start after an upgrade.
//! *Not here*: conflicts that keep defaults from being derived (`process`, `cluster`); changes at run time (`running`).
//!
//! The broker, `check` and `--print-config` all refuse the settings in these cases:
//!
//! * Two listeners have the same port.
//! * `num.partitions` is above 10,000.
//! * `group.min.session.timeout.ms` is above `group.max.session.timeout.ms`.
//! * In a cluster, `broker.session.timeout.ms` is below `broker.heartbeat.interval.ms`.
//! * The broker serves clients only on loopback, while a broker on another host has the same peer port. Set
//!   `advertised-addr` to fix this.

use std::fmt;

use metadata::controller::group_configs::{Bounded, HEARTBEATS, NUMBERS};

use super::address::{Advertised, overlap};
use super::broker::{BrokerConfig, ReadPolicy};
use super::cluster::Peer;
use super::process::{Conflict, Machine, ProcessConfig};
use super::security::Listener;

/// A setting that probably does not do what the operator wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    pub name: &'static str,
    pub why: String,
    pub remedy: String,
}

impl Doubt {
    pub(super) fn if_unpinned_on_isolated_cpus(process: &ProcessConfig, machine: &Machine) -> Option<Doubt> {
        let isolated = machine.topology.isolated_processor_count();
        let is_left_to_kernel = process.placement.metadata.is_none() && machine.topology.processors() > 1;
        (isolated > 0 && is_left_to_kernel).then(|| Doubt {
            name: "pin",
            why: format!("it is off, and the kernel spreads no shards over isolated processors, of which this broker has {isolated}"),
            remedy: "set it to true, or give the broker other processors".into(),
        })
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; {}", self.name, self.why, self.remedy)
    }
}

#[derive(Default)]
pub(super) struct Review {
    pub(super) conflicts: Vec<Conflict>,
    pub(super) doubts: Vec<Doubt>,
}

impl Review {
    pub(super) fn of(process: &ProcessConfig, broker: &BrokerConfig, is_given: impl Fn(&str) -> bool) -> Review {
        let mut review = Review::default();
        review.ports(process, &is_given);
        review.peers(process);
        review.times(process, broker, &is_given);
        review.topics(process, broker, &is_given);
        review.clients(broker);
        review.store(process, broker);
        review
    }

    fn refuse(&mut self, name: &'static str, why: String, remedy: &str) {
        self.conflicts.push(Conflict { name, why: format!("{why}; {remedy}") });
    }

    fn doubt(&mut self, name: &'static str, why: String, remedy: &str) {
        self.doubts.push(Doubt { name, why, remedy: remedy.into() });
    }

    fn store(&mut self, process: &ProcessConfig, broker: &BrokerConfig) {
        let name = "remote.log.storage.system.enable";
        match (broker.remote_log_storage_system_enable, &process.remote_storage) {
            (Some(true), None) => {
                self.refuse(name, "tiered storage needs a store".into(), "set remote-storage to its URL")
            }
            (Some(false), Some(_)) => {
                self.refuse(name, "false contradicts remote-storage".into(), "remove one of them")
            }
            _ => {}
        }
    }

    fn ports(&mut self, process: &ProcessConfig, is_given: impl Fn(&str) -> bool) {
        let admin = if is_given("admin-port") { "admin-port" } else { "admin-port (kafka-port + 4000)" };
        let named = |it: &Listener| {
            if is_given("listeners") {
                ("listeners", format!("listener {}", it.name))
            } else {
                ("kafka-port", "kafka-port".into())
            }
        };
        let mut all = Vec::from_iter(process.listeners.iter().map(|it| (named(it), it.bind)));
        all.push((("admin-port", admin.into()), process.admin_bind));
        all.extend(process.cluster.as_ref().map(|cluster| (("raft-addr", "raft-addr".into()), cluster.raft_bind)));
        for (index, ((name, _), address)) in all.iter().enumerate() {
            for ((_, other), _) in all[..index].iter().filter(|(_, other)| overlap(*address, *other)) {
                self.refuse(name, format!("port {} is also {other}", address.port()), "give each listener its own");
            }
        }
    }

    fn peers(&mut self, process: &ProcessConfig) {
        let Some(cluster) = &process.cluster else { return };
        let (advertised, port) = (process.advertised(), cluster.raft_bind.port());
        let is_loopback = |peer: &Peer| Advertised { host: peer.host.clone(), port: None }.is_loopback();
        let is_at = |peer: &Peer, host: &str, port| peer.host.eq_ignore_ascii_case(host) && peer.port == port;
        // A peer with another port may be on this machine, under the machine's name.
        let remote = cluster.peers.iter().filter(|peer| !is_loopback(peer)).max_by_key(|peer| peer.port == port);
        if let Some(peer) = remote.filter(|_| advertised.is_loopback()) {
            let why = format!("clients of broker {} on {} are sent to {advertised}", peer.id.0, peer.host);
            let remedy = "give the name by which other machines reach this one";
            // Containers with forwarded ports advertise loopback on purpose, and listen on all interfaces.
            let is_cut_off = peer.port == port && process.kafka_bind().ip().is_loopback();
            let report = if is_cut_off { Review::refuse } else { Review::doubt };
            report(self, "advertised-addr", why, remedy);
        }
        for (index, peer) in cluster.peers.iter().enumerate() {
            if is_at(peer, &advertised.host, port) {
                let why = format!("broker {} has the address of this broker, {}", peer.id.0, process.node_id.0);
                self.doubt("peers", why, "correct node-id or peers");
            } else if let Some(twin) = cluster.peers[..index].iter().find(|it| is_at(it, &peer.host, peer.port)) {
                let why = format!("brokers {} and {} have the same address", twin.id.0, peer.id.0);
                self.doubt("peers", why, "give each its own");
            }
        }
    }

    fn times(&mut self, process: &ProcessConfig, broker: &BrokerConfig, is_given: impl Fn(&str) -> bool) {
        // Errors name the line of a setting, so they name one that the operator has written.
        let given_of = |one, other| if is_given(one) { one } else { other };
        let (session, heartbeat) = (broker.broker_session_timeout_ms, broker.broker_heartbeat_interval_ms);
        let name = given_of("broker.session.timeout.ms", "broker.heartbeat.interval.ms");
        let remedy = "make broker.session.timeout.ms at least three times broker.heartbeat.interval.ms";
        let why = |when| format!("with a heartbeat every {heartbeat} ms, a session of {session} ms ends {when}");
        if session < heartbeat {
            // A standalone broker never fences itself.
            let report = if process.cluster.is_some() { Review::refuse } else { Review::doubt };
            report(self, name, why("before the next one"), remedy);
        } else if session < 2 * heartbeat {
            self.doubt(name, why("whenever one is lost"), remedy);
        }
        let (min, max) = (broker.group_min_session_timeout_ms, broker.group_max_session_timeout_ms);
        if min > max {
            let why = format!("no consumer can join a group with a session of at least {min} ms and at most {max} ms");
            let remedy = "keep group.min.session.timeout.ms below group.max.session.timeout.ms";
            self.refuse(given_of("group.max.session.timeout.ms", "group.min.session.timeout.ms"), why, remedy);
        }
        self.consumer_groups(broker, &is_given);
        let (min, max) = (broker.log_cleaner_min_compaction_lag_ms, broker.log_cleaner_max_compaction_lag_ms);
        if min > max {
            let why = format!("{max} ms cannot be kept, because no record is compacted before {min} ms");
            self.doubt("log.cleaner.max.compaction.lag.ms", why, "lower log.cleaner.min.compaction.lag.ms");
        }
    }

    fn consumer_groups(&mut self, broker: &BrokerConfig, is_given: impl Fn(&str) -> bool) {
        let given_of = |one, other| if is_given(one) { one } else { other };
        let (bounds, settings) = (broker.group_bounds(), |config| crate::group::settings(config).map(|it| it.name));
        for config in NUMBERS {
            let (Bounded { min, default, max }, [lower, name, upper]) = (bounds.of(config), settings(config));
            if !(min..=max).contains(&default) {
                let (side, bound, limit) = if default < min { ("below", lower, min) } else { ("above", upper, max) };
                let why = format!(
                    "the default for groups, {default}, is {side} the limit for a group's own {config}, {limit}"
                );
                let remedy = format!("keep {name} between {lower} and {upper}");
                self.refuse(given_of(name, bound), why, &remedy);
            }
        }
        for (interval, timeout) in HEARTBEATS {
            let ([_, heartbeat, _], [_, session, _], session_ms) =
                (settings(interval), settings(timeout), bounds.of(timeout).default);
            if session_ms <= bounds.of(interval).default {
                let why = format!("a session of {session_ms} ms ends before the member's next heartbeat");
                self.refuse(given_of(session, heartbeat), why, &format!("keep {heartbeat} below {session}"));
            }
        }
    }

    fn topics(&mut self, process: &ProcessConfig, broker: &BrokerConfig, is_given: impl Fn(&str) -> bool) {
        let (replicas, in_sync) = (broker.default_replication_factor, broker.min_insync_replicas);
        if process.cluster.is_none() {
            for (name, replicas, effect) in [
                ("default.replication.factor", replicas, "creating a topic fails unless the request asks for one"),
                (
                    "offsets.topic.replication.factor",
                    broker.offsets_topic_replication_factor,
                    "consumer groups fail unless their topic exists already",
                ),
                (
                    "transaction.state.log.replication.factor",
                    broker.transaction_state_log_replication_factor.unwrap_or(1),
                    "transactions fail unless their topic exists already",
                ),
            ] {
                if replicas > 1 {
                    let why = format!("{replicas} replicas, but this broker runs standalone: {effect}");
                    self.doubt(name, why, "leave it out");
                }
            }
        }
        // A broker that joins a cluster takes the default from that cluster, not from its own list of peers.
        let knows_replicas = process.cluster.is_none() || is_given("default.replication.factor");
        if knows_replicas && in_sync > i32::from(replicas) {
            let why = format!("{in_sync}, but new topics have {replicas} and acknowledge with that many copies");
            self.doubt("min.insync.replicas", why, "keep it at or below default.replication.factor");
        }
        if broker.log_dir_usage_policy != "refuse" && broker.log_dir_usage_max_percent < 0 {
            let why = "without a limit it does nothing, and the disk can fill up".into();
            self.doubt("log.dir.usage.policy", why, "set log.dir.usage.max.percent");
        }
    }

    fn clients(&mut self, broker: &BrokerConfig) {
        let (batch, request) = (broker.message_max_bytes, broker.socket_request_max_bytes);
        if usize::try_from(batch).is_ok_and(|batch| batch > request) {
            let why = format!("a batch of {batch} bytes does not fit into a request of {request}");
            self.doubt("message.max.bytes", why, "raise socket.request.max.bytes");
        }
        if broker.max_connections == 0 {
            self.doubt("max.connections", "with 0, no client can connect".into(), "raise it, or leave it out");
        }
        if broker.follower_read_policy == "safe" && broker.read_policy() == ReadPolicy::None {
            let why = "it does nothing, because replica.selector.class sends all consumers to the leader".into();
            self.doubt("follower.read.policy", why, "leave one of them out");
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::topology::Topology;

    use crate::process::Machine;
    use crate::{Config, Sources};

    const CLUSTER: &str = "raft-addr = '0.0.0.0:9192'; advertised-addr = 'a'; peers = '2@b:9192,3@c:9192'";

    /// The doubts about a file whose lines are separated by semicolons, or why it is refused.
    fn review(lines: &str) -> Result<String, String> {
        let sources = Sources { file: Some(("c.toml".into(), lines.replace("; ", "\n"))), ..Sources::default() };
        let config = Config::load(&sources, &Machine::with_processors(2)).map_err(|errors| errors.to_string())?;
        Ok(config.doubts().iter().map(ToString::to_string).collect())
    }

    #[test]
    fn what_cannot_work_is_refused_with_its_line() {
        for (lines, says) in [
            ("num.partitions = 10001", "c.toml:1: Invalid value 10001 for configuration num.partitions"),
            ("remote.log.storage.system.enable = true", "set remote-storage"),
            ("remote.log.storage.system.enable = false; remote-storage = 'file:///s'", "contradicts"),
            ("admin-port = 9092", "c.toml:1: admin-port: port 9092 is also kafka-port"),
            ("bootstrap = true; raft-addr = '[::]:9092'", "c.toml:2: raft-addr: port 9092 is also kafka-port"),
            ("bootstrap = true; raft-addr = '0.0.0.0:13092'", "is also admin-port (kafka-port + 4000)"),
            ("raft-addr = '0.0.0.0:9192'; peers = '2@b:9192'", "clients of broker 2 on b are sent to localhost"),
            (&format!("{CLUSTER}; broker.session.timeout.ms = 100"), "c.toml:4: broker.session.timeout.ms"),
            (&format!("{CLUSTER}; broker.heartbeat.interval.ms = 3000"), "c.toml:4: broker.heartbeat.interval.ms"),
            ("group.consumer.session.timeout.ms = 9000", "between group.consumer.min.session.timeout.ms and"),
            ("group.max.session.timeout.ms = 5000", "c.toml:1: group.max.session.timeout.ms: no consumer can join"),
        ] {
            assert!(review(lines).is_err_and(|why| why.contains(says)), "{lines}: {:?}", review(lines));
        }
    }

    #[test]
    fn unpinned_shards_on_isolated_processors_are_doubted() {
        let topology = Topology::read(&[1, 2, 3], |path| path.ends_with("/isolated").then(|| "1-3".into()));
        let machine = Machine { topology, ..Machine::with_processors(3) };
        for (settings, doubts) in [("", 1), ("pin = true", 0)] {
            let sources = Sources { file: Some(("c.toml".into(), settings.into())), ..Sources::default() };
            let config = Config::load(&sources, &machine).unwrap();
            assert_eq!(config.doubts().iter().filter(|doubt| doubt.why.contains("isolated")).count(), doubts);
        }
    }

    #[test]
    fn what_works_in_part_is_only_doubted() {
        for (lines, says) in [
            ("broker.session.timeout.ms = 100", "before the next one"),
            (&format!("{CLUSTER}; broker.heartbeat.interval.ms = 2000"), "whenever one is lost"),
            ("raft-addr = '0.0.0.0:9192'; peers = '2@b:9193'", "are sent to localhost"),
            ("raft-addr = '0.0.0.0:9192'; peers = '2@b:9192'; bind-addr = '0.0.0.0'", "are sent to localhost"),
            (&CLUSTER.replace("'a'", "'b'"), "broker 2 has the address of this broker, 1"),
            (&CLUSTER.replace("3@c", "3@b"), "brokers 2 and 3 have the same address"),
            ("default.replication.factor = 3", "creating a topic fails"),
            ("offsets.topic.replication.factor = 3", "consumer groups fail"),
            ("transaction.state.log.replication.factor = 3", "transactions fail"),
            ("min.insync.replicas = 2", "new topics have 1"),
            ("log.cleaner.min.compaction.lag.ms = 2; log.cleaner.max.compaction.lag.ms = 1", "cannot be kept"),
            ("log.dir.usage.policy = 'delete-oldest'", "set log.dir.usage.max.percent"),
            ("message.max.bytes = 200_000_000", "raise socket.request.max.bytes"),
            ("max.connections = 0", "no client can connect"),
            (
                &format!(
                    "follower.read.policy = 'safe'; replica.selector.class = '{}'",
                    crate::broker::LEADER_SELECTOR
                ),
                "sends all consumers to the leader",
            ),
        ] {
            assert!(review(lines).is_ok_and(|doubts| doubts.contains(says)), "{lines}: {:?}", review(lines));
        }
    }

    #[test]
    fn sound_settings_raise_no_doubt() {
        for lines in [
            "",
            CLUSTER,
            "kafka-port = 0; num.partitions = 10000",
            "admin-port = 9092; admin-bind-addr = '127.0.0.2'",
            "admin-port = 9092; admin-bind-addr = '::1'; bind-addr = '0.0.0.0'",
            "raft-addr = '0.0.0.0:9192'; advertised-addr = 'd'; peers = '2@b:9192'; min.insync.replicas = 3",
            "raft-addr = '127.0.0.1:9192'; peers = '1@localhost:9192,2@localhost:9193'",
        ] {
            assert_eq!(review(lines), Ok(String::new()), "{lines}");
        }
    }
}
