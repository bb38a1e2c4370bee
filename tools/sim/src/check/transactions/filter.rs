//! Drops the aborted batches of one fetch response, as Kafka's clients do: by producer id, from the first offset that the
//! broker lists up to the next abort marker.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kafka_protocol::messages::fetch_response::AbortedTransaction;
use model::transaction::Outcome;
use records::batch::BatchHeader;

use crate::record::Record;

pub(crate) struct Filter {
    /// The aborted transactions that begin after the batches so far; the next is the last.
    listed: Vec<AbortedTransaction>,
    aborting: BTreeSet<i64>,
}

impl Filter {
    pub(crate) fn new(listed: Option<&[AbortedTransaction]>) -> Filter {
        let mut listed = listed.unwrap_or_default().to_vec();
        listed.sort_by_key(|it| Reverse(it.first_offset));
        Filter { listed, aborting: BTreeSet::new() }
    }

    /// Whether the application gets the records of the response's next batch.
    pub(crate) fn admits(&mut self, header: &BatchHeader, records: &[(i64, Record)]) -> bool {
        while let Some(begun) = self.listed.pop_if(|next| next.first_offset <= header.last_offset()) {
            self.aborting.insert(begun.producer_id.0);
        }
        if outcome_of(header, records) == Some(Outcome::Abort) {
            self.aborting.remove(&header.producer_id.0);
        }
        let is_aborted = header.is_transactional() && self.aborting.contains(&header.producer_id.0);
        !header.is_control() && !is_aborted
    }
}

/// What a batch says if it is a marker. One that compaction has emptied says nothing.
pub(crate) fn outcome_of(header: &BatchHeader, records: &[(i64, Record)]) -> Option<Outcome> {
    match records.first().filter(|_| header.is_control())?.1.key.as_deref()? {
        [0, 0, 0, 0] => Some(Outcome::Abort),
        [0, 0, 0, 1] => Some(Outcome::Commit),
        _ => None,
    }
}
