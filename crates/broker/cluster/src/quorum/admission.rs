//! Handles a broker's request to join the cluster: a member checks who the applicant is, and asks the controller.
//!
//! *Which core*: metadata.
//! *Invariants*: an applicant is admitted only if it can be reached at the address that it registers.
//! *Not here*: the applicant's part (`bootstrap`), the decision (controller).
//! *Why* the address proves a claim: a machine with a new disk is where its broker was. One with a mistyped id is not.

use std::rc::Rc;

use metadata::controller::{Applicant, Claim, MembersError};
use metadata::request::Join;

use super::{Control, Peers};
use crate::node::Node;
use crate::peer::DialError;
use crate::peer::hello::{HELLO_BYTES_MAX, Hello, Purpose};

pub struct Admission {
    pub node: Rc<Node>,
    pub control: Rc<Control>,
    pub peers: Rc<Peers>,
}

impl Admission {
    pub(super) async fn admit(&self, hello: &Hello, applicant: Applicant) -> Result<u64, MembersError> {
        let (level, supported) = (self.node.image().level(), hello.supports.metadata_level);
        if supported < level {
            let reason = format!("the metadata is at level {level}, and this build supports {supported}: upgrade it");
            return Err(MembersError::Refused(reason));
        }
        let claim = self.claim(&applicant).await?;
        let answer = self.control.ask(Join { applicant, claim }).await;
        answer.map_err(|error| {
            MembersError::Later(format!(
                "no controller has answered ({error}). A majority of the voters must run; if it is lost for good, see \
                 `chronik-server recover-metadata --help`"
            ))
        })?
    }

    async fn claim(&self, applicant: &Applicant) -> Result<Claim, MembersError> {
        let (node, directory_id) = (applicant.registration.broker, applicant.registration.directory_id);
        let address = applicant.registration.peer.as_ref();
        let address = address.ok_or_else(|| MembersError::Refused("it has no peer listener".to_owned()))?;
        let at_known = self.peers.directory_of(node).await;
        if at_known.as_ref().is_ok_and(|found| *found != directory_id) {
            self.node.on_duplicate_refused();
            return Err(MembersError::Refused(format!("another broker runs with the id {}: check --node-id", node.0)));
        }
        let at_own = self.peers.dial_at(address, node, Purpose::Bootstrap, HELLO_BYTES_MAX).await;
        let fault = match at_own {
            Ok(found) if found.peer.directory_id == directory_id => None,
            Ok(_) => Some("another broker answers".to_owned()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(fault) = fault {
            return Err(MembersError::Later(format!(
                "broker {} cannot reach it at {}:{} ({fault}): check --advertised-addr and --raft-addr",
                self.peers.local.node.0, address.host, address.port
            )));
        }
        Ok(match at_known {
            _ if applicant.replaces => Claim::Good,
            Ok(_) => Claim::Good,
            // The first dial has failed by chance: the second one has reached the applicant at the same address.
            Err(_) if self.peers.known_address(node).as_ref() == Some(address) => Claim::Good,
            Err(DialError::NobodyListens) => Claim::None,
            Err(_) => Claim::Unproven,
        })
    }
}
