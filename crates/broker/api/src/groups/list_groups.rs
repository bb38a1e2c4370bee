//! ListGroups (API 16).
//!
//! *Behaviour*: lists the groups that this broker coordinates; tools ask every broker. While some groups are being
//! loaded, the whole response is COORDINATOR_LOAD_IN_PROGRESS.
//! *Versions*: 0 to 5.

use std::sync::Arc;

use futures_util::future::join_all;
use groups::Error;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::offsets_topic;
use model::PartitionId;

use crate::broker::Broker;
use crate::groups::{ask_partition, text};
use crate::{Header, RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: ListGroupsRequest) -> ListGroupsResponse {
    let broker = &context.broker;
    let image = broker.image();
    let me = Some(broker.shard.cx.me);
    let led = offsets_topic(&image).into_iter().flat_map(|topic| {
        let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == me);
        led.map(|(index, _)| PartitionId { topic_id: topic.id, partition: *index })
    });
    let request = Arc::new(request);
    let lists = join_all(led.map(|partition| list(broker, partition, request.clone()))).await;
    let mut groups = Vec::new();
    for listed in lists {
        match listed {
            Ok(listed) => groups.extend(listed),
            // Leadership of the partition has just moved. The new leader will list its groups.
            Err(Error::NotCoordinator) => {}
            Err(error) => return ListGroupsResponse::default().with_error_code(error.code()),
        }
    }
    let groups = groups.iter().map(|group| describe(context.header, group));
    ListGroupsResponse::default().with_groups(groups.collect())
}

async fn list(
    broker: &Broker,
    partition: PartitionId,
    request: Arc<ListGroupsRequest>,
) -> Result<Vec<groups::ListedGroup>, Error> {
    let listed = ask_partition::<kind::ListGroups>(broker, partition, move |groups, _, _, ticket, effects| {
        let states = request.states_filter.iter().map(|name| name.as_str()).collect();
        let types = request.types_filter.iter().map(|name| name.as_str()).collect();
        groups.list_groups(ticket, &groups::ListGroups { states, types }, effects);
    });
    listed.await
}

fn describe(header: Header, group: &groups::ListedGroup) -> ListedGroup {
    let state = if header.version >= 4 { group.state.name() } else { "" };
    ListedGroup::default()
        .with_group_id(text(&group.group_id).into())
        .with_protocol_type(text(&group.protocol_type))
        .with_group_state(StrBytes::from_static_str(state))
        .with_group_type(StrBytes::from_static_str(if header.version >= 5 { group.group_type.name() } else { "" }))
}
