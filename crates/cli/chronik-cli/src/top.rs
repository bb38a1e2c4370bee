//! `chronik top`: the busiest clients, topics and shards of a cluster.
//!
//! *Invariants*: a broker that reports no load is listed with the reason, so it is never mistaken for an idle one.
//! *Not here*: computing rates. Each broker keeps the rates of its last seconds, so the first screen appears at once.

mod gather;
mod text;

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use extensions::load::{Order, ROWS_MAX, Selection};
use operator::table::printable;
use operator::{Common, Outcome, Verdict};
use serde_json::json;

use crate::terminal;
use gather::{BrokerConnections, ClusterLoad};

/// The time between two screens. Brokers compute new rates at the same interval.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Prints once, as with --json or into a pipe. Otherwise the screen is renewed until Ctrl-C
    #[arg(long)]
    once: bool,
    /// The figure by which clients are ranked, and topics if they have it
    #[arg(long, value_name = "FIGURE", default_value = "bytes")]
    sort: SortKey,
    /// The most rows of each table
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=ROWS_MAX as i64))]
    rows: u16,
    /// Shows only the load of this broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    common: Common,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum SortKey {
    Bytes,
    Produced,
    Consumed,
    Requests,
    Throttled,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let order = match args.sort {
        SortKey::Bytes => Order::Bytes,
        SortKey::Produced => Order::Produced,
        SortKey::Consumed => Order::Consumed,
        SortKey::Requests => Order::Requests,
        SortKey::Throttled => Order::Throttled,
    };
    let selection = Selection { order, rows: args.rows.into() };
    let mut brokers = BrokerConnections::discover(&args.common, args.broker)?;
    let load = brokers.read_load(selection)?;
    if args.once || args.common.json || !io::stdout().is_terminal() {
        terminal::show(&args.common, json_of(&load), text::full_tables(&load))?;
        return Ok(Verdict::fine_if(load.missing.is_empty()));
    }
    let mut latest = Ok(load);
    while terminal::is_written(draw_screen(latest, order))? {
        std::thread::sleep(REFRESH_INTERVAL);
        brokers.refresh_broker_list();
        latest = brokers.read_load(selection);
    }
    Ok(Verdict::Fine)
}

fn json_of(load: &ClusterLoad) -> serde_json::Value {
    let mut json = json!(load);
    for (index, client) in load.busiest.clients.iter().enumerate() {
        json["clients"][index]["batch_bytes"] = json!(client.usage.mean_batch_bytes());
        json["clients"][index]["batch_records"] = json!(client.usage.mean_batch_records());
    }
    json
}

/// Overwrites the screen with the tables, or with the failure. The terminal's modes are not changed, so nothing needs
/// restoring when a signal ends the process.
fn draw_screen(load: crate::Result<ClusterLoad>, order: Order) -> io::Result<()> {
    let size = rustix::termios::tcgetwinsize(io::stdout()).ok().filter(|size| size.ws_row > 0 && size.ws_col > 0);
    let width = size.map_or(80, |size| size.ws_col.into());
    let height = size.map_or(24, |size| size.ws_row.into());
    let text =
        load.map_or_else(|failure| failure.to_string(), |load| text::fitted_to_screen(load, order, width, height));
    let lines = String::from_iter(text.lines().map(|line| printable(line) + "\x1b[K\n"));
    let mut output = io::stdout();
    output.write_all(format!("\x1b[H{lines}\x1b[J").as_bytes())?;
    output.flush()
}
