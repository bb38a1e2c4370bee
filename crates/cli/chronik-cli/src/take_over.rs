//! `chronik take-over`: copies a running Kafka cluster with the same offsets, and takes its place.
//!
//! The decisions are in the crate `takeover`. `topics` finds out how far each topic has come, `steps` and `requests`
//! move the records, and each subcommand has a module.
//! *Invariants*: Kafka is only read and described. All state is in this cluster, so each command may be killed and run
//! again, on any machine.

mod access;
mod copy;
mod group;
mod heartbeat;
mod plan;
mod promote;
mod readiness;
mod requests;
mod status;
mod steps;
mod survey;
mod topics;
mod users;
mod verify;
mod workers;

use kafka_client::cluster::Cluster;
use kafka_client::{Client, text};
use kafka_protocol::messages::ApiVersionsRequest;
use model::level;
use operator::{Common, Failure, Outcome};
use regex::Regex;

use crate::Result;

/// Each cluster has its own.
const TOPICS_OF_BROKERS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__remote_log_metadata"];

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Shows a plan, and then copies topics, records, ACLs and quotas until they are promoted
    ///
    /// It also exits with 0 when it is interrupted, so a script must ask `status` whether the topics are promoted.
    Copy(copy::Args),
    /// Shows the lag of each topic, and what blocks its promotion
    Status(Both),
    /// Moves the offsets of consumer groups and share groups that have stopped in Kafka
    Group(group::Args),
    /// Opens the copied topics to producers, once they have all of Kafka's records
    Promote(promote::Args),
    /// Compares the records of both clusters, offset by offset
    Verify(Both),
    /// Imports SCRAM users with their passwords, from Kafka's metadata
    Users(users::Args),
}

// The flags that name both clusters and the topics. (A doc comment would replace the subcommand's help.)
#[derive(clap::Args)]
pub(crate) struct Both {
    /// One or more brokers of Kafka [default: those in --from-config]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',', value_parser = operator::address)]
    #[arg(required_unless_present = "from_config")]
    from: Vec<String>,
    /// A client's properties file with the settings for Kafka's TLS and SASL
    #[arg(long, value_name = "FILE", value_parser = |path: &str| kafka_client::Settings::read(path.as_ref()))]
    from_config: Option<kafka_client::Settings>,
    /// Only the topics whose whole names match one of these regular expressions. A name that begins with `__` needs an
    /// expression with `__` [default: all others]
    #[arg(long, value_name = "REGEX,..", alias = "topic", value_parser = Names::parse)]
    topics: Option<Names>,
    /// Leaves these topics out
    #[arg(long, value_name = "REGEX,..", value_parser = Names::parse)]
    exclude_topics: Option<Names>,
    /// Topic configs that do not follow Kafka's
    #[arg(long, value_name = "REGEX,..", value_parser = Names::parse)]
    exclude_configs: Option<Names>,
    /// Leaves ACLs and quotas out
    #[arg(long)]
    no_access: bool,
    #[command(flatten)]
    common: Common,
}

struct Clusters {
    kafka: Cluster,
    here: Cluster,
}

/// A set of names, written as in MirrorMaker's settings.
#[derive(Clone)]
struct Names(Vec<Regex>);

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::Copy(args) => copy::run(&args),
            Task::Status(both) => status::run(&both),
            Task::Group(args) => group::run(&args),
            Task::Promote(args) => promote::run(&args),
            Task::Verify(both) => verify::run(&both),
            Task::Users(args) => users::run(&args),
        }
    }
}

impl Both {
    fn connect(&self) -> Result<Clusters> {
        let here = self.connect_to_chronik()?;
        let kafka = self.connect_to_kafka(&here)?;
        Ok(Clusters { kafka, here })
    }

    fn connect_to_chronik(&self) -> Result<Cluster> {
        let mut here = self.common.cluster()?;
        check_target(&mut here.any).map(|()| here)
    }

    fn connect_to_kafka(&self, here: &Cluster) -> Result<Cluster> {
        connect_to_kafka(&self.from, self.from_config.as_ref(), here)
    }

    fn selects(&self, topic: &str) -> bool {
        self.selects_copy(topic) && !self.excludes(topic)
    }

    /// A topic that has a copy was asked for once, so its underscores no longer hide it.
    fn selects_copy(&self, topic: &str) -> bool {
        self.topics.as_ref().is_none_or(|topics| topics.contains(topic)) && !self.bars(topic)
    }

    /// Whether the topic stays in Kafka. Any other topic that is not selected may belong to another stage.
    fn excludes(&self, topic: &str) -> bool {
        let mut patterns = self.topics.iter().flat_map(|topics| &topics.0);
        (topic.starts_with("__") && !patterns.any(|it| it.as_str().contains("__") && it.is_match(topic)))
            || self.bars(topic)
    }

    fn bars(&self, topic: &str) -> bool {
        self.exclude_topics.as_ref().is_some_and(|excluded| excluded.contains(topic))
            || TOPICS_OF_BROKERS.contains(&topic)
    }

    fn follows_config(&self, name: &str) -> bool {
        self.exclude_configs.as_ref().is_none_or(|excluded| !excluded.contains(name))
    }
}

impl Clusters {
    /// The same clusters, for another thread.
    fn twin(&self) -> Clusters {
        Clusters { kafka: self.kafka.twin(), here: self.here.twin() }
    }
}

impl Names {
    fn parse(list: &str) -> Result<Names, String> {
        // A comma also stands in a repetition, such as {1,3}.
        let mut is_in_braces = false;
        let patterns = list.split(|it| {
            is_in_braces = it == '{' || (is_in_braces && it != '}');
            it == ',' && !is_in_braces
        });
        let whole = |pattern: &str| {
            if pattern
                .strip_suffix('*')
                .is_some_and(|rest| rest.ends_with(|it: char| it.is_alphanumeric() || "_-".contains(it)))
            {
                return Err(format!("{pattern} would repeat its last letter; write `.*` for any text"));
            }
            let anchored = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
            anchored.map_err(|error| format!("{error}\nwrite `.*` for any text"))
        };
        patterns.map(str::trim).map(whole).collect::<Result<_, _>>().map(Names)
    }

    fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| pattern.is_match(name))
    }

    /// The patterns that match none of these names, as they were written.
    fn unused<'a>(&'a self, names: &'a [&String]) -> impl Iterator<Item = &'a str> {
        let unused = self.0.iter().filter(|pattern| !names.iter().any(|name| pattern.is_match(name)));
        unused.filter_map(|pattern| pattern.as_str().strip_prefix("^(?:")?.strip_suffix(")$"))
    }
}

fn connect_to_kafka(from: &[String], settings: Option<&kafka_client::Settings>, here: &Cluster) -> Result<Cluster> {
    let settings = settings.cloned().unwrap_or_default();
    let addresses = if from.is_empty() { settings.bootstrap_servers() } else { from }.to_vec();
    if addresses.is_empty() {
        return Err("give Kafka's brokers with --from: the file has no bootstrap.servers".to_owned().into());
    }
    let kafka = Cluster::connect(Client::new(addresses, here.any.timeout(), settings), operator::note)
        .map_err(|failure| in_kafka(failure.reworded(|text| text.replace("--command-config", "--from-config"))))?;
    match kafka.id() == here.id() {
        true => Err(format!("--from and -b both lead to cluster {}; -b must name Chronik", here.id()).into()),
        false => Ok(kafka),
    }
}

fn check_target(broker: &mut Client) -> Result<()> {
    let request = ApiVersionsRequest::default().with_client_software_name(text("chronik"));
    let found = broker.call(&request.with_client_software_version(text(env!("CARGO_PKG_VERSION"))))?;
    let address = broker.address();
    if !found.supported_features.iter().any(|it| it.name.as_str() == level::FEATURE) {
        return Err(format!("the broker at {address} is not Chronik: -b must name Chronik, and --from Kafka").into());
    }
    Ok(())
}

/// Says which cluster a failure is of.
fn in_kafka(failure: Failure) -> Failure {
    failure.reworded(|text| match text.split_once("this user lacks an ACL on ") {
        // The usual advice is for Chronik's ACLs.
        Some((what, rest)) => {
            let resource = rest.split(" (").next().unwrap_or(rest);
            format!(
                "Kafka: {what}the user there lacks an ACL on {resource} (see \"Logins\" in docs/start/migration.md)"
            )
        }
        None => format!("Kafka: {text}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_with_two_underscores_is_taken_only_on_request() {
        let selected = |flags: &str| {
            let command = <Both as clap::Args>::augment_args(clap::Command::new("status"));
            let matches = command.get_matches_from(format!("status --from a:1 {flags}").split(' '));
            let both = <Both as clap::FromArgMatches>::from_arg_matches(&matches).unwrap();
            ["a", "b", "__own", "__consumer_offsets"].map(|topic| both.selects(topic))
        };
        assert_eq!(selected("--exclude-topics b"), [true, false, false, false]);
        assert_eq!(selected("--topics .*"), [true, true, false, false]);
        assert_eq!(selected("--topics a,__.*"), [true, false, true, false]);
    }

    #[test]
    fn a_list_of_patterns_matches_whole_names() {
        let names = Names::parse("orders, shop\\..*,a{2,3}").unwrap();
        assert!(["orders", "shop.eu", "aaa"].iter().all(|name| names.contains(name)));
        assert!(!["orders-2", "shop", "a"].iter().any(|name| names.contains(name)));
        assert!(["*", "shop*", "a)|(b"].iter().all(|list| Names::parse(list).is_err()));
    }
}
