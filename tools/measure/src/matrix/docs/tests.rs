//! The docs show what is stored, and show it fairly.

use super::*;
use crate::matrix::stored::{Measured, Setup};
use crate::runner::Turn;

/// A run on one broker, with the rate of each side in each round. 0 is a failed turn.
fn run(name: &str, rates: &[(Side, &[f64])]) -> Run {
    let turn = |rate: &f64| Turn {
        msgs_per_s: Some(*rate).filter(|rate| *rate > 0.0),
        mb_per_s: Some(*rate),
        ..Turn::default()
    };
    let turns = rates.iter().map(|(side, rates)| (*side, rates.iter().map(turn).collect())).collect();
    Run::new(Shape::named(name), 1, Measured { turns, ..Measured::default() }, Setup::default())
}

#[test]
fn the_docs_match_the_stored_results() {
    for (path, text) in files(&Run::load_all().unwrap()).unwrap() {
        assert!(workspace::read(&path).unwrap() == text, "{path} is out of date: cargo xtask matrix --write-docs");
    }
}

#[test]
fn losses_stand_beside_wins() {
    let runs = [
        run("bulk", &[(Side::Chronik, &[40.0, 50.0, 60.0]), (Side::Kafka, &[100.0, 100.0, 100.0])]),
        run("unbatched", &[(Side::Chronik, &[120.0]), (Side::Kafka, &[10.0])]),
    ];
    assert!(page(&runs).contains("| bulk | **0.50 (0.40–0.60)** |\n| unbatched | 12.0 |\n"), "{}", page(&runs));
    assert!(headline(&runs).contains("| 50.0 | **100** |"));
    assert_eq!(plot::draw("", &Row::all(&runs, 1, false)).matches("<title>").count(), 2);
}

#[test]
fn a_ratio_pairs_only_turns_of_the_same_run_and_round() {
    let runs = [
        run("bulk", &[(Side::Chronik, &[10.0, 999.0, 30.0]), (Side::Kafka, &[5.0, 0.0, 15.0])]),
        run("bulk", &[(Side::Chronik, &[80.0]), (Side::Limit, &[100.0])]),
    ];
    let row = &Row::all(&runs, 1, false)[0];
    assert_eq!(row.figure(Side::Chronik, RATE).unwrap().median, 80.0);
    assert_eq!(row.rate_ratio(Side::Kafka), Some(Spread { median: 2.0, min: 2.0, max: 2.0 }));
    assert_eq!(row.rate_ratio(Side::Limit).unwrap().median, 0.8);
}

#[test]
fn the_fast_device_has_tables_of_its_own() {
    let mut runs = [10.0, 30.0].map(|rate| run("bulk", &[(Side::Chronik, &[rate]), (Side::Kafka, &[20.0])]));
    runs[1].on_fast_device = true;
    let text = headline(&runs);
    assert!(
        text.contains("slow disk | 4 producers, batches of 500 KiB | 10.0 | **20.0** |")
            && text.contains("| **30.0** | 20.0 |"),
        "{text}"
    );
}

#[test]
fn numbers_have_few_digits() {
    let numbers = [0.0, 0.0456, 0.456, 4.561, 456.1, 4561.0, 456_100.0, 4_561_000.0].map(number);
    assert_eq!(numbers, ["0", "0.046", "0.46", "4.56", "456", "4,560", "456,000", "4,560,000"]);
}
