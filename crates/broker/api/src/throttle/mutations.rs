//! `controller_mutation_rate` (KIP-599): the partitions that a client creates or deletes.
//!
//! *Invariants*: a topic is admitted while the quota is not in debt, however large the topic is. It is charged before the
//! controller is asked, so that concurrent requests see each other, and refunded if nothing was changed.
//! *Why* the partitions of a take-over are free: the copier brings Kafka's default quota along, and would throttle itself.
//!
//! While the quota is in debt, further topics get THROTTLING_QUOTA_EXCEEDED, and automatic creations are postponed.
//! If a client uses an older version of the request, the broker serves the request and then pauses the client.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::quota::Rate;
use kafka_protocol::messages::ApiKey;
use limits::allowance::Allowance;
use metadata::controller::PARTITIONS_PER_REQUEST_MAX;
use metadata::request::SubmitError;

use crate::RequestContext;
use crate::wire::error::Code;

/// THROTTLING_QUOTA_EXCEEDED
pub(crate) const EXCEEDED: Code = 89;
pub(crate) const EXCEEDED_MESSAGE: &str = "The quota controller_mutation_rate is used up: try again later.";

/// Whether this is a mutation in a version that does not know [`EXCEEDED`].
pub(super) fn cannot_be_refused(key: i16, version: i16) -> bool {
    let refusable = [(ApiKey::CreateTopics, 6), (ApiKey::CreatePartitions, 3), (ApiKey::DeleteTopics, 5)];
    refusable.into_iter().any(|(api, since)| api as i16 == key && version < since)
}

type Outcomes<K, T, E> = [(K, Result<T, E>)];

/// What one request has been charged. `K` names a topic in the controller's reply.
pub(crate) struct Mutations<K> {
    allowance: Option<Arc<Allowance>>,
    charged: BTreeMap<K, usize>,
    has_refused: bool,
}

impl<K: Ord> Mutations<K> {
    /// `is_free`: the request changes no partitions.
    pub(crate) fn of(context: &RequestContext, is_free: bool) -> Mutations<K> {
        let allowance = context.session.throttle.allowance(Rate::Mutations).filter(|_| !is_free);
        Mutations { allowance, charged: BTreeMap::new(), has_refused: false }
    }

    /// Charges for the topics, and takes those out that exceed the quota. `cost` gives a topic's number of partitions.
    pub(crate) fn take_excess<T>(
        &mut self,
        context: &RequestContext,
        topics: &mut Vec<T>,
        cost: impl Fn(&T) -> (K, usize),
    ) -> Vec<T> {
        let Some(allowance) = &self.allowance else { return Vec::new() };
        let (header, now) = (context.header, context.broker.rt.now());
        let excess = Vec::from_iter(topics.extract_if(.., |topic| {
            let (key, partitions) = cost(topic);
            // An absurd number must not leave a debt of years if the client does not wait for the refusal.
            let partitions = partitions.min(PARTITIONS_PER_REQUEST_MAX);
            if partitions == 0 || self.charged.contains_key(&key) {
                return false;
            } else if cannot_be_refused(header.key as i16, header.version) {
                allowance.charge(partitions, now);
            } else if allowance.try_charge(partitions, now).is_err() {
                return true;
            }
            self.charged.insert(key, partitions);
            false
        }));
        self.has_refused = !excess.is_empty();
        context.broker.metrics.mutations_refused.add(excess.len() as u64);
        excess
    }

    /// Gives back what the controller has certainly not done.
    pub(crate) fn refund<T, E>(&mut self, reply: Result<&Outcomes<K, T, E>, &SubmitError>) {
        let Some(allowance) = &self.allowance else { return };
        allowance.refund(match reply {
            Ok(outcomes) => {
                outcomes.iter().filter(|it| it.1.is_err()).filter_map(|it| self.charged.remove(&it.0)).sum()
            }
            Err(SubmitError::Unknown | SubmitError::Stopping) => 0,
            Err(SubmitError::NotController { .. } | SubmitError::Busy | SubmitError::TooLarge(_)) => {
                std::mem::take(&mut self.charged).into_values().sum()
            }
        });
    }

    /// Makes a client pause that was refused, or that cannot be.
    pub(crate) fn pause(self, context: &RequestContext) {
        let must_pause = self.has_refused || cannot_be_refused(context.header.key as i16, context.header.version);
        if let Some(allowance) = self.allowance.filter(|_| must_pause) {
            let now = context.broker.rt.now();
            context.session.throttle.pause_for(allowance.debt(now), now);
        }
    }
}
