//! The clients of a run: which there are, and what they have in common.
//!
//! *Not here*: what each kind of client does (the submodules).

pub(crate) mod access;
mod commit;
mod consume;
mod drain;
pub(crate) mod import;
mod inspect;
mod late;
mod leaders;
mod member;
mod nearby;
mod produce;
pub(crate) mod queue;
mod reassign;
pub(crate) mod reconfigure;
mod recreate;
mod relocate;
pub(crate) mod rpc;
mod switch;
mod tenant;
mod tiering;
mod transactions;
mod vote;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kafka_client::requests;
use kafka_protocol::messages::TopicName;
use net::stream::Net;
use runtime::Rt;

use crate::check::Checker;
use crate::check::history::Topic;
use crate::mix::{Feature, Mix, Tiered};
use crate::process::Running;
use crate::status::{Phase, Status};
use crate::trace::Trace;
use crate::wire::Wire;
use crate::world::{Boot, Process, SECOND};
use import::ImportFaults;
use leaders::Leaders;
use member::Member;

const MEMBERS: usize = 4;
const GUESTS: usize = 2;

pub(crate) struct Clients {
    pub mix: Rc<Mix>,
    /// The plain topic comes first.
    pub topics: Vec<Rc<Topic>>,
    pub addresses: Vec<SocketAddr>,
    /// When the newest process of each broker started.
    pub started_ns: Vec<Rc<Cell<u64>>>,
    pub running: Vec<Running>,
    pub status: Status,
    pub injected: ImportFaults,
}

impl Clients {
    fn client(&self, process: &Process, trace: &Trace, topic: &Rc<Topic>, name: String) -> Client {
        Client {
            rt: process.executors[0].clone(),
            net: process.net.clone(),
            trace: trace.clone(),
            name,
            mix: self.mix.clone(),
            status: self.status.clone(),
            topic: topic.clone(),
            running: self.running.clone(),
            leaders: RefCell::new(Leaders::new(self.addresses.clone())),
        }
    }

    /// The process that runs all clients of the mix, on one executor.
    pub(crate) fn boot(self, trace: Trace) -> Boot {
        Rc::new(move |process: Process| {
            let client = |topic: &Rc<Topic>, name: String| self.client(&process, &trace, topic, name);
            for topic in &self.topics {
                let name = topic.mix.name;
                for number in 0..topic.mix.idempotent_producers + topic.mix.plain_producers {
                    client(topic, format!("{name} producer {number}"))
                        .spawn(Phase::Calm, |it| produce::run(it, number));
                }
                for number in 0..topic.mix.consumers {
                    client(topic, format!("{name} consumer {number}")).spawn(Phase::LastRead, consume::run);
                }
                if topic.mix.is_transactional {
                    for (index, id) in transactions::IDS.into_iter().enumerate() {
                        client(topic, id.into()).spawn(Phase::Calm, |it| transactions::run(it, index));
                    }
                    client(topic, "rival".into()).spawn(Phase::Calm, transactions::rival);
                    client(topic, "sampler".into()).spawn(Phase::LastRead, transactions::sample::run);
                    client(topic, "auditor".into()).spawn(Phase::LastRead, transactions::check_last_offset);
                } else if topic.take_over.is_some() {
                    import::spawn(|name| client(topic, name), self.injected);
                } else if self.mix.has(Feature::FollowerReads) {
                    client(topic, format!("{name} rack consumer")).spawn(Phase::Slips, nearby::run);
                }
                if self.mix.queue.topic == name {
                    queue::spawn(|name| client(topic, name));
                }
                if matches!(topic.mix.tiered, Tiered::Later | Tiered::ByTurns) {
                    client(topic, format!("{name} switcher")).spawn(Phase::Slips, tiering::switch);
                }
                if self.mix.moves_between_dirs {
                    client(topic, format!("{name} mover")).spawn(Phase::Slips, relocate::run);
                }
                if self.mix.has(Feature::ConfigChanges) {
                    client(topic, format!("{name} admin")).spawn(Phase::Slips, reconfigure::run);
                }
            }
            let plain = &self.topics[0];
            if self.mix.has(Feature::Groups) {
                let ledger = Rc::default();
                for number in 0..MEMBERS {
                    let run = |client| Member { client, ledger: Rc::clone(&ledger) }.run();
                    client(plain, format!("member {number}")).spawn(Phase::Calm, run);
                }
                client(plain, "committer".into()).spawn(Phase::LastRead, commit::run);
            }
            for topic in self.mix.internal_topics().filter(|_| self.mix.has(Feature::TinySegments)) {
                client(plain, format!("{topic} admin")).spawn(Phase::Calm, |it| reconfigure::shrink(it, topic));
            }
            if self.mix.has(Feature::Reassignment) {
                client(plain, "mover".into()).spawn(Phase::Slips, reassign::run);
            }
            if self.mix.has(Feature::Sites) {
                client(plain, "sites' admin".into()).spawn(Phase::Slips, switch::run);
            }
            if self.mix.has(Feature::VoterChanges) {
                client(plain, "voters' admin".into()).spawn(Phase::Slips, vote::run);
            }
            if self.mix.has(Feature::Cluster) {
                client(plain, "voters' inspector".into()).spawn(Phase::Calm, vote::await_full_quorum);
            }
            if self.mix.has(Feature::Balance) {
                client(plain, "drainer".into()).spawn(Phase::Slips, drain::run);
            }
            if self.mix.removes_brokers() {
                client(plain, "remover".into()).spawn(Phase::Slips, drain::remove);
            }
            if self.mix.has(Feature::Security) {
                let ledger = access::Ledger::new(&self.addresses, &self.started_ns);
                client(plain, "operator".into()).spawn(Phase::Slips, |it| access::administer(it, ledger.clone()));
                for number in 0..GUESTS {
                    client(plain, format!("guest {number}"))
                        .spawn(Phase::Slips, |it| access::visit_often(it, ledger.clone()));
                }
                client(plain, "last guest".into()).spawn(Phase::LastRead, |it| access::visit_last(it, ledger));
            }
            if self.mix.breaks_only_the_store() {
                client(plain, "prober".into()).spawn(Phase::Slips, tiering::probe);
            }
            if self.mix.has(Feature::Tenant) {
                client(plain, "tenant".into()).spawn(Phase::Calm, tenant::run);
            }
            if self.mix.has(Feature::TopicDeletion) {
                recreate::spawn(|name| client(plain, name));
            }
        })
    }
}

struct Client {
    rt: Rt,
    net: Net,
    trace: Trace,
    name: String,
    mix: Rc<Mix>,
    status: Status,
    topic: Rc<Topic>,
    /// Only for the checkers.
    running: Vec<Running>,
    leaders: RefCell<Leaders>,
}

impl Client {
    /// Starts the client's work, which must end in the phase `finishes_in`.
    fn spawn<F: Future<Output = ()> + 'static>(self, finishes_in: Phase, work: impl FnOnce(Client) -> F) {
        let (rt, status, name) = (self.rt.clone(), self.status.clone(), self.name.clone());
        status.on_started(&name, finishes_in);
        let work = work(self);
        rt.spawn(async move {
            work.await;
            status.on_finished(&name);
        });
    }

    fn topic_name(&self) -> TopicName {
        requests::topic_name(self.topic.mix.name)
    }

    async fn connect_to(&self, address: SocketAddr) -> Result<Wire> {
        Wire::connect(&self.rt, &self.net, address).await
    }

    async fn connect_to_any(&self) -> Result<Wire> {
        let address = self.leaders.borrow().bootstrap(self.rt.random_u64());
        self.connect_to(address).await
    }

    async fn connect_to_coordinator(&self, group: &str) -> Result<Wire> {
        self.connect_to_coordinator_of(0, group).await
    }

    async fn connect_to_coordinator_of(&self, key_type: i8, key: &str) -> Result<Wire> {
        let request = requests::find_group_coordinator(key).with_key_type(key_type);
        let found = self.connect_to_any().await?.ask(&request, 2).await?;
        ensure!(found.error_code == 0, "FindCoordinator: error {}", found.error_code);
        self.connect_to(SocketAddr::new(found.host.parse()?, u16::try_from(found.port)?)).await
    }

    /// Connects to the leader of a partition. If the topic is missing, this creates it, and then fails: the caller must
    /// try again.
    async fn connect(&self, partition: i32) -> Result<Wire> {
        if self.leaders.borrow().address(partition).is_none() {
            let (topic, mut wire) = (&self.topic.mix, self.connect_to_any().await?);
            let Some(metadata) = rpc::metadata(&mut wire, topic.name).await? else {
                ensure!(self.status.phase() != Phase::Slips, "the operator may have deleted {}", topic.name);
                // A topic that is created at once would have all its leaders on the first broker.
                ensure!(self.rt.now().0 > 2 * SECOND || self.mix.brokers == 1, "waits for all brokers");
                let configs = topic.configs.iter().map(|(name, values)| (*name, values[0].as_str()));
                rpc::create_topic(&mut wire, &self.mix, topic.name, topic.partitions, configs).await?;
                bail!("{} is created", topic.name)
            };
            self.leaders.borrow_mut().on_metadata(&metadata);
        }
        let address = self.leaders.borrow().address(partition);
        self.connect_to(address.with_context(|| format!("{partition} has no leader"))?).await
    }

    /// Runs a fetch of committed offsets, and fails if the topic was deleted meanwhile: it then has none.
    async fn while_listed<T>(&self, fetch: impl Future<Output = Result<T>>) -> Result<T> {
        let (began_ns, fetched) = (self.rt.now().0, fetch.await?);
        ensure!(self.status.is_listed_since(self.topic.mix.name, began_ns), "the topic was deleted");
        Ok(fetched)
    }

    async fn committed(&self, wire: &mut Wire, group: &str, partitions: &[i32]) -> Result<Vec<(i32, i64)>> {
        self.while_listed(rpc::committed(wire, group, self.topic.mix.name, partitions)).await
    }

    /// A request to the partition's leader failed: the next connection looks for the leader again.
    fn on_lost(&self, partition: i32) {
        self.leaders.borrow_mut().on_lost(partition);
    }

    /// The newest leader epoch that this client knows; -1: none.
    fn leader_epoch(&self, partition: i32) -> i32 {
        self.leaders.borrow().leader_epoch(partition).unwrap_or(-1)
    }

    /// The offset below which the leader that this client knows must know that all records are deleted.
    fn deleted_end(&self, partition: i32) -> i64 {
        self.topic.history(partition).borrow().deleted.end(self.leader_epoch(partition))
    }

    /// The leader returned the log start. `deleted_end` is the value of [`Client::deleted_end`] when the request was
    /// sent.
    fn on_log_start(&self, partition: i32, log_start: i64, deleted_end: i64) {
        let outcome = self.topic.history(partition).borrow_mut().deleted.on_log_start(log_start, deleted_end);
        self.check(Checker::DeletedRecords, partition, outcome);
    }

    /// Reports the outcome of a check of a partition.
    fn check(&self, checker: Checker, partition: i32, outcome: Result<()>) {
        if outcome.is_err() {
            self.status.note(checker.of(&format!("{} for {}", self.topic.name_of(partition), self.name), outcome));
        }
    }

    fn log(&self, what: fmt::Arguments<'_>) {
        self.trace.log(self.rt.now().0, &self.name, what);
    }

    fn random(&self, below: u64) -> u64 {
        self.rt.random_u64() % below
    }

    async fn pause(&self, ms_max: u64) {
        self.rt.sleep(Duration::from_millis(self.random(ms_max))).await;
    }

    /// Logs an error, and waits before the next attempt.
    async fn back_off(&self, error: &anyhow::Error) {
        self.log(format_args!("{error:#}"));
        self.pause(200).await;
    }

    /// Whether a producer repeats its batches on the same connection, as real ones do if the leader has not changed.
    fn retries_in_place(&self, error_code: i16) -> bool {
        error_code == kafka_protocol::ResponseError::NotLeaderOrFollower.code() && self.random(2) == 0
    }

    /// Waits while the brokers are to be left idle. Returns whether the last read is due.
    async fn await_turn(&self) -> bool {
        while self.status.phase() == Phase::Idle {
            self.pause(200).await;
        }
        self.status.phase() == Phase::LastRead
    }
}
