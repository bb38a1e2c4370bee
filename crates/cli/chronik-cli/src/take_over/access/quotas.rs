//! Copies the quotas that Kafka has and Chronik lacks.
//!
//! *Invariants*: a quota that Chronik refuses is named, and holds up nothing else.

use auth::quota::Rate;
use kafka_client::cluster::Cluster;
use kafka_client::text;
use kafka_protocol::messages::alter_client_quotas_request::OpData;
use metadata::limits::{ACCESS_NAME_BYTES_MAX, QUOTAS_MAX};
use operator::Failure;

use super::Access;
use crate::Result;
use crate::quota::{self, Entity, Quotas};

impl Access {
    pub(super) fn compare_quotas(&mut self, theirs: Vec<Quotas>, ours: &[Quotas]) {
        let mut room = QUOTAS_MAX.saturating_sub(ours.iter().map(|it| it.rates.len()).sum());
        for Quotas { entity, mut rates } in theirs {
            let (whose, ours) = (quota::title(&entity), ours.iter().find(|it| it.entity == entity));
            rates.retain(|name, rate| {
                match (ours.and_then(|ours| ours.rates.get(name)), refusal(&entity, name, *rate, room)) {
                    (None, None) => {
                        room -= 1;
                        return true;
                    }
                    (None, Some(why)) => self.left.push(format!("quota {name}={rate} of {whose}: {why}")),
                    (Some(ours), _) if ours == rate => {}
                    (Some(ours), _) => self.remarks.push(format!("{name} of {whose} is {ours}, but {rate} in Kafka")),
                }
                false
            });
            self.quotas.extend((!rates.is_empty()).then_some(Quotas { entity, rates }));
        }
    }

    /// Forgets the quotas that are refused after all, and returns a line for each.
    pub(super) fn add_quotas(&mut self, here: &mut Cluster) -> Result<Vec<String>> {
        let mut refusals = Vec::new();
        for it in std::mem::take(&mut self.quotas) {
            let changes = it.rates.iter().map(|(name, rate)| OpData::default().with_key(text(name)).with_value(*rate));
            match quota::alter(here, &it.entity, changes.collect()) {
                Ok(()) => self.quotas.push(it),
                Err(Failure::Final(why)) => refusals.push(format!("{}: {why}", quota::title(&it.entity))),
                Err(passing) => return Err(passing),
            }
        }
        Ok(refusals)
    }
}

/// Asking the broker to validate it would need the right to change quotas, which the user of `status` may lack.
fn refusal(entity: &Entity, name: &str, rate: f64, room: usize) -> Option<String> {
    if entity.keys().any(|kind| kind != "user" && kind != "client-id") {
        Some("Chronik has no such quota".to_owned())
    } else if entity.values().flatten().any(|name| name.len() > ACCESS_NAME_BYTES_MAX) {
        Some(format!("a name may have at most {ACCESS_NAME_BYTES_MAX} bytes"))
    } else if entity.values().flatten().any(String::is_empty) {
        Some("a name must not be empty".to_owned())
    } else if room == 0 {
        Some(format!("a cluster may have at most {QUOTAS_MAX} quotas"))
    } else {
        Rate::read(name, Some(rate)).err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_quota_is_named_and_the_others_of_its_client_are_taken() {
        let quotas = |kind: &str, name: &str, rate| Quotas {
            entity: [(kind.to_owned(), Some(name.to_owned()))].into(),
            rates: [("producer_byte_rate".to_owned(), rate), ("consumer_byte_rate".to_owned(), 5.0)].into(),
        };
        let mut access = Access::default();
        access.compare_quotas(vec![quotas("client-id", "retired", 0.0), quotas("user", "half", 0.5)], &[]);
        access.compare_quotas(vec![quotas("ip", "10.0.0.1", 1.0), quotas("user", &"n".repeat(600), 1.0)], &[]);
        assert_eq!((access.missing().unwrap().as_str(), access.left.len()), ("2 quotas", 6));
        assert!(access.left[0].starts_with("quota producer_byte_rate=0 of client-id retired: "), "{:?}", access.left);
    }
}
