//! A name that passes from topic to topic, under clients that keep running.
//!
//! An administrator deletes the topic, creates it again, and undeletes earlier ones. A producer and a consumer of each
//! [`Library`] remember what the real ones do. The administrator finishes only when all four have used the last topic, so
//! `progress` notices a client that stands still.

mod admin;
mod consumer;
mod producer;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{Context, Result};
use bytes::Bytes;
use model::TopicId;

use super::leaders::Leaders;
use super::{Client, rpc};
use crate::status::Phase;
use crate::wire::Wire;

const TOPIC: &str = "passing";
/// The first version of Produce and Fetch with topic ids.
const BY_ID: i16 = 13;
const USERS: usize = 4;

/// Both keep their sequence numbers and positions by the topic's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Library {
    /// Forgets the leader epoch when the id changes, produces by id, and answers a gap with a new producer epoch.
    Java,
    /// Never takes a lower leader epoch, produces by name, and ends at a gap.
    Librdkafka,
}

#[derive(Default)]
struct Ledger {
    /// The values that were acknowledged for a topic's id, by offset.
    acknowledged: RefCell<BTreeMap<(TopicId, i64), Bytes>>,
    /// The users that have written or read since the last deletion, each with the id that its request had.
    served: RefCell<BTreeMap<String, Option<TopicId>>>,
    is_over: Cell<bool>,
}

pub(super) fn spawn(client: impl Fn(String) -> Client) {
    let ledger = Rc::<Ledger>::default();
    for library in [Library::Java, Library::Librdkafka] {
        let user =
            |client| User { client, library, ledger: ledger.clone(), id: None, leaders: Leaders::new(Vec::new()) };
        client(format!("{TOPIC} producer of {library:?}")).spawn(Phase::Calm, |it| producer::run(user(it)));
        client(format!("{TOPIC} consumer of {library:?}")).spawn(Phase::Calm, |it| consumer::run(user(it)));
    }
    client(format!("{TOPIC} admin")).spawn(Phase::Calm, |it| admin::run(it, ledger));
}

/// A producer or a consumer, with its memory of the name.
struct User {
    client: Client,
    library: Library,
    ledger: Rc<Ledger>,
    id: Option<TopicId>,
    leaders: Leaders,
}

impl User {
    /// Refreshes the metadata, which a client does only after an error.
    async fn connect(&mut self, creates: bool) -> Result<(Wire, TopicId)> {
        let mut wire = self.client.connect_to_any().await?;
        let metadata = rpc::metadata_or_creation(&mut wire, TOPIC, creates).await?.context("no topic")?;
        let id = TopicId(metadata.topics[0].topic_id);
        if self.id.replace(id) != Some(id) && self.library == Library::Java {
            self.leaders = Leaders::new(Vec::new());
        }
        self.leaders.on_metadata(&metadata);
        Ok((self.client.connect_to(self.leaders.address(0).context("no leader")?).await?, id))
    }

    fn on_served(&self, id: Option<TopicId>) {
        self.ledger.served.borrow_mut().insert(self.client.name.clone(), id);
    }

    /// Pauses, and returns whether to go on.
    async fn goes_on(&self) -> bool {
        self.client.pause(600).await;
        !self.ledger.is_over.get()
    }
}
