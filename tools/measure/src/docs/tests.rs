//! The docs show what is stored, and show it fairly.

use super::*;
use crate::turns::Turn;

/// The rates of Chronik and Kafka in each round. 0 is a failed turn.
fn text(rates: [[f64; 3]; 2]) -> String {
    let turn = |rate: f64| Turn::default().with(MB_PER_S, (rate > 0.0).then_some(rate));
    let turns = [Side::Chronik, Side::Kafka].into_iter().zip(rates.map(|rates| rates.map(turn).to_vec())).collect();
    tables(&[(&table::select(&["fast/bulk".to_owned()]).unwrap()[0], &Turns(turns))])
}

#[test]
fn each_stored_result_has_a_published_row_and_its_figures() {
    for Stored { row: name, turns, .. } in stored::all().unwrap() {
        let row = table::select(&[name]).unwrap().remove(0);
        assert!(row.is_published && !tables(&[(&row, &turns)]).contains("missing"), "{}", row.name);
    }
}

#[test]
fn the_docs_match_the_stored_results() {
    for (path, text) in files().unwrap() {
        assert!(workspace::read(path).unwrap() == text, "{path} is out of date: cargo xtask measure --write-docs");
    }
}

#[test]
fn the_readme_shows_the_shards_and_no_winner_of_a_fixed_rate() {
    let side =
        |side, value: f64| (side, vec![Turn::default().with(MB_PER_S, value).with(P99, value).with(CPU, 1.0 / value)]);
    let turns = Turns([side(Side::Chronik, 4.0), side(Side::Kafka, 2.0)].into());
    let row = "librdkafka-15/keyed-librdkafka".to_owned();
    let text = headline(&[Stored { row, turns, ..stored::all().unwrap().remove(0) }]);
    assert!(text.contains("| 15 |") && text.contains("| 4.00 / 2.00 | 4.00 / **2.00** | **0.25** / 0.50 |"), "{text}");
}

#[test]
fn losses_stand_beside_wins() {
    assert!(text([[40.0, 50.0, 60.0], [100.0; 3]]).contains("| bulk | **0.50 (0.40–0.60)** |\n"));
    assert!(text([[120.0; 3], [10.0; 3]]).contains("| bulk | 12.0 |\n"));
}

#[test]
fn a_failed_turn_is_shown_and_its_round_has_no_ratio() {
    let text = text([[10.0, 999.0, 30.0], [5.0, 0.0, 15.0]]);
    assert!(text.contains("| bulk (failed turns: 1) | 2.00 |\n"), "{text}");
}

#[test]
fn numbers_have_few_digits() {
    let numbers = [0.0, 0.0456, 0.456, 4.561, 456.1, 4561.0, 456_100.0, 4_561_000.0].map(number);
    assert_eq!(numbers, ["0", "0.046", "0.46", "4.56", "456", "4,560", "456,000", "4,560,000"]);
}
