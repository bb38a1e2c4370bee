//! `chronik config`: the settings of the brokers.

use kafka_client::cluster::only;
use operator::table::{or_dash, printable};
use operator::{Common, Consent, Outcome};
use serde_json::json;

use crate::Result;
use crate::configs::{self, Change, Config, Resource};
use crate::terminal::show;

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Lists the settings that were set at the start or changed since
    List {
        /// Also lists the settings that have their defaults
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        scope: Scope,
    },
    /// Prints the value of a setting
    Get {
        /// The setting
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// Changes settings; the change outlasts restarts
    Set {
        /// The settings and their new values, which may have units, as in log.retention.ms=7d
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = configs::assignment)]
        values: Vec<(String, String)>,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        scope: Scope,
    },
    /// Takes back what `set` has changed
    Unset {
        /// The settings
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(clap::Args)]
pub(crate) struct Scope {
    /// Only this broker [default: a change is for all brokers, and the first live broker is read]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    common: Common,
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::List { all, scope } => {
                let (broker, mut configs) = scope.read()?;
                configs.retain(|it| all || it.source != "default");
                show(&scope.common, json!({"broker": broker, "configs": configs}), configs::listing(&configs))
            }
            Task::Get { name, scope } => {
                let config = scope.read()?.1.into_iter().find(|it| it.name == name);
                let config = config.ok_or(format!("there is no setting {name}; see `chronik config list --all`"))?;
                show(&scope.common, json!(config), printable(&or_dash(config.value)))
            }
            Task::Set { values, consent, scope } => scope.change(&configs::changes(&values, &[]), &consent),
            Task::Unset { names, consent, scope } => scope.change(&configs::changes(&[], &names), &consent),
        }
    }
}

impl Scope {
    fn read(&self) -> Result<(i32, Vec<Config>)> {
        let cluster = &mut self.common.cluster()?;
        let broker = self.broker.map_or_else(|| only(cluster.broker_ids()), Ok)?;
        Ok((broker, Resource::Broker(broker).describe(cluster)?))
    }

    fn change(&self, changes: &[Change], consent: &Consent) -> Outcome {
        let (cluster, resource) =
            (&mut self.common.cluster()?, self.broker.map_or(Resource::Cluster, Resource::Broker));
        resource.review(cluster, changes, consent)?;
        let changed = resource.alter_and_compare(cluster, changes)?;
        let names = Vec::from_iter(changes.iter().map(|(name, _)| name.as_str()));
        let scope = self.broker.map_or_else(|| "all brokers".to_owned(), |id| format!("broker {id}"));
        let text = format!("changed {} for {scope}\n{}", names.join(", "), changed.listing());
        show(
            &self.common,
            json!({"broker": self.broker, "changed": names, "before": changed.before, "after": changed.after}),
            text,
        )
    }
}
