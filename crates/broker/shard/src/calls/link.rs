//! Carries calls to other brokers. A frame has a list of questions or answers, each with its number.
//!
//! *Why* one shard of the other broker passes on all calls: connections between all pairs of shards would be too many.

use std::time::Duration;

use bytes::Bytes;
use cluster::peer::call::{CallError, Decoded, Protocol};
use cluster::peer::hello::{Hello, Purpose};
use metadata::image::{Broker, Image};
use metadata::request::wire;
use model::BrokerId;
use net::stream::Accepted;

use super::table::{Answer, Question};
use super::{ATTEMPT_TIME_MAX, Calls};
use crate::peer;

pub(super) struct LeaderCalls;

impl Protocol for LeaderCalls {
    type Question = Question;
    type Answer = Answer;
    /// High, so that the markers for partitions that cannot replicate leave room for the others.
    const CALLS_MAX: usize = 4096;
    /// Room for questions about 400,000 partitions.
    const BYTES_MAX: usize = 8 << 20;
    const TIME_MAX: Duration = ATTEMPT_TIME_MAX;

    fn encode_question(number: u64, question: &Question, version: u32) -> Option<Vec<u8>> {
        question.exists_in(version).then(|| wire::encode(&[(number, question)].as_slice(), version))
    }
    fn decode_questions(frame: Bytes, version: u32) -> Decoded<Question> {
        Ok(wire::decode(&frame, version)?)
    }
    fn encode_answer(number: u64, answer: Answer, version: u32) -> Vec<u8> {
        wire::encode(&[(number, answer)].as_slice(), version)
    }
    fn decode_answers(frame: Bytes, _: u64, version: u32) -> Decoded<Answer> {
        Ok(wire::decode(&frame, version)?)
    }
}

impl Calls {
    pub(super) async fn ask_broker(&self, broker: BrokerId, question: &Question) -> Option<Answer> {
        let shard = self.cx.id.0 as u32;
        let purpose = move |other: &Broker, _: &Image| Purpose::Calls { to_shard: shard % other.shards.max(1) };
        let dial = || peer::dial(self.cx.clone(), self.dialer.clone(), broker, purpose, LeaderCalls::BYTES_MAX);
        match self.client.call(broker, dial, question).await {
            Err(CallError::EarlierBuild) => question.answer_of_earlier_build(),
            outcome => outcome.ok(),
        }
    }

    /// Answers another broker's questions until the connection ends.
    pub(crate) async fn serve(&self, connection: Accepted, hello: &Hello) {
        peer::serve::<LeaderCalls>(&self.cx, connection, hello, |question| self.answer(question)).await;
    }
}
