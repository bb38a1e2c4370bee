//! The tagged fields with which DescribeLogDirs lists the directories that are set aside, and AlterReplicaLogDirs
//! restores or discards one.

use std::collections::BTreeMap;

use bytes::Bytes;
use extensions::SET_ASIDE_TAG;
use extensions::set_aside::AsideCommand;
use serde::Serialize;

use crate::api::RequestContext;
use crate::message::{Core, ListAside};

type Fields = BTreeMap<i32, Bytes>;

const STOPPING: &str = "the broker is stopping";

/// The fields of the response to a request with these `fields`.
pub(super) async fn list(context: &RequestContext, fields: &Fields) -> Fields {
    if !fields.contains_key(&SET_ASIDE_TAG) {
        return Fields::new();
    }
    field(&context.broker.mesh.call(Core::Metadata, ListAside).await.unwrap_or_else(|_| Err(STOPPING.into())))
}

/// The fields of the response to a request with these `fields`.
pub(super) async fn execute(context: &RequestContext, fields: &Fields) -> Fields {
    let Some(json) = fields.get(&SET_ASIDE_TAG) else { return Fields::new() };
    field(&match serde_json::from_slice::<AsideCommand>(json) {
        Ok(command) => context.broker.mesh.call(Core::Metadata, command).await.unwrap_or_else(|_| Err(STOPPING.into())),
        Err(_) => Err("the broker does not know this command".into()),
    })
}

fn field(outcome: &Result<impl Serialize, String>) -> Fields {
    [(SET_ASIDE_TAG, serde_json::to_vec(outcome).expect("plain data can be written").into())].into()
}
