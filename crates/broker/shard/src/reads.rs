//! Answers what consumers ask of the replicas on this shard: records, and offsets.
//!
//! *Not here*: which consumers wait for more records (`replicas::subscriptions`).

mod confirm;
mod deliver;
mod epochs;
mod fetch;
mod lag;
mod nearest;
mod offsets;
mod range;
mod tiered;

use std::rc::Rc;

use super::context::Context;
use super::replicas::{FetchSubscriptions, Replicas};

pub(crate) use range::Limit;

#[derive(Clone)]
pub struct Reads {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    pub(crate) subscriptions: Rc<FetchSubscriptions>,
}

impl Reads {
    pub(super) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> Reads {
        let subscriptions = Rc::new(FetchSubscriptions::new(cx.clone(), replicas.clone()));
        Reads { cx, replicas, subscriptions }
    }
}
