//! The coordinator's responses.

use std::sync::Arc;

use model::ProducerId;
use model::transaction::{EnlistError, Enlisted, Producer};

use crate::{Error, State, Status};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    InitProducer(Result<Producer, Error>),
    AddPartitions(Result<(), Error>),
    Enlist(Result<Enlisted, EnlistError>),
    /// The id and epoch for the producer's next transaction.
    EndTransaction(Result<Producer, Error>),
    Describe(Result<Box<State>, Error>),
    List(Result<Vec<Listed>, Error>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub transactional_id: Arc<str>,
    pub producer_id: ProducerId,
    pub status: Status,
}

impl Response {
    /// The response to the same request, with an error.
    pub(crate) fn failed(&self, error: Error) -> Response {
        match self {
            Response::InitProducer(_) => Response::InitProducer(Err(error)),
            Response::AddPartitions(_) => Response::AddPartitions(Err(error)),
            Response::Enlist(_) => Response::Enlist(Err(error.into())),
            Response::EndTransaction(_) => Response::EndTransaction(Err(error)),
            Response::Describe(_) => Response::Describe(Err(error)),
            Response::List(_) => Response::List(Err(error)),
        }
    }
}
