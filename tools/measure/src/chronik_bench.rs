//! Runs chronik-bench and reads its line of JSON.
//!
//! Invariants: a run with failed records is an error, and yields no figures, except in [`run_with_failures`].

use std::process::Command;

use anyhow::{Context, Result, ensure};
use project::build::BENCH;
use project::command::{capture, command, last_json};
use serde_json::Value;

use crate::turns::{BATCH, MB_PER_S, P50, P99, RATE, Turn};

pub(crate) struct Figures(Value);

impl Figures {
    /// Extracts the rate, the latencies and the records per batch that the client has measured.
    pub(crate) fn turn(&self) -> Turn {
        [RATE, MB_PER_S, P50, P99, BATCH]
            .into_iter()
            .fold(Turn::default(), |turn, it| turn.with(it, self.maybe(it.key)))
    }

    /// Returns the named number, or an error if the output lacks it.
    pub(crate) fn number(&self, name: &str) -> Result<f64> {
        self.maybe(name).with_context(|| format!("no {name} in {}", self.0))
    }

    /// Returns the named list, or an error if the output lacks it.
    pub(crate) fn list(&self, name: &str) -> Result<&[Value]> {
        let found = self.0.get(name).and_then(Value::as_array);
        found.map(Vec::as_slice).with_context(|| format!("no list {name} in {}", self.0))
    }

    /// Returns the named number, or `None` if the output lacks it.
    pub(crate) fn maybe(&self, name: &str) -> Option<f64> {
        // Figures are either at the top level of the JSON, or in an object beside the configuration.
        let inner = || self.0.as_object()?.values().find_map(|inner| inner.get(name));
        self.0.get(name).or_else(inner)?.as_f64()
    }
}

/// Runs chronik-bench once, with arguments that are separated by spaces.
pub(crate) fn run(bootstrap: &str, arguments: &str) -> Result<Figures> {
    run_with(bootstrap, arguments, &[])
}

/// As [`run`], with further arguments that may contain spaces.
pub(crate) fn run_with(bootstrap: &str, arguments: &str, further: &[&str]) -> Result<Figures> {
    let figures = parse(&capture(bench(bootstrap, arguments).args(further))?)?;
    ensure!(figures.number("failed")? == 0.0, "records failed: {}", figures.0);
    Ok(figures)
}

/// As [`run`], for a row in which the number of failed records is a figure.
pub(crate) fn run_with_failures(bootstrap: &str, arguments: &str) -> Result<Figures> {
    let output = bench(bootstrap, arguments).output().context("chronik-bench")?;
    parse(&String::from_utf8_lossy(&output.stdout))
        .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

fn bench(bootstrap: &str, arguments: &str) -> Command {
    let mut bench = command(BENCH.path(), arguments.split_whitespace());
    bench.args(["--bootstrap-servers", bootstrap, "--quiet", "--json", "-"]);
    bench
}

fn parse(output: &str) -> Result<Figures> {
    last_json(output).map(Figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_is_found_at_the_top_or_one_below() {
        let figures = parse("progress\n{\"a\": 1, \"figures\": {\"b\": 2, \"c\": null}}\n").expect("a line of JSON");
        assert_eq!(figures.maybe("a"), Some(1.0));
        assert_eq!(figures.maybe("b"), Some(2.0));
        assert_eq!(figures.maybe("c"), None);
        assert!(figures.number("d").is_err());
        assert!(parse("nothing").is_err());
    }
}
