//! `chronik transaction`: finds the transaction that holds consumers back, and ends it.

mod hanging;
mod visibility;

use kafka_client::cluster::{Cluster, Each, Of, Partition, by_topic, only};
use kafka_client::{check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::{DescribeProducersRequest, ListTransactionsRequest};
use operator::table::or_dash;
use operator::{Common, Consent, Failure, Outcome};
use serde::Serialize;
use serde_json::json;
use units::time;

use crate::Result;
use crate::position::time_text;
use crate::terminal::{done, show, table};
use hanging::Search;

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Lists the transactional ids with their states, or the hanging transactions (exit code 3 if there are any)
    List {
        #[command(flatten)]
        search: Search,
        #[command(flatten)]
        common: Common,
    },
    /// Shows the state and the partitions of a transaction
    Describe {
        /// The transactional id
        id: String,
        #[command(flatten)]
        common: Common,
    },
    /// Lists the producers of a topic, and where their open transactions begin
    Producers {
        /// The topic
        topic: String,
        #[command(flatten)]
        common: Common,
    },
    /// Aborts an open transaction, and fences its producer; or aborts hanging transactions
    Abort {
        /// The transactional id
        #[arg(required_unless_present = "hanging", conflicts_with = "Search")]
        id: Option<String>,
        #[command(flatten)]
        search: Search,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        common: Common,
    },
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::List { search, common } if search.hanging => search.list(&common),
            Task::List { common, .. } => list(&common),
            Task::Describe { id, common } => {
                let transaction = Transaction::of(&mut common.cluster()?, &id)?;
                show(&common, json!(transaction), transaction.text())
            }
            Task::Producers { topic, common } => producers(&topic, &common),
            Task::Abort { id: Some(id), consent, common, .. } => abort(&id, &consent, &common),
            Task::Abort { id: None, search, consent, common } => search.abort(&consent, &common),
        }
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Listed {
    id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
}

fn listed(cluster: &mut Cluster, request: &ListTransactionsRequest) -> Result<Vec<Listed>> {
    cluster.ask_brokers(|coordinator, broker| {
        let listed = broker.call(request)?;
        check("cannot list the transactions", listed.error_code, None)?;
        let all = listed.transaction_states.iter().map(|it| Listed {
            id: it.transactional_id.to_string(),
            state: it.transaction_state.to_string(),
            producer_id: *it.producer_id,
            coordinator,
        });
        Ok(all.collect())
    })
}

fn list(common: &Common) -> Outcome {
    let mut all = listed(&mut common.cluster()?, &ListTransactionsRequest::default())?;
    all.sort();
    let rows =
        all.iter().map(|it| [it.id.clone(), it.state.clone(), it.producer_id.to_string(), it.coordinator.to_string()]);
    show(common, json!({"transactions": all}), table(["ID", "STATE", "PRODUCER", "COORDINATOR"], rows))
}

#[derive(Serialize)]
struct Transaction {
    id: String,
    state: String,
    producer_id: i64,
    producer_epoch: i16,
    started_ms: Option<i64>,
    timeout_ms: i32,
    partitions: Vec<Partition>,
}

impl Transaction {
    fn of(cluster: &mut Cluster, id: &str) -> Result<Transaction> {
        let request = requests::describe_transaction(id);
        cluster.ask_coordinator(Of::Transaction, id, |coordinator| {
            let found = only(coordinator.call(&request)?.transaction_states)?;
            if found.error_code == ResponseError::TransactionalIdNotFound.code() {
                return Err(format!("there is no transactional id {id}; see `chronik transaction list`").into());
            }
            check("cannot describe the transaction", found.error_code, None)?;
            Ok(Transaction {
                id: id.to_owned(),
                state: found.transaction_state.to_string(),
                producer_id: *found.producer_id,
                producer_epoch: found.producer_epoch,
                started_ms: Some(found.transaction_start_time_ms).filter(|ms| *ms >= 0),
                timeout_ms: found.transaction_timeout_ms,
                partitions: found.topics.iter().flat_map(|it| Partition::all(&it.topic, &it.partitions)).collect(),
            })
        })
    }

    fn text(&self) -> String {
        let partitions = Vec::from_iter(self.partitions.iter().map(Partition::to_string)).join(",");
        let row = [
            self.id.clone(),
            self.state.clone(),
            self.producer_id.to_string(),
            self.producer_epoch.to_string(),
            or_dash(self.started_ms.map(time_text)),
            time(self.timeout_ms as u64),
            partitions,
        ];
        table(["ID", "STATE", "PRODUCER", "EPOCH", "STARTED", "TIMEOUT", "PARTITIONS"], [row])
    }
}

/// Does what a new instance of the producer does. A commit that has been decided is then completed, not undone.
fn abort(id: &str, consent: &Consent, common: &Common) -> Outcome {
    let cluster = &mut common.cluster()?;
    let shown = Transaction::of(cluster, id)?;
    if shown.state != "Ongoing" {
        return Err(format!("{id} has no open transaction: its state is {}", shown.state).into());
    }
    consent.ask(&cluster.any, &shown.text(), "discard the records of this transaction, and make its producer fail")?;
    let now = Transaction::of(cluster, id)?;
    if (now.state, now.started_ms) != (shown.state, shown.started_ms) {
        return Err("that transaction has ended meanwhile; nothing was changed".to_owned().into());
    }
    let request = requests::init_transactional_producer(id, shown.timeout_ms);
    cluster.ask_coordinator(Of::Transaction, id, |coordinator| match coordinator.call(&request)?.error_code {
        code if code == ResponseError::ConcurrentTransactions.code() => {
            Err(Failure::Transient("the abort has not reached all partitions yet".to_owned()))
        }
        code => check("cannot abort the transaction", code, None),
    })?;
    done(common, json!({"aborted": id}), format!("aborted the transaction of {id}, and fenced its producer"))
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Producer {
    partition: i32,
    producer_id: i64,
    producer_epoch: i32,
    last_timestamp: i64,
    open_from_offset: Option<i64>,
}

pub(crate) fn active_producers(cluster: &mut Cluster, partitions: &[Partition]) -> Result<Each<Vec<ProducerState>>> {
    cluster.ask_leaders(partitions, |leader, partitions| {
        let topic = |name, all| TopicRequest::default().with_name(name).with_partition_indexes(all);
        let request = DescribeProducersRequest::default().with_topics(by_topic(partitions, |it| it.index, topic));
        let answers = leader.call(&request)?.topics.into_iter().flat_map(|topic| {
            let partition = move |index| Partition::new(&topic.name, index);
            topic
                .partitions
                .into_iter()
                .map(move |it| partition(it.partition_index).answer(it.error_code, it.active_producers))
        });
        Ok(answers.collect())
    })
}

fn producers(topic: &str, common: &Common) -> Outcome {
    let cluster = &mut common.cluster()?;
    let partitions = cluster.partitions(&[topic.to_owned()], &[])?;
    let found = active_producers(cluster, &partitions)?;
    let mut all = Vec::from_iter(found.iter().flat_map(|(partition, producers)| {
        producers.iter().map(|it| Producer {
            partition: partition.index,
            producer_id: *it.producer_id,
            producer_epoch: it.producer_epoch,
            last_timestamp: it.last_timestamp,
            open_from_offset: Some(it.current_txn_start_offset).filter(|offset| *offset >= 0),
        })
    }));
    all.sort();
    let rows = all.iter().map(|it| {
        [
            it.partition.to_string(),
            it.producer_id.to_string(),
            it.producer_epoch.to_string(),
            time_text(it.last_timestamp),
            or_dash(it.open_from_offset),
        ]
    });
    show(
        common,
        json!({"producers": all}),
        table(["PARTITION", "PRODUCER", "EPOCH", "LAST RECORD", "OPEN FROM OFFSET"], rows),
    )
}
