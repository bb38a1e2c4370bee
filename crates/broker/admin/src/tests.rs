//! The admin listener over real sockets.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Instant;

use metadata::change::{Action, Change, CreateTopics, EndpointRecord, PartitionRecord, RegisterBroker, TopicRecord};
use metadata::image::Member;
use model::{BrokerId, Id};

use super::*;

fn config() -> Config {
    let mut config = Config::default();
    config.process.admin_bind = (Ipv4Addr::LOCALHOST, 0).into();
    config
}

fn start(config: &Config, metrics: Arc<Metrics>, link: Arc<Link>) -> Result<Admin, AdminError> {
    let security = Security::start(config, &metrics.security, [0; 32]).expect("there are no files");
    super::start(config, metrics, link, security)
}

fn started() -> (Admin, Arc<Metrics>) {
    let metrics = Arc::new(Metrics::new(1));
    (start(&config(), metrics.clone(), Arc::default()).expect("a free port"), metrics)
}

/// Sends a GET request and returns the response's status line and body.
fn ask(address: SocketAddr, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).expect("listening");
    stream.set_read_timeout(Some(Duration::from_secs(10))).expect("not zero");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").expect("open");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("text");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (head.lines().next().expect("a status line").to_owned(), body.to_owned())
}

#[test]
fn metrics_health_and_page_are_served() {
    let (admin, metrics) = started();
    let address = admin.local_addr();
    assert_eq!(ask(address, "/live"), ("HTTP/1.1 200 OK".into(), "live\n".into()));
    assert_eq!(ask(address, "/ready"), ("HTTP/1.1 503 Service Unavailable".into(), "starting\n".into()));
    metrics.process.set_state(metrics::State::Ready);
    assert_eq!(ask(address, "/ready"), ("HTTP/1.1 200 OK".into(), "ready\n".into()));
    metrics.shard(0).requests(3);
    assert!(ask(address, "/metrics").1.contains("chronik_requests_total{api=\"Metadata\"} 1\n"));
    assert!(ask(address, "/").1.contains("<h1>Chronik</h1>"));
    assert_eq!(ask(address, "/nothing").0, "HTTP/1.1 404 Not Found");
    metrics.process.set_state(metrics::State::Stopping);
    assert_eq!(ask(address, "/ready").1, "stopping\n");
    admin.stop();
}

#[test]
fn a_stop_is_quick_and_frees_the_port_even_while_connections_are_open() {
    let (admin, metrics) = started();
    let address = admin.local_addr();
    let mut half = TcpStream::connect(address).expect("listening");
    half.write_all(b"GET /metrics HT").expect("open");
    ask(address, "/live");
    let begun = Instant::now();
    admin.stop();
    assert!(begun.elapsed() < Duration::from_secs(5));
    let mut config = config();
    config.process.admin_bind = address;
    start(&config, metrics, Arc::default()).expect("the port is free again").stop();
}

#[test]
fn a_port_in_use_is_an_error_that_names_the_flag() {
    let (admin, metrics) = started();
    let mut config = config();
    config.process.admin_bind = admin.local_addr();
    let error = start(&config, metrics, Arc::default()).err().expect("the port is taken").to_string();
    assert!(error.contains("--admin-port"), "{error}");
    admin.stop();
}

#[test]
fn connections_that_read_no_responses_make_room_for_a_probe() {
    let (admin, _metrics) = started();
    let address = admin.local_addr();
    let mut silent: Vec<TcpStream> = (0..64).map(|_| TcpStream::connect(address).expect("listening")).collect();
    // The responses are more than the sockets hold.
    silent[0].write_all(&b"GET /page.css HTTP/1.1\r\n\r\n".repeat(2000)).expect("open");
    assert_eq!(ask(address, "/live").1, "live\n");
    let newest = silent.last_mut().expect("there are some");
    newest.write_all(b"GET /live HTTP/1.1\r\n\r\n").expect("open");
    newest.read_exact(&mut [0; 12]).expect("only the oldest was closed");
    drop(silent);
    assert_eq!(ask(address, "/live").1, "live\n");
    admin.stop();
}

/// An image of three brokers and a topic with replicas on all of them; `isr` are its in-sync replicas.
pub(super) fn image_of(isr: &[i32]) -> Arc<Image> {
    image_with_min_isr(isr, 2)
}

pub(super) fn image_with_min_isr(isr: &[i32], minimum: usize) -> Arc<Image> {
    let broker = |broker: i32| {
        Action::RegisterBroker(RegisterBroker {
            broker,
            directory_id: Id { high: 1, low: broker as u64 },
            endpoints: vec![EndpointRecord { listener: "PLAINTEXT".into(), host: "host".into(), port: 9092 }],
            ..RegisterBroker::default()
        })
    };
    let partition =
        PartitionRecord { replicas: vec![1, 2, 3], isr: isr.to_vec(), leader: isr[0], ..Default::default() };
    let configs = [("min.insync.replicas".to_owned(), minimum.to_string())].into();
    let topic = TopicRecord {
        id: Id { high: 7, low: 7 },
        name: "orders".into(),
        partitions: vec![partition],
        configs,
        ..Default::default()
    };
    let create = Action::CreateTopics(CreateTopics { topics: vec![topic] });
    let actions = [broker(1), broker(2), broker(3), create];
    let voters = [1, 2, 3].map(|id| Member::initial(BrokerId(id), None));
    let image = actions.into_iter().zip(1..).fold(Image::empty("cluster", voters), |image, (action, index)| {
        image.apply(index, &Change::new(action)).expect("it fits").0
    });
    Arc::new(image.with_controller(Some(BrokerId(1))))
}

#[test]
fn a_broker_is_stoppable_while_enough_others_are_in_sync() {
    let link = Arc::<Link>::default();
    let mut config = config();
    config.process.node_id = BrokerId(1);
    let admin = start(&config, Arc::new(Metrics::new(1)), link.clone()).expect("a free port");
    let ask = || ask(admin.local_addr(), "/stoppable");
    assert_eq!(ask().0, "HTTP/1.1 503 Service Unavailable", "nothing is known yet");
    link.images.put(image_of(&[1, 2, 3]));
    assert_eq!(ask(), ("HTTP/1.1 200 OK".into(), "stoppable\n".into()));
    link.images.put(image_of(&[1, 2]));
    let (status, text) = ask();
    assert_eq!(status, "HTTP/1.1 503 Service Unavailable");
    assert_eq!(text, "orders-0: 1 replicas would be left in sync, min.insync.replicas is 2\n");
    link.images.put(image_of(&[2, 3]));
    assert_eq!(ask().1, "stoppable\n", "it is not in sync itself");
    admin.stop();
}

#[test]
fn a_single_shard_without_memory_for_share_groups_is_a_trouble() {
    let metrics = Arc::new(Metrics::new(2));
    let reporter = report::Reporter::new(metrics.clone(), BrokerId(1));
    let mut renderer = Renderer::new(metrics.clone(), false, usize::MAX);
    metrics.shards.iter().for_each(|shard| shard.queue_memory_max.set(100));
    let is_reported = |used| {
        metrics.shard(1).queue_memory.set(used);
        let troubles = reporter.report(&Default::default(), renderer.lists()).troubles;
        troubles.iter().any(|trouble| trouble.what == "Broker 1 has little memory left for share groups")
    };
    assert_eq!([67, 68].map(is_reported), [false, true]);
}

#[test]
fn the_page_warns_of_a_transaction_that_stays_open() {
    let metrics = Arc::new(Metrics::new(2));
    let reporter = report::Reporter::new(metrics.clone(), BrokerId(1));
    let mut renderer = Renderer::new(metrics.clone(), false, usize::MAX);
    let mut warnings = |age_seconds| {
        metrics.shard(1).transaction_age.set(age_seconds);
        let troubles = reporter.report(&Default::default(), renderer.lists()).troubles;
        troubles.into_iter().map(|trouble| trouble.what).filter(|what| what.contains("transaction")).collect::<Vec<_>>()
    };
    assert_eq!(warnings(899), [""; 0]);
    assert_eq!(warnings(900), ["Broker 1 coordinates a transaction that has been open for 15 min"]);

    let partition = Arc::new(metrics::PartitionMetrics::new("orders".into(), 3));
    partition.leader.set_late_transaction(Some(0));
    metrics.shard(0).partitions.put(vec![partition.clone()]);
    assert_eq!(warnings(0), [""; 0], "only the leader reports a partition");
    partition.leader.set_isr(1, 1, false, false);
    assert!(warnings(0)[0].ends_with("stop at offset 0 of orders-3"));
}

#[test]
fn clients_and_the_metric_get_the_troubles_of_the_page_and_only_some_fail_health() {
    let (link, metrics, mut config) = (Arc::<Link>::default(), Arc::new(Metrics::new(1)), config());
    config.process.node_id = BrokerId(1);
    let admin = start(&config, metrics.clone(), link.clone()).expect("a free port");
    metrics.shard(0).transaction_age.set(900);
    metrics.shard(0).logs_offline.set(1);
    let json = futures_lite::future::block_on(link.troubles.ask(())).expect("an answer");
    let troubles: Vec<extensions::trouble::Trouble> = serde_json::from_slice(&json).expect("a list");
    let kinds = Vec::from_iter(troubles.iter().map(|it| (&*it.kind, it.fails_health())));
    assert_eq!(kinds, [("no-controller", true), ("logs-failed", true), ("transaction-open", false)]);
    let [page, scraped] = ["/", "/metrics"].map(|path| ask(admin.local_addr(), path).1);
    for it in &troubles {
        let series = format!("chronik_troubles{{kind=\"{}\",severity=\"{}\"}} 1\n", it.kind, it.severity.name());
        assert!(page.contains(&it.what) && scraped.contains(&series), "{it:?}");
    }
    admin.stop();
}

#[test]
fn advice_leaves_the_page_healthy() {
    let (link, metrics, mut config) = (Arc::<Link>::default(), Arc::new(Metrics::new(1)), config());
    config.process.node_id = BrokerId(1);
    link.images.put(image_of(&[1, 2, 3]));
    metrics.process.set_state(metrics::State::Ready);
    let partition = Arc::new(metrics::PartitionMetrics::new("orders".into(), 0));
    partition.leader.set_isr(3, 3, false, false);
    partition.leader.set_late_transaction(Some(4321));
    metrics.shard(0).partitions.put(vec![partition]);
    let admin = start(&config, metrics.clone(), link.clone()).expect("a free port");
    thread::spawn(move || {
        loop {
            futures_lite::future::block_on(link.to_peers.next()).1(Ok(r#"{"state": "ready"}"#.to_owned()));
        }
    });
    let shows = |path, parts: &[&str]| {
        let page = ask(admin.local_addr(), path).1;
        assert!(parts.iter().all(|part| page.contains(part)), "{page}");
    };
    shows("/", &["<title>Healthy", "<strong>Healthy", "open beyond every timeout"]);
    shows("/?view=transactions", &["4,321"]);
    shows("/?broker=2", &["is starting"]);
    metrics.shard(0).logs_offline.set(1);
    shows("/", &["<title>⚠ 1 problem", "<strong>In trouble"]);
    admin.stop();
}

#[test]
fn the_first_report_has_the_rates_of_a_topic() {
    let metrics = Arc::new(Metrics::new(1));
    let mut reporter = report::Reporter::new(metrics.clone(), BrokerId(1));
    let mut renderer = Renderer::new(metrics.clone(), false, usize::MAX);
    let partition = Arc::new(metrics::PartitionMetrics::new("orders".into(), 0));
    partition.counters.bytes_in.add(1000);
    metrics.shard(0).partitions.put(vec![partition]);
    let mut flows = || {
        reporter.sample(renderer.lists());
        let report =
            reporter.report(&Question { topics: vec!["orders".into()], ..Default::default() }, renderer.lists());
        report.topics["orders"].rates.map(|rates| rates.map(|rate| rate > 0.0))
    };
    assert_eq!([flows(), flows()], [Some([true, false]), Some([false, false])]);
}

#[test]
fn a_topic_keeps_its_rate_when_a_replica_leaves_and_returns() {
    let metrics = Arc::new(Metrics::new(1));
    let mut renderer = Renderer::new(metrics.clone(), false, usize::MAX);
    let mut rates = report::rates::TrafficRates::new(now());
    let [staying, leaving, returned] =
        [0, 1, 1].map(|index| Arc::new(metrics::PartitionMetrics::new("orders".into(), index)));
    let mut produced = |replicas| {
        metrics.shard(0).partitions.put(replicas);
        rates.sample(renderer.lists(), now());
        rates.active_topics().map(|(_, amounts)| amounts.produced_bytes).sum::<u64>()
    };
    leaving.counters.bytes_in.add(5000);
    assert_eq!(produced(vec![staying.clone(), leaving.clone()]), 5000);
    staying.counters.bytes_in.add(100);
    leaving.counters.bytes_in.add(20);
    assert_eq!(produced(vec![staying.clone()]), 120);
    returned.counters.bytes_in.add(3);
    assert_eq!(produced(vec![staying, returned]), 3);
}

#[test]
fn pages_say_why_a_coordinator_shows_no_group() {
    let (link, mut config) = (Arc::<Link>::default(), config());
    config.process.node_id = BrokerId(1);
    let topic = TopicRecord {
        id: Id { high: 8, low: 8 },
        name: "__consumer_offsets".into(),
        partitions: vec![PartitionRecord { replicas: vec![2], isr: vec![2], leader: 2, ..Default::default() }],
        configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
        ..Default::default()
    };
    let create = Change::new(Action::CreateTopics(CreateTopics { topics: vec![topic] }));
    link.images.put(image_of(&[1, 2, 3]).apply(5, &create).expect("it fits").0.into());
    let admin = start(&config, Arc::new(Metrics::new(1)), link.clone()).expect("a free port");
    let page = |path: &'static str, report: Option<&str>| {
        let address = admin.local_addr();
        let page = thread::spawn(move || ask(address, path).1);
        let asked = std::iter::repeat_with(|| futures_lite::future::block_on(link.to_peers.next()));
        for (_, reply) in asked.filter(|(to, _)| to.question.contains(r#""track":null"#)).take(2) {
            reply(report.map(str::to_owned).ok_or(cluster::quorum::Unanswered::Silent));
        }
        page.join().expect("a page")
    };
    assert!(page("/?group=g", None).contains("this group, but does not answer"));
    assert!(page("/?group=g", Some(r#"{"group": "Pending"}"#)).contains("still loading"));
    admin.stop();
}

#[test]
fn no_shard_is_asked_for_lag_while_the_broker_starts() {
    use futures_lite::future::{block_on, or, poll_once};
    let link = Arc::<Link>::default();
    let admin = start(&config(), Arc::new(Metrics::new(2)), link.clone()).expect("a free port");
    let is_answered = async { link.from_peers.ask(r#"{"logs": {"Ends": []}}"#.into()).await.is_some() };
    let is_passed_on = async {
        drop(link.ends.next().await);
        false
    };
    assert!(block_on(or(is_answered, is_passed_on)));
    assert!(block_on(poll_once(link.groups.next())).is_none());
    admin.stop();
}
