//! Transcripts of a leader. Broker 1 leads; times are in ms; `incarnation` is the broker epoch, 1 until `register`
//! changes it.
//!
//! ```text
//! > lead 5 replicas=1,2,3 isr=1,2 min=2 start=0 high=3 flushed=5 end=5 epochs=0:0,3:2 lag=10000 records=100
//! > lead 5 replicas=1,2,3 isr=1 elr=2 probation=2000     waits that long for fenced brokers
//! > produce 7 acks=-1 records=2 deadline=100       ticket 7 waits for other replicas until 100
//! > produce 8 acks=1 deadline=100 stall=30000      ticket 8 waits for the leader's own flush, unless that stalls for 30000
//! > again 8 acks=-1 3..5                           ticket 8 is a duplicate of records that were appended before
//! > open 2 end=3 epoch=4 session=1 incarnation=1 leader_epoch=5 [objects]
//! > ack 2 7 session=1 incarnation=1 leader_epoch=5   options default to the current values; opens a session first
//! > deleted 2 7 session=1                          broker 2 reports its log start
//! > confirm 7                                      may a deletion of the records below 7 be answered?
//! > passes 6 1                                     is the high watermark kept in this leader and partition epoch?
//! > close 2
//! > isr 1,2,3 [elr=3]                              new metadata with this committed ISR
//! > answer Committed | Refused | Superseded | Unknown [partition_epoch=0]     Committed: the metadata arrives first
//! > answer Early                                   committed, but the metadata arrives later
//! > time 100 patience=2000                        no controller is known
//! > fence 2 | register 2 7 | min 1 | flush 7 | trim 3 | time 100 | resign NotLeader | park 1 | leave 1
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use model::epochs::EpochCache;
use model::injected::InjectedFaults;
use model::replication::{ReplicaAck, ReplicaLogStart, SessionRequest};
use model::{
    BrokerEpoch, BrokerId, IsrAnswer, IsrProposal, LeaderEpoch, Monotonic, PartitionEpoch, PartitionId, TopicId,
};

use super::{Input, ReplicaInput, offsets};
use crate::WatchTicket;
use crate::isr::{AssignedReplica, Assignment};
use crate::leader::Leadership;
use crate::offsets::{FlushedEndOffset, LogEndOffset, LogStartOffset};
use crate::produce_waiters::Waiter;
use crate::replica::LagLimits;
use crate::replica::Mode;
use crate::{AckError, Acknowledged, Acks, Effect, Effects, Leader, ProduceTicket};

#[derive(Default)]
pub(super) struct Stage {
    leader: Option<Leader>,
    now: i64,
    epochs: EpochCache,
    replicas: Vec<BrokerId>,
    isr: Vec<BrokerId>,
    elr: Vec<BrokerId>,
    adding: Vec<BrokerId>,
    removing: Vec<BrokerId>,
    distant: Vec<BrokerId>,
    copying: Vec<BrokerId>,
    partition_epoch: i32,
    reassigned_epoch: i32,
    live: BTreeMap<BrokerId, Option<BrokerEpoch>>,
    sessions: BTreeMap<BrokerId, u32>,
    proposal: Option<IsrProposal>,
}

impl super::Stage for Stage {
    fn perform(&mut self, input: &Input) -> String {
        let mut fx = Effects::new();
        let mut text = match input.verb {
            "lead" => self.lead(input),
            "produce" => self.produce(input, &mut fx),
            "again" => {
                let (base, end) = input.word(2).split_once("..").unwrap();
                self.wait(input, (base.parse().unwrap(), end.parse().unwrap()), &mut fx)
            }
            "open" => self.open(input, &mut fx),
            "ack" => self.ack(input, &mut fx),
            "deleted" => self.deleted(input, &mut fx),
            "confirm" => format!("confirmed: {}\n", self.leader.as_mut().unwrap().confirm_deletion(input.number(0))),
            "passes" => {
                let leader_epoch = LeaderEpoch(input.number(0) as i32);
                let partition_epoch = PartitionEpoch(input.number(1) as i32);
                format!(
                    "{}\n",
                    self.leader.as_ref().unwrap().carries_high_watermark_over(leader_epoch, partition_epoch)
                )
            }
            "isr" => {
                self.isr = brokers(input.word(0));
                self.elr = input.text("elr").map_or(Vec::new(), brokers);
                self.partition_epoch += 1;
                self.assign(&mut fx)
            }
            "replicas" => {
                self.replicas = brokers(input.word(0));
                self.adding = input.text("adding").map_or(Vec::new(), brokers);
                self.removing = input.text("removing").map_or(Vec::new(), brokers);
                self.partition_epoch += 1;
                self.reassigned_epoch = input.value("since").map_or(self.reassigned_epoch, |epoch| epoch as i32);
                self.adding.iter().for_each(|broker| _ = self.live.insert(*broker, Some(BrokerEpoch(1))));
                self.assign(&mut fx)
            }
            "answer" => self.answer(input, &mut fx),
            "fence" => {
                self.live.insert(broker(input.word(0)), None);
                self.assign(&mut fx)
            }
            "register" => {
                self.live.insert(broker(input.word(0)), Some(BrokerEpoch(input.number(1))));
                self.assign(&mut fx)
            }
            "moved" => {
                self.leader.as_mut().unwrap().on_streams_moved(&[broker(input.word(0))], ms(self.now));
                String::new()
            }
            "time" => {
                self.now = input.number(0);
                let leader = self.leader.as_mut().unwrap();
                let now = ms(self.now);
                match input.value("patience") {
                    None => leader.on_tick(now, &mut fx),
                    Some(patience) => {
                        leader.on_tick_without_controller(now, Duration::from_millis(patience as u64), &mut fx);
                    }
                }
                String::new()
            }
            _ => self.tell(input, &mut fx),
        };
        fx.into_iter().for_each(|effect| self.describe(effect, &mut text));
        text + &self.state()
    }
}

impl Stage {
    fn lead(&mut self, input: &Input) -> String {
        let offsets = input.offsets();
        let leader_epoch = LeaderEpoch(input.number(0) as i32);
        *self = Stage { epochs: input.epochs(), ..Stage::default() };
        self.replicas = brokers(input.text("replicas").unwrap());
        self.isr = brokers(input.text("isr").unwrap());
        self.elr = input.text("elr").map_or(Vec::new(), brokers);
        self.distant = input.text("distant").map_or(Vec::new(), brokers);
        self.copying = input.text("copying").map_or(Vec::new(), brokers);
        self.live = self.replicas.iter().map(|broker| (*broker, Some(BrokerEpoch(1)))).collect();
        self.epochs.assign(leader_epoch, offsets.log_end().0);
        let partition = PartitionId { topic_id: TopicId(uuid::Uuid::nil()), partition: 0 };
        let time = Duration::from_millis(input.value("lag").unwrap_or(10_000) as u64);
        let lag_limits = LagLimits {
            time,
            records: input.value("records"),
            slow: input.value("slow").map(|margin| Duration::from_millis(margin as u64)),
        };
        let leadership = Leadership {
            partition,
            broker: BrokerId(1),
            leader_epoch,
            lag_limits,
            probation: input.value("probation").map(|patience| Duration::from_millis(patience as u64)),
            injected: InjectedFaults::default(),
        };
        let min = input.value("min").unwrap_or(1) as usize;
        self.leader = Some(Leader::new(leadership, offsets, &self.assignment(), min, ms(0)));
        String::new()
    }

    fn assignment(&self) -> Assignment {
        let assigned = |broker: &BrokerId| AssignedReplica {
            mode: match broker {
                _ if self.copying.contains(broker) => Mode::Copying,
                _ if self.distant.contains(broker) => Mode::Distant,
                _ => Mode::Local,
            },
            broker: *broker,
            in_sync: self.isr.contains(broker),
            is_eligible_leader: self.elr.contains(broker),
            is_adding: self.adding.contains(broker),
            fails_with_leader: false,
            is_in_other_site: false,
            is_removing: self.removing.contains(broker),
            live_as: self.live[broker],
        };
        let replicas = self.replicas.iter().map(assigned).collect();
        Assignment {
            partition_epoch: PartitionEpoch(self.partition_epoch),
            reassigned_epoch: PartitionEpoch(self.reassigned_epoch),
            wants_standby: false,
            replicas,
        }
    }

    fn assign(&mut self, fx: &mut Effects) -> String {
        let assignment = self.assignment();
        self.leader.as_mut().unwrap().on_assignment(&assignment, ms(self.now), fx);
        String::new()
    }

    fn produce(&mut self, input: &Input, fx: &mut Effects) -> String {
        let leader = self.leader.as_mut().unwrap();
        if let Err(error) = leader.admit(acks(input)) {
            return format!("ticket {}: {error:?}, nothing is appended\n", input.word(0));
        }
        let base = leader.offsets().log_end().0;
        let end = base + input.value("records").unwrap_or(1);
        leader.on_appended(LogEndOffset(end), ms(self.now));
        self.wait(input, (base, end), fx)
    }

    fn wait(&mut self, input: &Input, (base_offset, end_offset): (i64, i64), fx: &mut Effects) -> String {
        let leader = self.leader.as_mut().unwrap();
        if let Err(error) = leader.admit(acks(input)) {
            return format!("ticket {}: {error:?}\n", input.word(0));
        }
        let deadline = ms(input.value("deadline").unwrap_or(1_000_000_000));
        let flush_patience = Duration::from_millis(input.value("stall").unwrap_or(0) as u64);
        let ticket = ProduceTicket(input.number(0) as u64);
        let log_append_time_ms = None;
        let waiter = Waiter { ticket, base_offset, end_offset, log_append_time_ms, deadline, flush_patience };
        leader.on_waiter(acks(input), waiter, fx);
        String::new()
    }

    fn open(&mut self, input: &Input, fx: &mut Effects) -> String {
        let broker = broker(input.word(0));
        let newest = self.sessions.entry(broker).or_default();
        let session = input.value("session").map_or(*newest + 1, |session| session as u32);
        *newest = session.max(*newest);
        let leader = self.leader.as_mut().unwrap();
        let leader_epoch = input.value("leader_epoch").map_or(leader.leader_epoch(), |epoch| LeaderEpoch(epoch as i32));
        let last_epoch = input.value("epoch").map(|epoch| LeaderEpoch(epoch as i32));
        let end_offset = input.value("end").unwrap_or(0);
        let request = SessionRequest {
            leader_epoch,
            session,
            end_offset,
            last_epoch,
            objects: input.words.contains(&"objects"),
            reassigned_epoch: PartitionEpoch(input.value("since").unwrap_or(0) as i32),
        };
        let incarnation = BrokerEpoch(input.value("incarnation").unwrap_or(1));
        let begin = leader.first_needed(&request).unwrap_or(0);
        format!("{:?}\n", leader.on_session_request((broker, incarnation), &request, &self.epochs, begin, fx))
    }

    fn ack(&mut self, input: &Input, fx: &mut Effects) -> String {
        let broker = broker(input.word(0));
        if !self.sessions.contains_key(&broker) {
            self.open(&Input { verb: "open", words: vec![input.word(0)] }, fx);
        }
        let leader = self.leader.as_mut().unwrap();
        let ack = ReplicaAck {
            leader_epoch: input.value("leader_epoch").map_or(leader.leader_epoch(), |epoch| LeaderEpoch(epoch as i32)),
            session: input.value("session").map_or(self.sessions[&broker], |session| session as u32),
            flushed_end_offset: input.number(1),
        };
        let incarnation = BrokerEpoch(input.value("incarnation").unwrap_or(1));
        match leader.on_replica_ack(broker, incarnation, &ack, ms(self.now), fx) {
            Ok(()) => String::new(),
            Err(error) => format!("{error}\n"),
        }
    }

    fn deleted(&mut self, input: &Input, fx: &mut Effects) -> String {
        let (broker, leader) = (broker(input.word(0)), self.leader.as_mut().unwrap());
        let session = input.value("session").map_or(self.sessions[&broker], |session| session as u32);
        let start = ReplicaLogStart { leader_epoch: leader.leader_epoch(), session, log_start_offset: input.number(1) };
        leader.on_replica_log_start((broker, BrokerEpoch(1)), &start, ms(self.now), fx);
        String::new()
    }

    fn answer(&mut self, input: &Input, fx: &mut Effects) -> String {
        let proposal = self.proposal.as_ref().unwrap();
        let at = input.value("partition_epoch").map_or(proposal.partition_epoch, |at| PartitionEpoch(at as i32));
        let answer = match input.word(0) {
            "Committed" => {
                self.isr = proposal.isr.iter().map(|member| member.broker).collect();
                self.elr.clear();
                self.partition_epoch = at.0 + 1;
                self.assign(fx);
                IsrAnswer::Committed(PartitionEpoch(self.partition_epoch))
            }
            "Early" => IsrAnswer::Committed(PartitionEpoch(at.0 + 1)),
            "Refused" => IsrAnswer::Refused,
            "Superseded" => IsrAnswer::Superseded,
            "Unknown" => IsrAnswer::Unknown,
            other => panic!("{other}?"),
        };
        self.leader.as_mut().unwrap().on_isr_answer(at, answer, ms(self.now), fx);
        String::new()
    }

    fn tell(&mut self, input: &Input, fx: &mut Effects) -> String {
        let leader = self.leader.as_mut().unwrap();
        match input.verb {
            "close" => leader.on_disconnected(broker(input.word(0)), ms(self.now), fx),
            "min" => leader.on_min_insync_replicas(input.number(0) as usize, fx),
            "flush" => leader.on_flushed(FlushedEndOffset(input.number(0)), fx),
            "trim" => leader.on_trimmed(LogStartOffset(input.number(0)), fx),
            "resign" => leader.on_resigned(reason(input.word(0)), fx),
            "park" => leader.on_watch_begun(WatchTicket(input.number(0) as u64)),
            "leave" => leader.on_watch_ended(WatchTicket(input.number(0) as u64)),
            verb => panic!("what is {verb}?"),
        }
        String::new()
    }

    fn describe(&mut self, effect: Effect, text: &mut String) {
        match effect {
            Effect::Answer { ticket, outcome: Ok(Acknowledged { base_offset, log_start_offset: start, .. }) } => {
                writeln!(text, "ticket {}: acknowledged at {base_offset}, the log starts at {start}", ticket.0)
            }
            Effect::Answer { ticket, outcome: Err(error) } => writeln!(text, "ticket {}: {error:?}", ticket.0),
            Effect::Wake(ticket) => writeln!(text, "fetch {} wakes", ticket.0),
            Effect::ReportLost(lost) => writeln!(text, "broker {} has lost records", lost.replica.0),
            Effect::BeginServing(_) => writeln!(text, "the probation is over"),
            Effect::StepDown(step) => writeln!(text, "step down for broker {}", step.successor.0),
            Effect::ProposeIsr(proposal) => {
                let members = proposal.isr.iter().map(|member| match member.broker_epoch {
                    Some(epoch) => format!("{} (incarnation {})", member.broker.0, epoch.0),
                    None => format!("{} (fenced)", member.broker.0),
                });
                let members: Vec<String> = members.collect();
                let at = proposal.partition_epoch.0;
                self.proposal = Some(*proposal);
                writeln!(text, "propose at partition epoch {at}: {}", members.join(", "))
            }
        }
        .unwrap();
    }

    fn state(&self) -> String {
        let leader = self.leader.as_ref().unwrap();
        let refuses = if leader.admit(Acks::All).is_err() { ", acks=-1 is refused" } else { "" };
        let unknown = if leader.knows_high_watermark() { "" } else { ", latest is not known yet" };
        if !leader.serves() {
            return format!("{}, no client is served\n", offsets(leader.offsets()));
        }
        format!("{}{refuses}{unknown}\n", offsets(leader.offsets()))
    }
}

fn ms(ms: i64) -> Monotonic {
    Monotonic(ms as u64 * 1_000_000)
}

fn acks(input: &Input) -> Acks {
    match input.value("acks").unwrap() {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        other => panic!("acks={other}?"),
    }
}

fn reason(word: &str) -> AckError {
    match word {
        "NotLeader" => AckError::NotLeader,
        "Offline" => AckError::Offline,
        other => panic!("{other}?"),
    }
}

fn broker(word: &str) -> BrokerId {
    BrokerId(word.parse().unwrap())
}

fn brokers(list: &str) -> Vec<BrokerId> {
    list.split(',').map(broker).collect()
}

#[test]
fn a_leader_without_a_controller_needs_ticks_until_it_returns() {
    let input = Input::new("lead 1 replicas=1 isr=1");
    let mut stage = Stage::default();
    stage.lead(&input);
    let leader = stage.leader.as_mut().unwrap();
    assert!(!leader.needs_tick());
    leader.on_tick_without_controller(ms(1), Duration::from_millis(1), &mut Effects::new());
    assert!(leader.needs_tick(), "the controller's return must be noticed");
    leader.on_tick(ms(2), &mut Effects::new());
    assert!(!leader.needs_tick());
}
