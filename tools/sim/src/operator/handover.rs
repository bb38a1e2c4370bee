//! Changes of a leader, as a producer without idempotence sees them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use kafka_client::requests;
use kafka_protocol::ResponseError::NotLeaderOrFollower;
use records::batch::{BatchBuilder, NewRecord};

use super::{Operator, Step};
use crate::check::Checker;
use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::console::Console;
use crate::world::SECOND;

const TOPIC: &str = "moving";
const WRITERS: usize = 3;

/// Sends a record, and returns the answer's error code.
async fn write(console: &Console, broker: i32, acks: i16) -> Option<i16> {
    let batch = BatchBuilder::new(console.rt.wall_ms()).with(NewRecord::value(b"record")).build();
    let answer = console.ask(broker, &rpc::produce(TOPIC, 0, batch, acks), PRODUCE_VERSION).await.ok()?;
    Some(rpc::produced(answer).ok()?.error_code)
}

impl Operator<'_> {
    /// A leader that was replaced some seconds ago must confirm nothing.
    pub(super) fn cut_off_leader(&mut self) -> Step {
        let replicas = self.shuffled(self.all())[..3].to_vec();
        let leader = replicas[0];
        if self.create_own_topic(TOPIC, &replicas, &[])? {
            // A refused connection rightly counts as the end of a process.
            let refused_one_in = self.run.world.net.set_refused_one_in(0);
            self.links_of(leader).into_iter().for_each(|(from, to)| self.run.world.net.cut(from, to));
            let is_replaced = |it: &mut Self| Ok(it.leader_of(TOPIC).is_some_and(|now| now != leader));
            if self.until("another broker leads", 10 * SECOND, is_replaced)? {
                self.pass(5 * SECOND)?;
                let writing = self.console.begin(async move |console| write(&console, leader, 1).await);
                if self.finish(writing)?.flatten() == Some(0) {
                    let what = format_args!("{TOPIC}: broker {leader} confirms acks=1 long after it was replaced");
                    return Err(Checker::NothingLost.breach(what).into());
                }
            }
            self.run.world.net.heal_all();
            self.run.world.net.set_refused_one_in(refused_one_in);
            self.until_whole()?;
        }
        self.delete_own_topic(leader, TOPIC)
    }

    /// A record that is sent back during a move must not be stored, because its producer sends it again.
    pub(super) fn move_leader(&mut self) -> Step {
        let mut replicas = self.shuffled(self.all())[..3].to_vec();
        if self.create_own_topic(TOPIC, &replicas, &[])?
            && let Some(start) = self.offset_of(TOPIC, requests::LATEST)?
        {
            let (leader, not_sent_back) = (Rc::new(Cell::new(Some(replicas[0]))), Rc::new(Cell::new(0)));
            let writers = [(); WRITERS].map(|()| {
                let (leader, not_sent_back) = (leader.clone(), not_sent_back.clone());
                self.console.begin(async move |console| {
                    while let Some(leader) = leader.get() {
                        let is_sent_back = write(&console, leader, -1).await == Some(NotLeaderOrFollower.code());
                        not_sent_back.update(|count| count + i64::from(!is_sent_back));
                        console.rt.sleep(Duration::from_millis(if is_sent_back { 20 } else { 1 })).await;
                    }
                })
            });
            for _ in 0..3 {
                replicas.rotate_left(1);
                self.ask(replicas[0], requests::reassign(TOPIC, 0, Some(&replicas)), 1)?;
                self.ask(replicas[0], requests::elect_leaders(TOPIC, [0]), 2)?;
                self.pause(100..200)?;
                leader.set(Some(replicas[0]));
                self.pause(100..200)?;
            }
            leader.set(None);
            writers.into_iter().try_for_each(|writer| self.finish(writer).map(drop))?;
            let stored = self.offset_of(TOPIC, requests::LATEST)?.map_or(0, |end| end - start);
            if let surplus @ 1.. = stored - not_sent_back.get() {
                let what = format_args!("{TOPIC}: planned moves have stored {surplus} records that they sent back");
                return Err(Checker::Sequence.breach(what).into());
            }
        }
        self.delete_own_topic(replicas[0], TOPIC)
    }
}
