//! The runner of all measurements: it builds the programs, warms Kafka, lets the sides take turns, and compares them.
//!
//! A *side* is a system under test. A *turn* is one load against one side, and a *round* has one turn of each side.
//! Invariants: only one side has load at a time. The turns go A B, B A, A B and so on, so that a drift favours no side.
//!   Each ratio is taken within a round; the result is the median over the rounds.
//! Not here: what a turn does (each command), and the brokers (`clusters`).
//! Why ratios: absolute figures do not carry over to other machines, especially when measured on a shared one.

pub(crate) mod ratio;

use std::time::Instant;

use anyhow::{Context, Result};
use project::build::{BENCH, Binary, SERVER};
use project::command::{command, quietly};
use project::results::{self, Store, Storing};
use ratio::Comparison;
pub(crate) use ratio::{Report, Turn};

/// Builds the server and chronik-bench. Returns what takes the figures.
pub(crate) fn prepare(storing: Storing) -> Result<Store> {
    prepare_only(storing, &[SERVER, BENCH])
}

pub(crate) fn prepare_only(storing: Storing, binaries: &[Binary]) -> Result<Store> {
    if let Some(program) = BENCH.prebuilt() {
        quietly(&mut command(program, ["--version"])).context(BENCH.variable)?;
    }
    results::prepare(storing, binaries)
}

/// Repeats a load for `seconds`, and at least `passes_min` times. A pass has one or more named turns.
/// Returns `figure` of each turn.
pub(crate) fn warm_kafka<const N: usize>(
    seconds: u64,
    passes_min: usize,
    figure: fn(&Turn) -> Option<f64>,
    mut pass: impl FnMut() -> Result<[(&'static str, Turn); N]>,
) -> Result<Vec<[Option<f64>; N]>> {
    let (started, mut passes) = (Instant::now(), Vec::new());
    while passes.len() < passes_min || started.elapsed().as_secs() < seconds {
        let turns = pass()?;
        println!(
            "warming Kafka: {}",
            turns.each_ref().map(|(name, turn)| format!("{name} {}", turn.line())).join("; ")
        );
        passes.push(turns.map(|(_, turn)| figure(&turn)));
    }
    Ok(passes)
}

#[derive(Clone, Copy)]
pub(crate) struct Rounds {
    /// Rounds at the beginning, whose results are dropped.
    pub unmeasured: u32,
    pub measured: u32,
}

impl Rounds {
    pub(crate) fn measured(measured: u32) -> Self {
        Self { unmeasured: 0, measured }
    }

    /// What the output calls a round, which is counted from 0 and includes the unmeasured ones.
    pub(crate) fn label(self, round: u32) -> String {
        round.checked_sub(self.unmeasured).map_or_else(|| "warm-up".to_owned(), |round| format!("round {}", round + 1))
    }

    /// Calls `turn` with each round and side. Returns the measured results of each side, in the order of `sides`.
    pub(crate) fn run<S: Copy, T>(self, sides: &[S], mut turn: impl FnMut(u32, S) -> Result<T>) -> Result<Vec<Vec<T>>> {
        let mut results: Vec<Vec<T>> = sides.iter().map(|_| Vec::new()).collect();
        for (round, (index, side)) in turns(self.unmeasured + self.measured, &Vec::from_iter(sides.iter().enumerate()))
        {
            let result = turn(round, *side)?;
            if round >= self.unmeasured {
                results[index].push(result);
            }
        }
        Ok(results)
    }

    /// As [`Self::run`], for a single side.
    pub(crate) fn alone<T>(self, mut turn: impl FnMut(u32) -> Result<T>) -> Result<Vec<T>> {
        Ok(self.run(&[()], |round, ()| turn(round))?.remove(0))
    }

    /// Runs the sides 0 and 1. A turn gives a result for each of `titles`. Prints and returns side 1 over side 0.
    pub(crate) fn compare<const N: usize>(
        self,
        titles: [&str; N],
        turn: impl FnMut(u32, usize) -> Result<[Turn; N]>,
    ) -> Result<[Comparison; N]> {
        let sides = self.run(&[0, 1], turn)?;
        Ok(std::array::from_fn(|row| {
            let comparison =
                Comparison::of([0, 1].map(|side| sides[side].iter().map(|turns| turns[row].clone()).collect()));
            comparison.print(titles[row]);
            comparison
        }))
    }
}

/// Each round, counted from 0, with each side.
fn turns<S: Copy>(rounds: u32, sides: &[S]) -> impl Iterator<Item = (u32, S)> {
    (0..rounds).flat_map(move |round| {
        (0..sides.len()).map(move |turn| (round, sides[if round % 2 == 0 { turn } else { sides.len() - 1 - turn }]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_other_round_is_reversed() {
        assert_eq!(String::from_iter(turns(3, &['a', 'b', 'c']).map(|(_, side)| side)), "abccbaabc");
    }

    #[test]
    fn each_side_gets_its_measured_results() {
        let results = Rounds { unmeasured: 1, measured: 2 }.run(&['a', 'b'], |round, side| Ok((round, side)));
        assert_eq!(results.unwrap(), [[(1, 'a'), (2, 'a')], [(1, 'b'), (2, 'b')]]);
    }
}
