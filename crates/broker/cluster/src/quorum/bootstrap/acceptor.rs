//! What one broker has promised and accepted while a cluster is created: the acceptor of single-decree Paxos.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: once a majority of the named voters has accepted an initial configuration in one ballot, every later
//! ballot proposes the same one; promises and acceptances are durable before they are sent (the caller writes
//! [`Acceptor::to_bytes`]).
//! *Why* Paxos for something that happens once: brokers start in any order, crash at any point and restart, and must
//! never create two clusters. Source: Lamport, Paxos Made Simple (2001).

use model::BrokerId;
use prost::Message;

use super::initial_config::{AcceptedRecord, Ballot, BallotRecord, InitialConfig, InitialConfigRecord};

const FORMAT: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acceptor {
    promised: Option<Ballot>,
    accepted: Option<(Ballot, InitialConfig)>,
    /// The configuration that a majority has accepted, once this broker knows it.
    chosen: Option<InitialConfig>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AcceptorRecord {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(message, optional, tag = "2")]
    promised: Option<BallotRecord>,
    #[prost(message, optional, tag = "3")]
    accepted: Option<AcceptedRecord>,
    #[prost(message, optional, tag = "4")]
    chosen: Option<InitialConfigRecord>,
}

impl Acceptor {
    /// Promises to reject all earlier ballots. Returns the configuration that this broker accepted last.
    ///
    /// # Errors
    /// This broker has promised a later ballot, which is returned.
    pub(crate) fn on_prepare(&mut self, ballot: Ballot) -> Result<Option<(Ballot, InitialConfig)>, Ballot> {
        self.reach(ballot)?;
        Ok(self.accepted.clone())
    }

    /// Accepts an initial configuration.
    ///
    /// # Errors
    /// This broker has promised a later ballot, which is returned.
    pub(crate) fn on_accept(&mut self, ballot: Ballot, initial: InitialConfig) -> Result<(), Ballot> {
        self.reach(ballot)?;
        self.accepted = Some((ballot, initial));
        Ok(())
    }

    fn reach(&mut self, ballot: Ballot) -> Result<(), Ballot> {
        match self.promised {
            Some(promised) if promised > ballot => Err(promised),
            Some(_) | None => {
                self.promised = Some(ballot);
                Ok(())
            }
        }
    }

    pub(crate) fn accepted(&self) -> Option<&InitialConfig> {
        self.accepted.as_ref().map(|(_, initial)| initial)
    }

    /// A majority has accepted this configuration.
    pub(crate) fn on_chosen(&mut self, initial: InitialConfig) {
        assert!(self.chosen.as_ref().is_none_or(|known| *known == initial), "a cluster has one initial configuration");
        self.chosen = Some(initial);
    }

    /// The configuration that was chosen, if this broker knows it.
    pub(crate) fn chosen(&self) -> Option<&InitialConfig> {
        self.chosen.as_ref()
    }

    /// Returns a new ballot for `node` that is larger than all known ballots, including `seen`.
    pub(crate) fn next_ballot(&self, node: BrokerId, seen: Option<Ballot>) -> Ballot {
        let round = self.promised.max(seen).map_or(1, |ballot| ballot.round + 1);
        Ballot { round, node }
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let record = AcceptorRecord {
            format: FORMAT,
            promised: self.promised.map(BallotRecord::from),
            accepted: self.accepted.as_ref().map(AcceptedRecord::of),
            chosen: self.chosen.as_ref().map(InitialConfigRecord::from),
        };
        let body = record.encode_to_vec();
        [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()
    }

    /// Decodes the acceptor's state from the content of its file.
    ///
    /// # Errors
    /// The bytes are damaged, or a newer build wrote them.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Acceptor, String> {
        let (crc, body) = bytes.split_first_chunk().ok_or("it is cut short")?;
        if crc32c::crc32c(body) != u32::from_be_bytes(*crc) {
            return Err("its checksum does not match".into());
        }
        let record = AcceptorRecord::decode(body).map_err(|error| error.to_string())?;
        if record.format != FORMAT {
            return Err(format!("format {}, this build knows {FORMAT}", record.format));
        }
        Ok(Acceptor {
            promised: record.promised.map(Ballot::from),
            accepted: record.accepted.map(AcceptedRecord::read).transpose()?,
            chosen: record.chosen.map(InitialConfigRecord::initial_config).transpose()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ballot(round: u64, node: i32) -> Ballot {
        Ballot { round, node: BrokerId(node) }
    }

    fn initial_config(name: &str) -> InitialConfig {
        InitialConfig { cluster_id: name.into(), voters: (1..=5).map(|node| (BrokerId(node), None)).collect() }
    }

    #[test]
    fn a_promise_rejects_earlier_ballots_and_returns_the_accepted_config() {
        let mut acceptor = Acceptor::default();
        assert_eq!(acceptor.on_prepare(ballot(1, 2)), Ok(None));
        assert_eq!(acceptor.on_prepare(ballot(1, 1)), Err(ballot(1, 2)));
        assert_eq!(acceptor.on_accept(ballot(1, 1), initial_config("a")), Err(ballot(1, 2)));
        assert_eq!(acceptor.on_accept(ballot(1, 2), initial_config("b")), Ok(()));
        assert_eq!(acceptor.on_prepare(ballot(2, 1)), Ok(Some((ballot(1, 2), initial_config("b")))));
        assert_eq!(acceptor.next_ballot(BrokerId(3), Some(ballot(7, 1))), ballot(8, 3));
    }

    #[test]
    fn the_file_reads_back_and_damage_is_noticed() {
        let mut acceptor = Acceptor::default();
        acceptor.on_accept(ballot(1, 2), initial_config("a")).unwrap();
        acceptor.on_chosen(initial_config("a"));
        let bytes = acceptor.to_bytes();
        assert_eq!(Acceptor::from_bytes(&bytes), Ok(acceptor));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(Acceptor::from_bytes(&damaged).is_err(), "byte {at}");
            assert!(Acceptor::from_bytes(&bytes[..at]).is_err(), "cut at {at}");
        }
    }

    proptest! {
        /// Proposers interfere with each other, crash at any point and lose any message: at most one configuration is
        /// chosen.
        #[test]
        fn at_most_one_configuration_is_chosen_despite_crashes_and_lost_messages(
            steps in proptest::collection::vec((0usize..5, 0usize..5, 0u8..4), 1..200),
        ) {
            let mut acceptors = vec![Acceptor::default(); 5];
            let mut proposers = vec![Proposer::default(); 5];
            let mut chosen: Option<InitialConfig> = None;
            for (proposer, acceptor, step) in steps {
                let node = BrokerId(proposer as i32 + 1);
                let state = &mut proposers[proposer];
                match (step, state.ballot) {
                    (0, _) | (_, None) => *state = Proposer {
                        ballot: Some(acceptors[proposer].next_ballot(node, state.ballot)),
                        ..Proposer::default()
                    },
                    (1, Some(ballot)) if state.initial.is_none() => {
                        if let Ok(accepted) = acceptors[acceptor].on_prepare(ballot) {
                            state.promised.insert(acceptor, accepted);
                        }
                        if state.promised.len() >= 3 {
                            let newest = state.promised.values().flatten().max_by_key(|(ballot, _)| *ballot);
                            let own = || initial_config(&format!("of {proposer}"));
                            state.initial = Some(newest.map_or_else(own, |(_, initial)| initial.clone()));
                        }
                    }
                    (2, Some(ballot)) => if let Some(initial) = &state.initial {
                        if acceptors[acceptor].on_accept(ballot, initial.clone()).is_ok() {
                            state.accepted.insert(acceptor);
                        }
                        if state.accepted.len() >= 3 {
                            prop_assert_eq!(chosen.get_or_insert(initial.clone()), initial);
                        }
                    },
                    _ => {}
                }
            }
        }
    }

    #[derive(Clone, Default)]
    struct Proposer {
        ballot: Option<Ballot>,
        promised: std::collections::BTreeMap<usize, Option<(Ballot, InitialConfig)>>,
        initial: Option<InitialConfig>,
        accepted: std::collections::BTreeSet<usize>,
    }
}
