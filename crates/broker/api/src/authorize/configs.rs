//! The authorization rules of the APIs for configs: those of a topic or group need its ACL, all others the cluster's.
//!
//! Changing the configs of an import also needs Alter on the cluster. A topic's owner could otherwise promote it too early.

use auth::acl::Operation;
use extensions::import;
use kafka_protocol::messages::*;

use super::{
    Access, Authorize, CLUSTER_DENIED, GROUP_DENIED, Resource, THE_CLUSTER, TOPIC_DENIED, group, message, take_denied,
    topic,
};
use crate::configs::describe_configs::{DescribedConfigs, GROUP, TOPIC};
use crate::wire::error::Code;

/// The resource that a request names, and the code of its denial.
fn owner(kind: i8, name: &str) -> (Resource<'_>, Code) {
    match kind {
        TOPIC => (topic(name), TOPIC_DENIED),
        GROUP => (group(name), GROUP_DENIED),
        _ => (THE_CLUSTER, CLUSTER_DENIED),
    }
}

fn import_denial<'a>(access: Access<'_>, mut changed: impl Iterator<Item = &'a str>) -> Option<Code> {
    let is_of_import = changed.any(|name| import::CONFIGS.contains(&name));
    (is_of_import && !access.permits(Operation::Alter, THE_CLUSTER)).then_some(CLUSTER_DENIED)
}

macro_rules! by_resource {
    ($($request:ident => $response:ident.$rows:ident of $row:path: $operation:ident $(of $configs:ident)?;)+) => {$(
        impl Authorize for $request {
            type Answer = $response;

            async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> $response) -> $response {
                let mut codes = Vec::new();
                let denied = take_denied(&mut self.resources, |it| {
                    let (resource, code) = owner(it.resource_type, &it.resource_name);
                    let denial = (!access.permits(Operation::$operation, resource)).then_some(code);
                    $(let denial = denial.or_else(|| import_denial(access, it.$configs.iter().map(|it| it.name.as_str())));)?
                    codes.extend(denial);
                    denial.is_none()
                });
                let mut response = serve(self).await;
                response.$rows.extend(denied.into_iter().zip(codes).map(|(it, code)| {
                    let row = <$row>::default().with_error_code(code).with_error_message(message());
                    row.with_resource_type(it.resource_type).with_resource_name(it.resource_name)
                }));
                response
            }
        }
    )+};
}

by_resource! {
    DescribeConfigsRequest => DescribedConfigs.results of describe_configs_response::DescribeConfigsResult: DescribeConfigs;
    AlterConfigsRequest => AlterConfigsResponse.responses of alter_configs_response::AlterConfigsResourceResponse: AlterConfigs of configs;
    IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse.responses
        of incremental_alter_configs_response::AlterConfigsResourceResponse: AlterConfigs of configs;
}
