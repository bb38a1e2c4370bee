//! Dispatches each request to the controller function that handles it.
//!
//! *Which core*: metadata. *Invariants*: a request that only validates changes nothing.

use std::collections::BTreeMap;

use metadata::controller::balancer::Balancer;
use metadata::controller::{
    Build, Decision, HeartbeatReply, Liveness, MembersError, Rules, Standings, adopt_log, allocate_producer_ids,
    alter_configs, alter_credentials, alter_isr, alter_quotas, bind_voter, check_member, create_acls,
    create_offsets_topic, create_partitions, create_topics, create_transactions_topic, declare_defaults, delete_acls,
    delete_topics, elect_leaders, hand_over, hand_over_damaged, hand_over_replicas, heartbeat, join, raise_level,
    reassign_partitions, register_broker, release_replica, report_failed_logs, report_lost_replicas,
    report_missing_logs, report_repaired_logs, set_vote, step_down, unregister_broker,
};
use metadata::controller::{
    commit_tiers, declare_settings, forget_tier, hide_topics, make_room, purge_topics, set_store, undelete_topic,
    without_hidden_replicas,
};
use metadata::image::Image;
use metadata::request::{
    AdoptLog, AllocateProducerIds, AlterConfigs, AlterCredentials, AlterIsr, AlterQuotas, BindVoter, CreateAcls,
    CreateOffsetsTopic, CreatePartitions, CreateTopics, CreateTransactionsTopic, DeclareDefaults, DeleteAcls,
    DeleteTopics, ElectLeaders, HandOver, HandOverDamaged, HandOverReplicas, Join, Quorum, RaiseLevel,
    ReassignPartitions, RegisterBroker, ReleaseReplica, Reply, ReportFailedLogs, ReportLostReplicas, ReportMissingLogs,
    ReportRepairedLogs, Request, SetVote, StepDown, UnregisterBroker,
};
use metadata::request::{CommitTiers, DeclareSettings, ForgetTier, HideTopics, PurgeTopics, SetStore, UndeleteTopic};
use model::{BrokerEpoch, BrokerId, Monotonic, TopicId};

/// What a decision depends on besides the request.
pub(super) struct DecisionInputs<'a> {
    pub(super) image: &'a Image,
    pub(super) rules: &'a Rules,
    pub(super) liveness: &'a Liveness,
    pub(super) standings: &'a Standings,
    pub(super) balancer: &'a Balancer,
    pub(super) now: Monotonic,
    /// Ids for new topics.
    pub(super) ids: &'a [TopicId],
    /// The log index that the first change of the decision will get.
    pub(super) index: u64,
    /// Returns the state of the metadata group.
    pub(super) quorum: &'a dyn Fn() -> Quorum,
    pub(super) builds: &'a BTreeMap<BrokerId, Build>,
}

pub(super) fn decide(request: &Request, inputs: &DecisionInputs<'_>) -> Decision<Reply> {
    let DecisionInputs { image, rules, liveness, standings, balancer, now, ids, index, quorum, builds } = *inputs;
    match request {
        Request::CreateTopics(CreateTopics { topics, validate_only }) => {
            let decision = make_room(image, rules, create_topics(image, topics, ids, rules));
            without_changes_if(*validate_only, decision.map(Reply::CreateTopics))
        }
        Request::CreateOffsetsTopic(CreateOffsetsTopic { topic }) => {
            create_offsets_topic(image, topic, ids[0], rules).map(Reply::CreateOffsetsTopic)
        }
        Request::CreateTransactionsTopic(CreateTransactionsTopic { topic }) => {
            create_transactions_topic(image, topic, ids[0], rules).map(Reply::CreateTransactionsTopic)
        }
        Request::AdoptLog(AdoptLog { log }) => adopt_log(image, log, rules).map(Reply::AdoptLog),
        Request::DeleteTopics(DeleteTopics { topics }) => delete_topics(image, topics).map(Reply::DeleteTopics),
        Request::HideTopics(HideTopics { topics, at_ms }) => hide_topics(image, topics, *at_ms).map(Reply::HideTopics),
        Request::UndeleteTopic(UndeleteTopic { id, name, validate_only }) => without_changes_if(
            *validate_only,
            undelete_topic(image, (*id, name), ids[0], rules).map(Reply::UndeleteTopic),
        ),
        Request::PurgeTopics(PurgeTopics { ids }) => purge_topics(image, ids).map(Reply::PurgeTopics),
        Request::DeclareSettings(DeclareSettings { broker, epoch, settings }) => {
            declare_settings(image, *broker, *epoch, &settings.iter().cloned().collect()).map(Reply::DeclareSettings)
        }
        Request::CreatePartitions(CreatePartitions { topics, validate_only }) => {
            let decision = make_room(image, rules, create_partitions(image, topics, rules));
            without_changes_if(*validate_only, decision.map(Reply::CreatePartitions))
        }
        Request::AlterConfigs(AlterConfigs { resources, validate_only }) => {
            without_changes_if(*validate_only, alter_configs(image, resources, rules).map(Reply::AlterConfigs))
        }
        Request::RegisterBroker(RegisterBroker { registration }) => {
            let decision = match check_member(image, registration) {
                Ok(()) => register_broker(image, registration, rules),
                refused => Decision { outcome: refused, changes: Vec::new() },
            };
            let last = (index + decision.changes.len() as u64).saturating_sub(1);
            let epoch = BrokerEpoch(i64::try_from(last).unwrap_or(i64::MAX));
            decision.map(|result| Reply::RegisterBroker(result.map(|()| epoch)))
        }
        Request::AllocateProducerIds(AllocateProducerIds { broker, epoch }) => {
            allocate_producer_ids(image, *broker, *epoch).map(Reply::AllocateProducerIds)
        }
        Request::BindVoter(BindVoter { node, directory_id }) => {
            bind_voter(image, *node, *directory_id).map(Reply::BindVoter)
        }
        Request::Heartbeat(beat) => {
            let disks = standings.disk_advice(image, beat.broker, now);
            heartbeat(image, beat, liveness.known_everywhere(image), rules)
                .map(|reply| Reply::Heartbeat(reply.map(|reply| HeartbeatReply { disks, ..reply })))
        }
        Request::AlterIsr(AlterIsr { broker, epoch, proposals }) => {
            let admission = |member, id| standings.admission(member, id, now);
            alter_isr(image, *broker, *epoch, proposals, admission, rules).map(Reply::AlterIsr)
        }
        Request::CommitTiers(CommitTiers { broker, epoch, commits }) => {
            commit_tiers(image, *broker, *epoch, commits).map(Reply::CommitTiers)
        }
        Request::SetStore(SetStore { previous, store }) => {
            set_store(image, previous.as_ref(), store).map(Reply::SetStore)
        }
        Request::ForgetTier(ForgetTier { topic_id }) => forget_tier(image, *topic_id).map(Reply::ForgetTier),
        Request::ReportFailedLogs(ReportFailedLogs { broker, epoch, logs }) => {
            report_failed_logs(image, *broker, *epoch, logs, rules).map(Reply::ReportFailedLogs)
        }
        Request::ReportRepairedLogs(ReportRepairedLogs { broker, epoch, logs }) => {
            report_repaired_logs(image, *broker, *epoch, logs, rules).map(Reply::ReportRepairedLogs)
        }
        Request::HandOverDamaged(HandOverDamaged { broker, epoch, logs }) => {
            hand_over_damaged(image, *broker, *epoch, logs, rules).map(Reply::HandOverDamaged)
        }
        Request::ReportLostReplicas(ReportLostReplicas { broker, epoch, replicas }) => {
            report_lost_replicas(image, *broker, *epoch, replicas, rules).map(Reply::ReportLostReplicas)
        }
        Request::StepDown(StepDown { broker, epoch, partitions }) => {
            step_down(image, *broker, *epoch, partitions, rules).map(Reply::StepDown)
        }
        Request::DeclareDefaults(DeclareDefaults { broker, epoch, defaults }) => {
            declare_defaults(image, *broker, *epoch, *defaults, rules).map(Reply::DeclareDefaults)
        }
        Request::ReportLoad(_) => Decision { outcome: Reply::ReportLoad(()), changes: Vec::new() },
        Request::DescribeBalance(_) => Decision {
            outcome: Reply::DescribeBalance(balancer.describe(image, rules, standings, now)),
            changes: Vec::new(),
        },
        Request::HandOver(HandOver { broker, epoch }) => {
            hand_over(image, *broker, *epoch, (standings, now), rules).map(Reply::HandOver)
        }
        Request::HandOverReplicas(HandOverReplicas { broker, epoch, partitions }) => {
            hand_over_replicas(image, *broker, *epoch, partitions, (standings, now), rules).map(Reply::HandOverReplicas)
        }
        Request::ReleaseReplica(ReleaseReplica { broker, epoch, partition }) => {
            release_replica(image, *broker, *epoch, *partition, rules).map(Reply::ReleaseReplica)
        }
        Request::ReportMissingLogs(ReportMissingLogs { broker, epoch, logs }) => {
            report_missing_logs(image, *broker, *epoch, logs, rules).map(Reply::ReportMissingLogs)
        }
        Request::ElectLeaders(ElectLeaders { partitions, election, reports }) => {
            elect_leaders(image, partitions.as_deref(), *election, reports, rules).map(Reply::ElectLeaders)
        }
        Request::ReassignPartitions(ReassignPartitions { partitions, may_change_count }) => {
            make_room(image, rules, reassign_partitions(image, partitions, *may_change_count, rules))
                .map(Reply::ReassignPartitions)
        }
        Request::Join(Join { applicant, claim }) => {
            join(image, &quorum(), (applicant, *claim), index, rules).map(Reply::Join)
        }
        Request::SetVote(SetVote { node, directory_id, votes }) => {
            set_vote(image, &quorum(), (*node, *directory_id), *votes).map(Reply::SetVote)
        }
        Request::UnregisterBroker(UnregisterBroker { broker }) => {
            without_hidden_replicas(image, *broker, rules, |image| unregister_broker(image, &quorum(), *broker, rules))
                .map(Reply::UnregisterBroker)
        }
        Request::RaiseLevel(RaiseLevel { level, validate_only }) => {
            without_changes_if(*validate_only, raise_level(image, *level, builds).map(Reply::RaiseLevel))
        }
        Request::CreateAcls(CreateAcls { acls }) => create_acls(image, acls).map(Reply::CreateAcls),
        Request::DeleteAcls(DeleteAcls { filters }) => without_changes_if(
            rules.injected.keep_deleted_acls.is_on(),
            delete_acls(image, filters).map(Reply::DeleteAcls),
        ),
        Request::AlterCredentials(AlterCredentials { alterations }) => {
            alter_credentials(image, alterations).map(Reply::AlterCredentials)
        }
        Request::AlterQuotas(AlterQuotas { alterations, validate_only }) => {
            without_changes_if(*validate_only, alter_quotas(image, alterations).map(Reply::AlterQuotas))
        }
        // Only the shards know, and this broker has not started them yet.
        Request::DescribeBroker(_) => Decision { outcome: Reply::DescribeBroker(None), changes: Vec::new() },
        Request::Retired(_) => Decision { outcome: Reply::Retired(()), changes: Vec::new() },
        Request::DescribeReplicas(_) => Decision { outcome: Reply::DescribeReplicas(Vec::new()), changes: Vec::new() },
        Request::DescribeSizes(_) => Decision { outcome: Reply::DescribeSizes(Vec::new()), changes: Vec::new() },
        Request::TellTime(_) => Decision { outcome: Reply::TellTime(None), changes: Vec::new() },
        Request::DescribeQuorum(_) => Decision { outcome: Reply::DescribeQuorum(quorum()), changes: Vec::new() },
    }
}

/// Whether the request can be granted only once another voter is the controller.
pub(super) fn must_hand_over(reply: &Reply) -> bool {
    let (Reply::SetVote(Err(error)) | Reply::UnregisterBroker(Err(error))) = reply else { return false };
    matches!(error, MembersError::IsController(_))
}

fn without_changes_if(validate_only: bool, decision: Decision<Reply>) -> Decision<Reply> {
    let changes = if validate_only { Vec::new() } else { decision.changes };
    Decision { changes, ..decision }
}
