//! Tests of the transport over a simulated network: elections, snapshots in pieces, lost connections, voters that are
//! bound late.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use metadata::controller::{BrokerRegistration, NewTopic, Rules};
use metadata::image::Endpoint;
use metadata::image::{Member, PeerAddress};
use metadata::request::{CreateTopics, Heartbeat, RegisterBroker, Reply, Request, SubmitError};
use model::BrokerId;
use model::injected::InjectedFaults;
use net::stream::sim::{SimNet, SimNetOptions};
use runtime::Rt;
use runtime::sim::{SimExecutor, SimRuntime};
use storage::disk::{Disk, SimDisk, SimDiskOptions};
use uuid::Uuid;

use super::{Control, Peers, Transport};
use crate::node::{Node, NodeOptions};
use crate::peer::hello::Purpose;
use crate::peer::{Local, receive};
use crate::raft_log::Identity;

const SECOND_NS: u64 = 1_000_000_000;
const PORT: u16 = 9192;
/// Longer than entries are kept for a silent member.
const GONE: Duration = Duration::from_secs(6);

struct Process {
    executor: SimExecutor,
    rt: Rt,
    disk: SimDisk,
    running: Option<(Rc<Node>, Rc<Control>)>,
}

struct Group {
    runtime: SimRuntime,
    net: SimNet,
    members: Vec<Process>,
    /// Brokers that did not answer when the group was created, so that their data directories are not known yet.
    unbound: Vec<i32>,
}

fn ip(node: i32) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, u8::try_from(node).unwrap() + 1).into()
}

fn directory(node: i32) -> Uuid {
    Uuid::from_u64_pair(9, node as u64)
}

fn rules() -> Rules {
    Rules {
        partitions_default: 1,
        replication_factor_default: 1,
        min_insync_replicas_default: 1,
        changed: Default::default(),
        session: Duration::from_secs(3600),
        balance_interval: None,
        balancer: metadata::controller::balancer::BalancerSettings::OFF,
        memory_bytes: u64::MAX,
        check_topic_config: |_, _| Ok(()),
        check_topic_configs: |_| Ok(()),
        check_broker_config: |_, _| Ok(()),
        group_bounds: Default::default(),
        list_default: |_| None,
        injected: InjectedFaults::default(),
    }
}

impl Group {
    /// Three members that are not running yet.
    fn new(seed: u64, unbound: &[i32]) -> Group {
        let runtime = SimRuntime::new(seed);
        let net = SimNet::new(seed, SimNetOptions::default());
        let members = (0..3)
            .map(|n| {
                let (executor, rt) = runtime.new_executor("metadata");
                Process { executor, rt, disk: SimDisk::new(seed + n, SimDiskOptions::default()), running: None }
            })
            .collect();
        Group { runtime, net, members, unbound: unbound.to_vec() }
    }

    fn start(&mut self, member: i32) {
        let local = Local {
            cluster_id: Some("c".into()),
            node: BrokerId(member),
            directory_id: directory(member),
            holds_upgrade: false,
        };
        let identity = Identity { cluster_id: "c".into(), node_id: BrokerId(member), directory_id: directory(member) };
        let known = |node: &i32| (!self.unbound.contains(node)).then(|| directory(*node));
        let voters = (0..3).map(|node| Member::initial(BrokerId(node), known(&node))).collect();
        let options = NodeOptions {
            initial_voters: Some(voters),
            has_peer_listener: true,
            snapshot_entries: 10,
            ..NodeOptions::standalone(identity, rules())
        };
        let others = (0..3).filter(|other| *other != member);
        let addresses: BTreeMap<_, _> =
            others.map(|node| (BrokerId(node), PeerAddress { host: ip(node).to_string(), port: PORT })).collect();
        let place = &self.members[member as usize];
        let (rt, disk, net) = (place.rt.clone(), Disk::Sim(place.disk.clone()), self.net.host(ip(member)));
        let started = self.spawn(member, async move {
            let node = Node::open(rt.clone(), disk, Path::new("/data/metadata"), options).await.unwrap();
            let peers = Rc::new(Peers::new(rt.clone(), net.clone(), local.clone(), addresses));
            let transport = Transport::start(node.clone(), peers.clone());
            let control = Control::new(node.clone(), peers);
            rt.spawn(listen(rt.clone(), net, local, transport, control.clone()));
            (node, control)
        });
        self.run_until(|_| started.borrow().is_some());
        self.members[member as usize].running = started.borrow_mut().take();
    }

    fn kill(&mut self, member: i32) {
        self.net.crash_host(ip(member));
        let killed = &mut self.members[member as usize];
        killed.disk.crash(member as u64);
        self.runtime.kill_executor(killed.executor);
        killed.running = None;
        (killed.executor, killed.rt) = self.runtime.new_executor("metadata");
    }

    fn spawn<T: 'static>(&self, member: i32, future: impl Future<Output = T> + 'static) -> Rc<RefCell<Option<T>>> {
        let result = Rc::new(RefCell::new(None));
        let place = result.clone();
        self.members[member as usize].rt.spawn(async move {
            let value = future.await;
            place.borrow_mut().replace(value);
        });
        result
    }

    fn run_until(&self, reached: impl Fn(&Group) -> bool) {
        let end_ns = self.runtime.now_ns() + 30 * SECOND_NS;
        loop {
            self.runtime.run_ready();
            if reached(self) {
                return;
            }
            let disks = self.members.iter().filter_map(|member| member.disk.next_due());
            let due = [self.runtime.next_due(), self.net.next_due()].into_iter().flatten().chain(disks).min();
            let due_ns = due.expect("ticks never end").max(self.runtime.now_ns());
            assert!(due_ns < end_ns, "it does not come to that");
            self.members.iter().for_each(|member| member.disk.run_due(due_ns));
            self.net.run_due(due_ns);
            self.runtime.run_due(due_ns);
        }
    }

    fn pause(&self, time: Duration) {
        let until_ns = self.runtime.now_ns() + u64::try_from(time.as_nanos()).unwrap();
        self.run_until(|group| group.runtime.now_ns() >= until_ns);
    }

    fn node(&self, member: i32) -> &Rc<Node> {
        &self.members[member as usize].running.as_ref().unwrap().0
    }

    fn controller(&self) -> Option<i32> {
        let leads = |member: &Process| member.running.as_ref().is_some_and(|(node, _)| node.is_controller());
        self.members.iter().position(leads).map(|member| member as i32)
    }

    fn elect(&self) -> i32 {
        self.run_until(|group| group.controller().is_some());
        self.controller().unwrap()
    }

    /// Sends a request to a member, and repeats it while there is no controller.
    fn ask(&self, member: i32, request: Request) -> Result<Reply, SubmitError> {
        loop {
            let control = self.members[member as usize].running.as_ref().unwrap().1.clone();
            let request = request.clone();
            let call = self.spawn(member, async move { control.ask(request).await });
            self.run_until(|_| call.borrow().is_some());
            match call.take().unwrap() {
                Err(SubmitError::NotController { .. }) => {
                    self.pause(Duration::from_millis(50));
                }
                outcome => return outcome,
            }
        }
    }

    fn register(&self, member: i32) {
        let endpoint = Endpoint { listener: "PLAINTEXT".into(), host: "h".into(), port: 9092 };
        let registration = BrokerRegistration {
            broker: BrokerId(member),
            directory_id: directory(member),
            endpoints: vec![endpoint],
            rack: None,
            peer: None,
            shards: 1,
            is_copy: false,
        };
        let broker = BrokerId(member);
        let Ok(Reply::RegisterBroker(Ok(epoch))) = self.ask(member, RegisterBroker { registration }.into()) else {
            panic!("it is registered")
        };
        let applied = u64::MAX >> 1;
        self.ask(
            member,
            Heartbeat {
                broker,
                epoch,
                wants_to_leave: false,
                applied,
                stalled_followers: Vec::new(),
                sheds_leaders: false,
                disk: Default::default(),
            }
            .into(),
        )
        .unwrap();
    }

    /// Creates a topic with a config of `bytes` bytes that do not compress.
    fn create(&self, member: i32, name: &str, bytes: usize) {
        let noise = std::iter::repeat_with(|| char::from(b'!' + (self.members[0].rt.random_u64() % 90) as u8));
        let topic = NewTopic {
            name: name.into(),
            partitions: -1,
            replication_factor: -1,
            configs: vec![("c".into(), Some(noise.take(bytes).collect()))],
            ..NewTopic::default()
        };
        match self.ask(member, CreateTopics { topics: vec![topic], validate_only: false }.into()) {
            Ok(Reply::CreateTopics(outcomes)) => assert!(outcomes[0].1.is_ok(), "{outcomes:?}"),
            other => panic!("{other:?}"),
        }
    }

    fn all_at_one_version(&self) -> bool {
        let versions =
            self.members.iter().map(|member| member.running.as_ref().map(|(node, _)| node.image().version()));
        let versions: Vec<u64> = versions.flatten().collect();
        versions.iter().all(|version| *version == versions[0])
    }
}

async fn listen(rt: Rt, net: net::stream::Net, local: Local, transport: Rc<Transport>, control: Rc<Control>) {
    let listener = net.listen((Ipv4Addr::UNSPECIFIED, PORT).into(), 16).unwrap();
    while let Ok(accepted) = listener.accept().await {
        let (transport, control, local, on) = (transport.clone(), control.clone(), local.clone(), rt.clone());
        rt.spawn(async move {
            let Ok(incoming) = receive(&on, accepted, &local, None).await else { return };
            match (incoming.hello.purpose, transport.admit(&incoming.hello).await) {
                (Purpose::Control, _) => {
                    let version = incoming.version();
                    if let Ok((read, write)) = incoming.welcome(&local).await {
                        control.serve(read, write, version).await;
                    }
                }
                (Purpose::Bootstrap, _) => _ = incoming.welcome(&local).await,
                (_, Ok(raft_id)) => {
                    let hello = incoming.hello.clone();
                    if let Ok((read, _write)) = incoming.welcome(&local).await {
                        let _ended = transport.receive(raft_id, &hello, read).await;
                    }
                }
                (_, Err(reason)) => _ = incoming.refuse(reason).await,
            }
        });
    }
}

#[test]
fn every_member_answers_a_request_after_it_has_applied_the_change() {
    for seed in 0..10 {
        let mut group = Group::new(seed, &[]);
        (0..3).for_each(|member| group.start(member));
        group.register(0);
        for member in 0..3 {
            let name = format!("t{member}");
            group.create(member, &name, 10);
            assert!(group.node(member).image().topic_by_name(&name).is_some(), "seed {seed}");
        }
    }
}

/// A group, its leader, and a member that was killed before 40 topics of 300 kB were created. The log no longer has
/// those entries.
fn with_one_far_behind(seed: u64) -> (Group, i32, i32) {
    let mut group = Group::new(seed, &[]);
    (0..3).for_each(|member| group.start(member));
    let leader = group.elect();
    group.register(leader);
    let behind = (leader + 1) % 3;
    group.kill(behind);
    group.pause(GONE);
    for n in 0..40 {
        group.create(leader, &format!("t{n}"), 300_000);
    }
    (group, leader, behind)
}

/// Sessions last an hour here, and the election timeout (`ELECTION_TICKS`) is at least a second. Any faster reaction to
/// the process's exit must therefore come from the refused connection.
#[test]
fn a_broker_whose_port_refuses_is_fenced_and_replaced_at_once() {
    for seed in 0..10 {
        let mut group = Group::new(seed, &[]);
        (0..3).for_each(|member| group.start(member));
        (0..3).for_each(|member| group.register(member));
        // A member that dialed another one too early tries again after at most a second.
        group.pause(Duration::from_secs(2));
        let controller = group.elect();
        let follower = (controller + 1) % 3;
        let last = (controller + 2) % 3;
        let is_fenced = |group: &Group, by: i32, broker: i32| !group.node(by).image().lives(BrokerId(broker));
        let killed_ns = group.runtime.now_ns();
        group.kill(follower);
        group.run_until(|group| is_fenced(group, last, follower));
        assert!(group.runtime.now_ns() - killed_ns < SECOND_NS / 10, "seed {seed}");
        assert_eq!(group.controller(), Some(controller), "seed {seed}");
        group.start(follower);
        group.register(follower);
        group.run_until(Group::all_at_one_version);
        let killed_ns = group.runtime.now_ns();
        group.kill(controller);
        group.run_until(|group| is_fenced(group, last, controller));
        assert!(group.runtime.now_ns() - killed_ns < SECOND_NS / 4, "seed {seed}");
        assert!(!is_fenced(&group, last, follower) && !is_fenced(&group, last, last), "seed {seed}");
    }
}

#[test]
fn a_snapshot_for_a_lagging_member_causes_no_election() {
    for seed in 0..5 {
        let (mut group, leader, behind) = with_one_far_behind(seed);
        let term = group.node(leader).stats().term;
        group.start(behind);
        group.run_until(Group::all_at_one_version);
        assert_eq!(group.node(behind).image().topic_count(), 40, "seed {seed}");
        assert_eq!((group.controller(), group.node(leader).stats().term), (Some(leader), term), "seed {seed}");
        // After the snapshot, the member accepts requests like any other.
        group.create(behind, "after", 10);
    }
}

#[test]
fn a_snapshot_whose_stream_breaks_is_sent_again() {
    for seed in 0..5 {
        let (mut group, leader, behind) = with_one_far_behind(seed);
        group.start(behind);
        for _ in 0..6 {
            group.pause(Duration::from_millis(20));
            group.net.reset_between(ip(leader), ip(behind));
        }
        group.run_until(Group::all_at_one_version);
        assert_eq!(group.node(behind).image().topic_count(), 40, "seed {seed}");
    }
}

#[test]
fn a_missing_voter_is_bound_when_it_first_starts_and_then_votes() {
    for seed in 0..10 {
        let mut group = Group::new(seed, &[2]);
        [0, 1].into_iter().for_each(|member| group.start(member));
        group.register(0);
        group.start(2);
        let bound = |group: &Group, member: i32| {
            group.node(member).image().voter(BrokerId(2)).unwrap().directory_id == Some(directory(2))
        };
        group.run_until(|group| (0..3).all(|member| bound(group, member)));
        group.register(2);
        let leader = group.elect();
        let other = (0..3).find(|member| *member != 2 && *member != leader).unwrap_or(0);
        group.kill(other);
        group.create(2, "by-two", 10);
        assert_eq!(group.node(2).image().topic_count(), 1, "seed {seed}");
    }
}

#[test]
fn an_isolated_controller_is_replaced_and_catches_up_later() {
    for seed in 0..10 {
        let mut group = Group::new(seed, &[]);
        (0..3).for_each(|member| group.start(member));
        let leader = group.elect();
        group.register(leader);
        let others: Vec<i32> = (0..3).filter(|member| *member != leader).collect();
        for other in &others {
            group.net.cut(ip(leader), ip(*other));
            group.net.cut(ip(*other), ip(leader));
        }
        group.run_until(|group| others.iter().any(|member| group.node(*member).is_controller()));
        group.run_until(|group| !group.node(leader).is_controller());
        let next = *others.iter().find(|member| group.node(**member).is_controller()).unwrap();
        group.create(next, "meanwhile", 10);
        group.net.heal_all();
        group.run_until(Group::all_at_one_version);
        assert_eq!(group.node(leader).image().topic_count(), 1, "seed {seed}");
    }
}

#[test]
fn a_controller_that_stops_does_not_tell_a_caller_that_its_own_node_does() {
    let mut group = Group::new(1, &[]);
    (0..3).for_each(|member| group.start(member));
    let controller = group.elect();
    let (other, node) = ((controller + 1) % 3, group.node(controller).clone());
    group.register(other);
    group.spawn(controller, async move { node.stop().await });
    let epoch = group.node(other).image().brokers()[&BrokerId(other)].epoch;
    let beat = Heartbeat {
        broker: BrokerId(other),
        epoch,
        wants_to_leave: false,
        applied: 0,
        stalled_followers: Vec::new(),
        sheds_leaders: false,
        disk: Default::default(),
    };
    assert_eq!(group.ask(other, beat.into()), Err(SubmitError::Unknown));
}
