//! The initial configuration of a cluster, the messages with which the named voters agree on it, and their encoding.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: an initial configuration names every voter once, without a data directory if that voter did not
//! answer.

use metadata::controller::{Applicant, MembersError};
use metadata::image::Member;
use metadata::request::wire;
use model::{BrokerId, Id};
use prost::Message;
use uuid::Uuid;

/// The configuration that a cluster begins with. It never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialConfig {
    pub cluster_id: String,
    /// The voters, ordered by id, each with its data directory id if known.
    pub voters: Vec<(BrokerId, Option<Uuid>)>,
}

/// The number of a proposal; larger ones take precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ballot {
    /// One more than the largest round that the proposer has seen.
    pub round: u64,
    /// The proposer, so that no two brokers use the same ballot.
    pub node: BrokerId,
}

/// A request that a broker sends to its peers while it does not belong to a cluster yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapRequest {
    /// Asks whether the peer is in a cluster. Contains the sender's configured voters.
    Status(Vec<BrokerId>),
    /// Asks the peer to ignore smaller ballots, and to return the configuration that it has accepted, if any.
    Prepare(Ballot, Vec<BrokerId>),
    Accept(Ballot, InitialConfig),
    /// Asks a member to admit the sender to its cluster.
    Join(Applicant),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapReply {
    /// The peer is in a cluster. Contains the cluster's initial configuration and current voters.
    Member(InitialConfig, Vec<(BrokerId, Option<Uuid>)>),
    /// The peer is not in a cluster, and is configured with the same voters as the asking broker.
    Empty,
    /// The peer ignores smaller ballots from now on. Contains the configuration that it accepted before, if any.
    Promised(Option<(Ballot, InitialConfig)>),
    Accepted,
    /// The peer rejects the ballot, because it has promised the larger ballot given here.
    Superseded(Ballot),
    /// The peer does not take part; the text says why.
    Refused(String),
    /// The raft id of a broker that asked to join, or why it has none.
    Joined(Result<u64, MembersError>),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct InitialConfigRecord {
    #[prost(string, tag = "1")]
    cluster_id: String,
    #[prost(message, repeated, tag = "2")]
    voters: Vec<VoterRecord>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct VoterRecord {
    #[prost(int32, tag = "1")]
    node: i32,
    #[prost(message, optional, tag = "2")]
    directory_id: Option<Id>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct BallotRecord {
    #[prost(uint64, tag = "1")]
    round: u64,
    #[prost(int32, tag = "2")]
    node: i32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AcceptedRecord {
    #[prost(message, required, tag = "1")]
    ballot: BallotRecord,
    #[prost(message, required, tag = "2")]
    initial: InitialConfigRecord,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RequestRecord {
    #[prost(message, optional, tag = "1")]
    ballot: Option<BallotRecord>,
    #[prost(message, optional, tag = "2")]
    initial: Option<InitialConfigRecord>,
    #[prost(int32, repeated, tag = "3")]
    voters: Vec<i32>,
    /// Encoded like a request to the controller.
    #[prost(bytes = "vec", optional, tag = "4")]
    applicant: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ReplyRecord {
    #[prost(oneof = "ReplyKind", tags = "1, 2, 3, 4, 5, 6, 7")]
    kind: Option<ReplyKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum ReplyKind {
    #[prost(message, tag = "1")]
    Member(MemberRecord),
    #[prost(bool, tag = "2")]
    Empty(bool),
    #[prost(message, tag = "3")]
    Promised(PromisedRecord),
    #[prost(bool, tag = "4")]
    Accepted(bool),
    #[prost(message, tag = "5")]
    Superseded(BallotRecord),
    #[prost(string, tag = "6")]
    Refused(String),
    /// Encoded like a reply of the controller.
    #[prost(bytes = "vec", tag = "7")]
    Joined(Vec<u8>),
}

#[derive(Clone, PartialEq, prost::Message)]
struct MemberRecord {
    #[prost(message, required, tag = "1")]
    initial: InitialConfigRecord,
    #[prost(message, repeated, tag = "2")]
    voters: Vec<VoterRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct PromisedRecord {
    #[prost(message, optional, tag = "1")]
    accepted: Option<AcceptedRecord>,
}

impl InitialConfig {
    pub fn members(&self) -> Vec<Member> {
        self.voters.iter().map(|(node, directory_id)| Member::initial(*node, *directory_id)).collect()
    }

    pub fn nodes(&self) -> Vec<BrokerId> {
        self.voters.iter().map(|(node, _)| *node).collect()
    }
}

impl BootstrapRequest {
    pub(super) fn to_bytes(&self, version: u32) -> Vec<u8> {
        let numbers = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
        let (ballot, initial, voters) = match self {
            BootstrapRequest::Status(voters) => (None, None, numbers(voters)),
            BootstrapRequest::Prepare(ballot, voters) => (Some((*ballot).into()), None, numbers(voters)),
            BootstrapRequest::Accept(ballot, initial) => (Some((*ballot).into()), Some(initial.into()), Vec::new()),
            BootstrapRequest::Join(applicant) => {
                let applicant = Some(wire::encode(applicant, version));
                return RequestRecord { applicant, ..RequestRecord::default() }.encode_to_vec();
            }
        };
        RequestRecord { ballot, initial, voters, applicant: None }.encode_to_vec()
    }

    pub(super) fn from_bytes(bytes: &[u8], version: u32) -> Result<BootstrapRequest, String> {
        let RequestRecord { ballot, initial, voters, applicant } =
            RequestRecord::decode(bytes).map_err(|error| error.to_string())?;
        if let Some(applicant) = applicant {
            return wire::decode(&applicant, version).map(BootstrapRequest::Join);
        }
        let voters = voters.into_iter().map(BrokerId).collect();
        match (ballot, initial) {
            (None, None) => Ok(BootstrapRequest::Status(voters)),
            (Some(ballot), None) => Ok(BootstrapRequest::Prepare(ballot.into(), voters)),
            (Some(ballot), Some(initial)) => Ok(BootstrapRequest::Accept(ballot.into(), initial.initial_config()?)),
            (None, Some(_)) => Err("a configuration without a ballot".into()),
        }
    }
}

impl BootstrapReply {
    pub(super) fn to_bytes(&self, version: u32) -> Vec<u8> {
        let kind = match self {
            BootstrapReply::Member(initial, voters) => {
                ReplyKind::Member(MemberRecord { initial: initial.into(), voters: records(voters) })
            }
            BootstrapReply::Empty => ReplyKind::Empty(true),
            BootstrapReply::Promised(accepted) => {
                ReplyKind::Promised(PromisedRecord { accepted: accepted.as_ref().map(AcceptedRecord::of) })
            }
            BootstrapReply::Accepted => ReplyKind::Accepted(true),
            BootstrapReply::Superseded(ballot) => ReplyKind::Superseded((*ballot).into()),
            BootstrapReply::Refused(reason) => ReplyKind::Refused(reason.clone()),
            BootstrapReply::Joined(outcome) => ReplyKind::Joined(wire::encode(outcome, version)),
        };
        ReplyRecord { kind: Some(kind) }.encode_to_vec()
    }

    pub(super) fn from_bytes(bytes: &[u8], version: u32) -> Result<BootstrapReply, String> {
        let record = ReplyRecord::decode(bytes).map_err(|error| error.to_string())?;
        Ok(match record.kind.ok_or("an answer that this build does not know")? {
            ReplyKind::Member(MemberRecord { initial, voters }) => {
                BootstrapReply::Member(initial.initial_config()?, read_voters(&voters)?)
            }
            ReplyKind::Empty(_) => BootstrapReply::Empty,
            ReplyKind::Promised(promised) => {
                BootstrapReply::Promised(promised.accepted.map(AcceptedRecord::read).transpose()?)
            }
            ReplyKind::Accepted(_) => BootstrapReply::Accepted,
            ReplyKind::Superseded(ballot) => BootstrapReply::Superseded(ballot.into()),
            ReplyKind::Refused(reason) => BootstrapReply::Refused(reason),
            ReplyKind::Joined(outcome) => BootstrapReply::Joined(wire::decode(&outcome, version)?),
        })
    }
}

impl AcceptedRecord {
    pub(super) fn of((ballot, initial): &(Ballot, InitialConfig)) -> AcceptedRecord {
        AcceptedRecord { ballot: (*ballot).into(), initial: initial.into() }
    }

    pub(super) fn read(self) -> Result<(Ballot, InitialConfig), String> {
        Ok((self.ballot.into(), self.initial.initial_config()?))
    }
}

impl InitialConfigRecord {
    pub(super) fn initial_config(self) -> Result<InitialConfig, String> {
        let voters = read_voters(&self.voters)?;
        if self.cluster_id.is_empty() || voters.is_empty() {
            return Err("a configuration without a cluster id or voters".into());
        }
        Ok(InitialConfig { cluster_id: self.cluster_id, voters })
    }
}

impl From<&InitialConfig> for InitialConfigRecord {
    fn from(initial: &InitialConfig) -> InitialConfigRecord {
        InitialConfigRecord { cluster_id: initial.cluster_id.clone(), voters: records(&initial.voters) }
    }
}

impl From<Ballot> for BallotRecord {
    fn from(ballot: Ballot) -> BallotRecord {
        BallotRecord { round: ballot.round, node: ballot.node.0 }
    }
}

impl From<BallotRecord> for Ballot {
    fn from(record: BallotRecord) -> Ballot {
        Ballot { round: record.round, node: BrokerId(record.node) }
    }
}

fn records(voters: &[(BrokerId, Option<Uuid>)]) -> Vec<VoterRecord> {
    let record = |(node, directory): &(BrokerId, Option<Uuid>)| VoterRecord {
        node: node.0,
        directory_id: directory.map(Id::from),
    };
    voters.iter().map(record).collect()
}

fn read_voters(records: &[VoterRecord]) -> Result<Vec<(BrokerId, Option<Uuid>)>, String> {
    if !records.is_sorted_by(|one, next| one.node < next.node) || records.iter().any(|voter| voter.node < 0) {
        return Err("voters out of order".into());
    }
    Ok(records.iter().map(|voter| (BrokerId(voter.node), voter.directory_id.map(Uuid::from))).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn encoded_messages_decode_to_the_same() {
        let voters = vec![(BrokerId(0), Some(Uuid::from_u128(5))), (BrokerId(2), None)];
        let initial = InitialConfig { cluster_id: "c".into(), voters: voters.clone() };
        let ballot = Ballot { round: 0, node: BrokerId(2) };
        for question in [
            BootstrapRequest::Status(initial.nodes()),
            BootstrapRequest::Prepare(ballot, initial.nodes()),
            BootstrapRequest::Accept(ballot, initial.clone()),
        ] {
            assert_eq!(BootstrapRequest::from_bytes(&question.to_bytes(4), 4), Ok(question));
        }
        for answer in [
            BootstrapReply::Member(initial.clone(), voters),
            BootstrapReply::Empty,
            BootstrapReply::Promised(None),
            BootstrapReply::Promised(Some((ballot, initial))),
            BootstrapReply::Accepted,
            BootstrapReply::Superseded(ballot),
            BootstrapReply::Refused("no".into()),
            BootstrapReply::Joined(Ok(7)),
        ] {
            assert_eq!(BootstrapReply::from_bytes(&answer.to_bytes(4), 4), Ok(answer));
        }
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = BootstrapRequest::from_bytes(&bytes, 4);
            let _ = BootstrapReply::from_bytes(&bytes, 4);
        }
    }
}
