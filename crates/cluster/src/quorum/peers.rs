//! The addresses of the other brokers, and how this broker introduces itself to them.
//!
//! *Which core*: metadata.

use std::collections::BTreeMap;

use model::BrokerId;
use net::stream::Net;
use runtime::Rt;

use crate::peer::hello::{Hello, PEER_FORMAT, Purpose};
use crate::peer::supported::Supported;
use crate::peer::{Connection, DialError, Local, dial};

pub struct Peers {
    pub rt: Rt,
    pub net: Net,
    pub local: Local,
    /// Host and port of each other broker's peer listener.
    pub addresses: BTreeMap<BrokerId, (String, u16)>,
}

impl Peers {
    /// Connects to a peer.
    ///
    /// # Errors
    /// See [`DialError`].
    pub async fn dial(&self, to: BrokerId, purpose: Purpose, frame_bytes_max: usize) -> Result<Connection, DialError> {
        let (host, port) = self.addresses.get(&to).ok_or(DialError::Unknown(to))?;
        let hello = Hello {
            format: PEER_FORMAT,
            cluster_id: self.local.cluster_id.clone(),
            node: self.local.node,
            directory_id: self.local.directory_id,
            broker_epoch: None,
            to,
            purpose,
            supports: Supported { memory_bytes: Some(self.rt.memory_bytes()), ..Supported::OURS },
        };
        dial(&self.rt, &self.net, (host, *port), &hello, frame_bytes_max).await
    }
}
