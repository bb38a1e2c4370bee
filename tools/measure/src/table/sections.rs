//! The table of measurements. To add a measurement, add a row here.

use anyhow::Result;
use harness::secrets::AUTHORIZER;

use super::{Goal, Method, Row, Section, Setup};
use crate::disk::Disk;
use crate::rig::Rig;
use crate::rows::{acls, connections, drive, failover, long_tests, queues, scale, transactions, whole_runs};
use crate::shapes::{EVERYDAY, FIREHOSES, Shape};
use crate::turns::Side::{self, Baseline, Chronik, Chronik15, Floor, Kafka, KafkaFlush, KafkaLong};
use crate::turns::{COMMIT_P50, CPU, CPU_EACH, Figure, KIB_EACH, MB_PER_S, P50, P99, PAUSE, RATE, Turns};

const COMMITS: Figure = Figure::new(RATE.key, "commits/s");
const P99_RATIO: Figure = Figure::new("p99_ratio", "producers' p99 over the usual one");
/// Makes Chronik and Kafka use the same version of TLS and the same cipher.
const ONE_CIPHER: &[&str] = &["ssl.enabled.protocols=TLSv1.3", "ssl.cipher.suites=TLS_AES_256_GCM_SHA384"];

// The headings that several sections share in the docs.
const THREE_BROKERS: &str = "Three brokers, RAM disk";
const ONE_BROKER: &str = "One broker, RAM disk";

// The introductions of sections in the docs.
const TLS: &str = "`bulk-consumed` runs with TLS for clients and replication. Kafka's controllers use plain text.";
const DRIVE: &str = "Sixteen producers offer a share of a drive's rate to 48 partitions, in Java's batches of 16 KiB. A \
    small producer writes\n20 records a second to another topic. Kafka may keep only two seconds of the drive's rate in dirty \
    pages.";
const TAIL: &str = "One stall of the machine decides the p99 of a turn. This section repeats `paced` in many short \
    rounds, so its median is\nmore reliable.";
const QUEUES: &str = "Java's consumers read records of 100 bytes, in fetches of at most 1 MiB. The topic has one \
    partition and no compression,\nunless the row says otherwise. A disk on which acknowledgements wait for a flush is not measured.";
const TIERING: &str = "MinIO shares the brokers' disk, which therefore takes each uploaded byte three times. The \
    store's threads share the\nshards' cores. A store on other machines is not measured.";
const WITHOUT_IO_URING: &str = "One broker with 16 shards runs in the \
    [mode without io_uring](../operate/systems.md#without-io_uring). The baseline\nis the same broker with io_uring.";

#[rustfmt::skip]
pub(crate) fn sections() -> Vec<Section> {
    let fast = |sides| Setup { disk: Some(Disk::Fast), ..chronik_beside(sides) };
    let slow = Setup { disk: Some(Disk::Ext4), ..chronik_beside(&[Kafka, KafkaFlush, Floor]) };
    let kafka = &chronik_beside(&[Kafka]);
    let three = &Setup { nodes: 3, ..chronik_beside(&[]) };
    let three_fast = &Setup { nodes: 3, ..fast(&[]) };
    let transactional = &Setup { nodes: 3, settings: transactions::SETTINGS, ..chronik_beside(&[Kafka]) };
    let secure = |protocol, settings, sides| Setup { protocol: Some(protocol), settings, ..chronik_beside(sides) };
    let tls = &secure("SSL", ONE_CIPHER, &[Kafka]);
    let cluster = &Setup { nodes: 3, disk: Some(Disk::FastXfs), ..chronik_beside(&[Chronik15, Kafka]) };
    let limited = &Setup { nodes: 3, shards: 4, drive_mib_per_s: Some(16), ..chronik_beside(&[Kafka, KafkaFlush]) };
    let offer = |name, about, measure: Measure| row(name, about, limited, measure, &drive::FIGURES).seconds(15).rounds(3);
    vec![
        // These rows come before the saturating ones, because they leave CPU time to the JIT compilers of a new Kafka.
        section("three-everyday", "Three brokers under everyday workloads, RAM disk",
            loads(&format!("{EVERYDAY},{FIREHOSES}"), cluster, 3)).under(THREE_BROKERS),
        section("three", "Three brokers at their highest rate, RAM disk", vec![
            load("bulk", cluster).seconds(2),
            load("many-producers", cluster).seconds(2).beside(KafkaLong).beside(KafkaFlush),
            load("one-window", cluster).seconds(2),
            load("wide", cluster).seconds(2).beside(KafkaLong),
            load("consumed", cluster).seconds(2),
            load("one-record", cluster).seconds(2),
        ]).under(THREE_BROKERS),
        section("three-tls", "Three brokers with TLS for clients and replication, RAM disk",
            loads("bulk-consumed", &Setup { protocol: Some("SSL"), settings: ONE_CIPHER, ..cluster.clone() }, 2))
            .under(THREE_BROKERS).introduction(TLS),
        section("drive", "Three brokers at the limit of their drives", vec![
            offer("0.4", "0.4 of a drive's rate is offered", |rig| drive::offer(rig, 0.4)),
            offer("0.6", "0.6 of it", |rig| drive::offer(rig, 0.6)),
            offer("0.8", "0.8 of it", |rig| drive::offer(rig, 0.8)),
            offer("2", "twice the rate", |rig| drive::offer(rig, 2.0)),
            offer("10", "ten times the rate", |rig| drive::offer(rig, 10.0)),
        ]).introduction(DRIVE),
        section("fast", "One broker with one shard, RAM disk",
            loads("bulk,many-producers,one-window,wide,tiny,steady,unbatched,one-record,paced", &fast(&[Kafka, Floor]), 2))
            .under(ONE_BROKER),
        section("tail", "The p99 beside the floor's, RAM disk",
            vec![load("paced", &fast(&[Floor])).seconds(1).rounds(11).goal(P99, Some(Floor), 2.0)]).introduction(TAIL),
        section("slow", "One broker with one shard, virtual disk",
            loads("bulk,many-producers,unbatched,one-record", &slow, 2)),
        section("everyday", "Everyday workloads on one shard, RAM disk",
            loads(EVERYDAY, &fast(&[Kafka]), 5)).under(ONE_BROKER),
        section("everyday-15", "Everyday workloads on 15 shards, RAM disk",
            loads(EVERYDAY, &Setup { shards: 15, ..fast(&[Kafka]) }, 5)).under(ONE_BROKER),
        section("librdkafka-15", "Producers and consumers of librdkafka on 15 shards, RAM disk",
            loads("keyed-librdkafka,fan-out-librdkafka", &Setup { shards: 15, ..fast(&[Kafka]) }, 5)).under(ONE_BROKER),
        section("failover", "Failover with three brokers", vec![
            row("kill", "the leader is killed under load", three, failover::kill, &[PAUSE]).rounds(10),
            row("stop", "the leader is stopped (SIGTERM) under load", three, |rig| failover::stop(rig, 100), &[PAUSE]).rounds(7),
            row("quick-retry", "the same, and the client retries after 10 ms", three, |rig| failover::stop(rig, 10), &[PAUSE]).rounds(7),
        ]),
        section("queues", "Share groups", vec![
            row("rate", "4 consumers that only acknowledge", &fast(&[Kafka]), queues::rate, &[RATE, CPU_EACH]),
            row("work", "16 consumers that need 5 ms for a record, so at most 3,200 records/s", &fast(&[Kafka]),
                queues::work, &[RATE, CPU_EACH]),
            row("held", "the same, while another consumer holds one record for 30 s", &fast(&[Kafka]), queues::held, &[RATE]).rounds(1),
            row("lz4", "16 consumers that only acknowledge, and LZ4 batches of 9,000 records", &fast(&[Kafka]),
                queues::compressed, &[RATE, CPU_EACH]).real_producer(),
            row("spread", "4 consumers that only acknowledge, on 24 partitions", &fast(&[Kafka]), |rig| queues::spread(rig, 0), &[RATE, CPU_EACH]),
            row("failing", "the same, and 1 % of the jobs fail in every delivery", &fast(&[Kafka]), |rig| queues::spread(rig, 1), &[RATE, CPU_EACH]),
            row("failover", "the leader among three brokers is killed", three_fast, queues::failover, &[PAUSE]),
        ]).introduction(QUEUES),
        section("clients", "Backlogs, compression and groups", vec![
            row("backlog", "librdkafka reads a backlog of 1 GB", kafka, whole_runs::consume, &[MB_PER_S, CPU]).real_producer(),
            row("behind", "the latency of 1,000 records/s, and the rate of a consumer that reads 2.5 GB again and again", kafka,
                whole_runs::behind, &[P50, P99, MB_PER_S]).seconds(5).real_producer(),
            row("lz4", "librdkafka writes LZ4 batches of 64 KiB", kafka, |rig| whole_runs::compressed(rig, "lz4"), &[MB_PER_S, CPU]).real_producer(),
            row("zstd", "the same with zstd", kafka, |rig| whole_runs::compressed(rig, "zstd"), &[MB_PER_S, CPU]).real_producer(),
            row("rebalance", "a group of 100 members rebalances", kafka, whole_runs::rebalance, &[P50, CPU_EACH]).seconds(4),
            row("commit", "128 groups commit offsets to a broker on one core", &Setup { is_on_one_core: true, ..chronik_beside(&[Kafka]) },
                whole_runs::commit, &[COMMITS, CPU_EACH]).seconds(4),
        ]),
        section("transactions", "Transactions and fetch sessions on three brokers", vec![
            row("java", "32 Java producers, with 10 records in a transaction", transactional,
                |rig| transactions::with_java(rig, 32), &[COMMITS]).real_producer(),
            row("one-java", "one such producer", transactional, |rig| transactions::with_java(rig, 1), &[COMMIT_P50]).real_producer(),
            row("librdkafka", "32 producers of librdkafka", transactional, |rig| transactions::with_librdkafka(rig, 32), &[COMMITS]).real_producer(),
            row("one-librdkafka", "one such producer", transactional, |rig| transactions::with_librdkafka(rig, 1), &[COMMIT_P50]).real_producer(),
            // This row comes last, because its topic of 5,000 partitions would slow Kafka down in all later rows.
            row("sessions", "a consumer of 5,000 partitions gets 100 records/s from one of them", transactional,
                transactions::sessions, &[CPU_EACH]).real_producer(),
        ]),
        section("security", "Security", vec![
            row("tls-write", "librdkafka writes large batches over TLS", tls, whole_runs::produce, &[CPU]).real_producer(),
            row("tls-read", "librdkafka reads them", tls, whole_runs::consume, &[CPU]).real_producer(),
            row("acls", "single records with 10,000 ACLs; the baseline has no authorizer",
                &secure("SASL_PLAINTEXT", &[AUTHORIZER, "super.users=User:ANONYMOUS"], &[Baseline]), acls::rate, &[RATE]),
            row("idle-connection", "2,000 idle connections with TLS and SCRAM", &secure(connections::PROTOCOL, &[], &[]),
                connections::idle, &[KIB_EACH]).rounds(1),
            row("logins", "a producer beside 200 such logins a second; the baseline has none",
                &secure(connections::PROTOCOL, &[], &[Baseline]), connections::logins, &[P50, P99]),
        ]),
        section("replicas", "Compaction and replicas", vec![
            long_test("compaction", "10 GB of updates to 1,000 keys are compacted", long_tests::compaction, &[P99_RATIO])
                .goal(P99_RATIO, None, 1.2),
            long_test("copy", "a replica of 5 GB is copied", long_tests::copy, &[Figure::new("rate_ratio", "rate over the disk's"), P99_RATIO]),
            long_test("slow-follower", "one follower flushes 50 ms later", long_tests::slow_follower, &[P99_RATIO]),
            long_test("sites", "an asynchronous site is 100 ms away, on a link without loss or limit", long_tests::sites, &[
                Figure::new("p50_ratio", "p50 of acks=-1 over that with the site nearby"),
                Figure::new("lag_round_trips.p50", "p50 of the lag at 5 MB/s, in round trips"),
                Figure::new("lag_round_trips.p99", "p99 of that lag"),
            ]),
            long_test("follower-reads", "a consumer reads from a follower", long_tests::follower_reads, &[
                Figure::new("waiting.unsafe.p50_ms_leader_and_follower.1", "p50 until it has a record, ms"),
                Figure::new("waiting.unsafe.ratio", "that p50 over the leader's"),
                Figure::new("after_the_ack.safe.ratio", "the same for a `safe` fetch that begins after the acknowledgement"),
            ]),
        ]),
        section("take-over", "Taking over from Kafka", vec![
            Row { needs_command: true, ..long_test("copier", "1 GB in 8 partitions is copied, and 1,000 partitions are promoted", long_tests::take_over, &[
                Figure::new("copy.copier_mb_per_s.median", "MB/s"),
                Figure::new("copy.rate_ratio.median", "rate over a warm MirrorMaker's"),
                Figure::new("copy.cpu_ratio.median", "CPU over MirrorMaker's"),
                Figure::new("copy.copier_peak_mib.median", "memory, MiB"),
                Figure::new("copy.mirror_maker_peak_mib.median", "MirrorMaker's memory, MiB"),
                Figure::new("promotion.promote_waiting_all_s.median", "producers' longest pause at the promotion, s"),
            ]) },
        ]),
        section("tiering", "Tiering", vec![
            long_test("frozen-store", "10 MB/s while the store is frozen", long_tests::tiering_with_minio, &[P99_RATIO]),
            long_test("uploads", "half of the highest rate during uploads", long_tests::tiering_with_minio, &[P99_RATIO]),
            long_test("discarded-uploads", "the same with a store that discards the records", long_tests::tiering_with_mock, &[P99_RATIO]),
            long_test("cold-consumer", "librdkafka reads from the store", long_tests::tiering_with_minio,
                &[Figure::new("rate_ratio", "rate over a plain download's"), Figure::new("bare_rate_ratio", "the same with bare fetches")]),
            long_test("wiped-replica", "a wiped replica of 6 GB returns, of which 95 % are tiered", long_tests::tiering_with_minio,
                &[Figure::new("time_ratio", "time over that without tiering")]),
            long_test("start", "10,000 tiered partitions start", long_tests::tiering_with_mock, &[Figure::new("requests", "requests to the store")]),
            long_test("long-history", "a partition with 400,000 uploads is restored", long_tests::tiering_with_mock,
                &[Figure::new("restore_requests.0", "requests to the store"), Figure::new("restore_requests.1", "the same with 100 uploads")]),
        ]).introduction(TIERING),
        section("without-io-uring", "Without io_uring",
            loads("bulk,many-producers", &Setup { shards: 16, is_without_io_uring: true, ..fast(&[Baseline]) }, 3))
            .introduction(WITHOUT_IO_URING),
        unpublished("more", "Further loads, which are not stored",
            loads("wide-steady,compressed,librdkafka,retention,fixed-rate,large-batches,hot-partitions,tail-100,tail-quiet", &fast(&[Kafka, Floor]), 2)),
        unpublished("scale", "Costs at scale, which are not stored", vec![
            with_own_brokers("many-shards", "1 to 64 shards: system calls, messages and flushes of a request; needs perf", scale::many_shards),
            with_own_brokers("many-connections", "8,000 connections that each send a record a second", scale::many_connections),
            with_own_brokers("many-groups", "10,000 groups: their memory, and their pause when the coordinator is killed", scale::many_groups),
            with_own_brokers("idle-partitions", "10,000 unused partitions: CPU, memory, and the time of a start", scale::idle_partitions),
            with_own_brokers("idle-cluster", "three brokers with 3,000 unused partitions", scale::idle_cluster),
            with_own_brokers("dead-leader", "a broker that leads 1,000 of 3,000 partitions is killed", scale::dead_leader),
            with_own_brokers("metadata-commit", "the time of a metadata change, and until all brokers know a topic", scale::metadata_commit),
            with_own_brokers("replication-lag", "the followers' lag at half of the rate that librdkafka reaches", scale::replication_lag),
            with_own_brokers("catch-up", "a small topic's latency while a follower catches up with 2 GB of another", scale::catch_up),
            with_own_brokers("scrub", "the scrubber's CPU time at its default rate", scale::scrub),
        ]),
    ]
}

type Measure = fn(&mut Rig) -> Result<Turns>;

/// The setup of one Chronik broker with one shard, which is compared with the `others`.
fn chronik_beside(others: &[Side]) -> Setup {
    Setup { sides: others.iter().copied().chain([Chronik]).collect(), nodes: 1, shards: 1, ..Setup::default() }
}

fn section(name: &'static str, title: &'static str, rows: Vec<Row>) -> Section {
    unpublished(name, title, rows.into_iter().map(|row| Row { is_published: true, ..row }).collect())
}

/// A section whose results are printed and not stored.
fn unpublished(name: &'static str, title: &'static str, rows: Vec<Row>) -> Section {
    let placed = |row: Row| Row { name: format!("{name}/{}", row.name), ..row };
    Section { name, title, heading: title, introduction: "", rows: rows.into_iter().map(placed).collect() }
}

/// A row for each of the named loads in `names`, which are separated by commas.
fn loads(names: &str, setup: &Setup, seconds: u32) -> Vec<Row> {
    names.split(',').map(|name| load(name, setup).seconds(seconds)).collect()
}

fn load(name: &str, setup: &Setup) -> Row {
    let shape = Shape::named(name);
    let row = Row::new(name, shape.about, setup.clone(), Method::Load(shape));
    Row { has_real_producer: shape.has_real_producer(), ..row }
}

fn row(name: &str, about: &'static str, setup: &Setup, measure: Measure, shown: &[Figure<'static>]) -> Row {
    Row { shown: shown.to_vec(), rounds: 4, ..Row::new(name, about, setup.clone(), Method::OnRig(measure)) }
}

/// A row that runs a long test once. The test starts its own brokers, and repeats its measurement itself.
fn long_test(name: &str, about: &'static str, measure: Measure, shown: &[Figure<'static>]) -> Row {
    row(name, about, &Setup::default(), measure, shown).rounds(1)
}

fn with_own_brokers(name: &str, about: &'static str, measure: fn() -> Result<serde_json::Value>) -> Row {
    Row::new(name, about, Setup::default(), Method::Alone(measure))
}

impl Section {
    fn under(self, heading: &'static str) -> Self {
        Self { heading, ..self }
    }

    fn introduction(self, introduction: &'static str) -> Self {
        Self { introduction, ..self }
    }
}

impl Row {
    fn new(name: &str, about: &'static str, setup: Setup, method: Method) -> Self {
        let name = name.to_owned();
        Self {
            name,
            about,
            setup,
            method,
            rounds: 3,
            seconds: 3,
            shown: Vec::new(),
            goal: None,
            needs_command: false,
            is_published: false,
            has_real_producer: false,
        }
    }

    fn rounds(self, rounds: u32) -> Self {
        Self { rounds, ..self }
    }

    fn seconds(self, seconds: u32) -> Self {
        Self { seconds, ..self }
    }

    fn beside(mut self, side: Side) -> Self {
        self.setup.sides.insert(side);
        self
    }

    fn real_producer(self) -> Self {
        Self { has_real_producer: true, ..self }
    }

    fn goal(self, figure: Figure<'static>, over: Option<Side>, max: f64) -> Self {
        Self { goal: Some(Goal { figure, over, max }), ..self }
    }
}
