//! `chronik partition throttle`: the rates at which brokers send and receive the replicas that move.
//!
//! *Why* a rate for all brokers removes those of single brokers: they would override it, and Kafka's tool leaves them
//! behind.

use std::fmt;

use kafka_client::Client;
use serde::Serialize;
use units::{parse_rate, shown_value};

use crate::survey::{Survey, changed_settings};
use crate::table::{or_dash, table};
use crate::{Common, Failure, Outcome, Verdict, note};

const SETTINGS: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The new limit for each broker, such as 50MB/s, or `off`
    #[arg(value_parser = parse_limit)]
    rate: Option<Limit>,
    /// Changes only this broker's limit
    #[arg(long, value_name = "ID", requires = "rate")]
    broker: Option<i32>,
    #[command(flatten)]
    common: Common,
}

/// In bytes per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit(Option<u64>);

pub(super) fn parse_limit(text: &str) -> Result<Limit, String> {
    if ["off", "unlimited"].contains(&text) {
        return Ok(Limit(None));
    }
    match parse_rate(text)? {
        0 => Err("give a rate above 0, or `off`".to_owned()),
        rate => Ok(Limit(Some(rate))),
    }
}

#[derive(Clone, Copy, PartialEq, Serialize)]
pub(super) struct Throttle {
    /// `None`: every broker without a rate of its own.
    broker: Option<i32>,
    send_bytes_per_second: Option<u64>,
    receive_bytes_per_second: Option<u64>,
}

#[derive(Default, Serialize)]
pub(crate) struct Throttles {
    throttles: Vec<Throttle>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let mut survey = Survey::take(client)?;
    args.broker.map(|id| survey.member(id)).transpose()?;
    let Some(limit) = args.rate else {
        args.common.print(&Throttles::read(client, &survey)?);
        survey.brokers.retain(|it| it.fenced);
        survey.brokers.iter().for_each(|it| note(format_args!("broker {} is down, and may have a throttle", it.id)));
        return Ok(Verdict::Fine);
    };
    let mut throttles = vec![Throttle::new(args.broker, limit)];
    throttles[0].set(client)?;
    if args.broker.is_some() {
        throttles.extend(Throttles::read(client, &survey)?.throttles.into_iter().filter(|it| it.broker != args.broker));
    } else {
        survey.brokers.iter().try_for_each(|it| Throttle::new(Some(it.id), Limit(None)).set(client))?;
    }
    args.common.print(&Throttles::of(throttles));
    Ok(Verdict::Fine)
}

impl Throttle {
    pub(super) fn new(broker: Option<i32>, Limit(rate): Limit) -> Throttle {
        Throttle { broker, send_bytes_per_second: rate, receive_bytes_per_second: rate }
    }

    pub(super) fn read(client: &mut Client, broker: Option<i32>) -> Result<Throttle, Failure> {
        let settings = changed_settings(client, broker)?;
        let [send, receive] = SETTINGS.map(|name| settings.get(name)?.trim().parse().ok());
        Ok(Throttle { broker, send_bytes_per_second: send, receive_bytes_per_second: receive })
    }

    pub(super) fn set(&self, client: &mut Client) -> Result<(), Failure> {
        SETTINGS.into_iter().zip(self.rates()).try_for_each(|(name, rate)| {
            client
                .persist(|client| client.set_broker_config(self.broker, name, rate.map(|it| it.to_string()).as_deref()))
        })
    }

    fn rates(&self) -> [Option<u64>; 2] {
        [self.send_bytes_per_second, self.receive_bytes_per_second]
    }
}

impl Throttles {
    pub(super) fn of(mut throttles: Vec<Throttle>) -> Throttles {
        throttles.retain(|it| it.rates() != [None, None]);
        throttles.sort_by_key(|it| it.broker);
        Throttles { throttles }
    }

    fn read(client: &mut Client, survey: &Survey) -> Result<Throttles, Failure> {
        let mut all = vec![Throttle::read(client, None)?];
        all.extend(survey.ask_each(client, |_| true, |id, broker| Throttle::read(broker, Some(id))).into_values());
        Ok(Throttles::of(all))
    }

    /// For a command that must also serve a user who may not read settings.
    pub(crate) fn visible(client: &mut Client, survey: &Survey) -> Throttles {
        Throttles::read(client, survey).unwrap_or_default()
    }

    pub(crate) fn reminder(&self) -> Option<String> {
        let rates = self.throttles.iter().flat_map(|it| it.rates().into_iter().flatten().map(|rate| (rate, it.broker)));
        let (rate, broker) = rates.min()?;
        let place = broker.map(|id| format!(" on broker {id}")).unwrap_or_default();
        Some(format!("moves are throttled to {}{place}; `chronik partition throttle off` ends that", shown(rate)))
    }
}

fn shown(rate: u64) -> String {
    shown_value(SETTINGS[0], &rate.to_string())
}

impl fmt::Display for Throttles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.throttles.is_empty() {
            return writeln!(f, "moves are not throttled");
        }
        let rows = self.throttles.iter().map(|it| {
            let [send, receive] = it.rates().map(|rate| or_dash(rate.map(shown)));
            [it.broker.map_or("each".to_owned(), |id| id.to_string()), send, receive]
        });
        table(f, ["BROKER", "SENDS", "RECEIVES"], rows)
    }
}
