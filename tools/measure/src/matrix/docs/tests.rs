//! The docs show what is stored, and show it fairly.

use super::*;
use crate::runner::Turn;

/// The rates of Chronik and Kafka in each round. 0 is a failed turn.
fn row(load: &str, rates: [[f64; 3]; 2]) -> Row {
    let turn = |rate: f64| {
        let rate = (rate > 0.0).then_some(rate);
        Turn { msgs_per_s: rate, mb_per_s: rate, ..Turn::default() }
    };
    let turns = [Side::Chronik, Side::Kafka].into_iter().zip(rates.map(|rates| rates.map(turn).to_vec())).collect();
    Row { load: load.to_owned(), seconds: 1.0, turns }
}

#[test]
fn the_docs_match_the_stored_results() {
    for (path, text) in files().unwrap() {
        assert!(workspace::read(path).unwrap() == text, "{path} is out of date: cargo xtask matrix --write-docs");
    }
}

#[test]
fn losses_stand_beside_wins() {
    let text = tables(&[row("bulk", [[40.0, 50.0, 60.0], [100.0; 3]]), row("unbatched", [[120.0; 3], [10.0; 3]])]);
    assert!(text.contains("| bulk | **0.50 (0.40–0.60)** |\n| unbatched | 12.0 |\n"), "{text}");
}

#[test]
fn a_failed_turn_is_shown_and_its_round_has_no_ratio() {
    let text = tables(&[row("bulk", [[10.0, 999.0, 30.0], [5.0, 0.0, 15.0]])]);
    assert!(text.contains("| bulk (failed turns: 1) | 2.00 |\n"), "{text}");
}

#[test]
fn numbers_have_few_digits() {
    let numbers = [0.0, 0.0456, 0.456, 4.561, 456.1, 4561.0, 456_100.0, 4_561_000.0].map(number);
    assert_eq!(numbers, ["0", "0.046", "0.46", "4.56", "456", "4,560", "456,000", "4,560,000"]);
}
