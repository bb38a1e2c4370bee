//! Lists the directories that are set aside, and restores or discards one. A failure is part of the answer.

use bytes::Bytes;
use extensions::set_aside::AsideCommand;
use mesh::message::{Core, ListAside};

use crate::RequestContext;
use crate::tags::{Refusal, json};

const STOPPING: &str = "the broker is stopping";

pub(crate) async fn list(context: &RequestContext, _: &[u8]) -> Result<Bytes, Refusal> {
    Ok(json(&context.broker.mesh.call(Core::Metadata, ListAside).await.unwrap_or_else(|_| Err(STOPPING.into()))))
}

pub(crate) async fn execute(context: &RequestContext, command: &[u8]) -> Result<Bytes, Refusal> {
    Ok(json(&match serde_json::from_slice::<AsideCommand>(command) {
        Ok(command) => context.broker.mesh.call(Core::Metadata, command).await.unwrap_or_else(|_| Err(STOPPING.into())),
        Err(_) => Err("the broker does not know this command".into()),
    }))
}
