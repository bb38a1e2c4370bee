//! The docs show what is stored, and show it fairly.

use super::*;
use crate::stored::Origin;
use crate::turns::Turn;

/// The tables of a row in which Chronik and Kafka had these rates in three rounds. A rate of 0 is a failed turn.
fn text(rates: [[f64; 3]; 2]) -> String {
    let turn = |rate: f64| Turn::default().with(MB_PER_S, (rate > 0.0).then_some(rate));
    let turns = [Side::Chronik, Side::Kafka].into_iter().zip(rates.map(|rates| rates.map(turn).to_vec())).collect();
    tables(&[(&table::select(&["fast/bulk".to_owned()]).unwrap()[0], &Turns(turns))])
}

#[test]
fn each_stored_result_has_a_published_row_and_its_figures() {
    for StoredRow { row: name, turns, .. } in stored::all().unwrap() {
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

/// One round in which each side has the given figures.
fn one_round(sides: &[(Side, &[(Figure, f64)])]) -> Turns {
    let turn = |figures: &[(Figure, f64)]| figures.iter().fold(Turn::default(), |turn, it| turn.with(it.0, it.1));
    Turns(sides.iter().map(|(side, figures)| (*side, vec![turn(figures)])).collect())
}

/// The README's text and the chart, if only `row` has a stored result.
fn readme_and_chart(row: &str, turns: Turns) -> (String, String) {
    let sections = table::sections();
    let all = [StoredRow { row: row.to_owned(), turns, origin: Origin::default() }];
    let chart = Chart::of(&sections, &all);
    (chart.markdown(), chart.svg())
}

fn table_of(row: &str, turns: &Turns) -> String {
    tables(&[(&table::select(&[row.to_owned()]).unwrap()[0], turns)])
}

#[test]
fn the_chart_is_among_the_files_that_must_be_current() {
    assert!(files().unwrap().iter().any(|(path, text)| *path == CHART && text.starts_with("<svg")));
}

#[test]
fn the_readme_shows_the_shards_and_no_winner_of_a_fixed_rate() {
    let turns = one_round(&[
        (Side::Chronik, &[(MB_PER_S, 4.0), (P99, 4.0), (CPU, 0.25)]),
        (Side::Kafka, &[(MB_PER_S, 2.0), (P99, 2.0), (CPU, 0.5)]),
    ]);
    let (readme, svg) = readme_and_chart("librdkafka-15/keyed-librdkafka", turns);
    assert!(svg.contains("15 shards"), "{svg}");
    assert!(readme.contains("In rate, Chronik is better under 0 and Kafka under 0."), "{readme}");
    assert!(readme.contains("In p99 latency, Chronik is better under 0 and Kafka under 1."), "{readme}");
    assert!(readme.contains("In CPU time, Chronik is better under 1 and Kafka under 0."), "{readme}");
    assert_eq!(["chronik better", "kafka better"].map(|class| svg.matches(class).count()), [1, 1]);
}

/// A round of three brokers, in which 15 shards are half as fast as Kafka, and one shard twice as fast.
fn round_of_clusters() -> Turns {
    one_round(&[
        (Side::Chronik, &[(MB_PER_S, 200.0)]),
        (Side::Chronik15, &[(MB_PER_S, 50.0)]),
        (Side::Kafka, &[(MB_PER_S, 100.0)]),
        (Side::KafkaLong, &[(MB_PER_S, 125.0)]),
    ])
}

#[test]
fn each_number_of_shards_has_a_line_beside_both_lengths_of_turn() {
    let text = table_of("three/wide", &round_of_clusters());
    assert!(text.contains("| load | shards | rate over Kafka | rate over Kafka in long turns |"), "{text}");
    assert!(text.contains("| wide | 1 | 2.00 | 1.60 |\n| wide | 15 | **0.50** | **0.40** |\n"), "{text}");
}

#[test]
fn the_chart_leads_with_three_replicas_once_they_are_measured_beside_kafka() {
    let sections = table::sections();
    let stored = |row: &str, turns| StoredRow { row: row.to_owned(), turns, origin: Origin::default() };
    let svg =
        |turns| Chart::of(&sections, &[stored("fast/bulk", round_of_clusters()), stored("three/bulk", turns)]).svg();
    let titles = ["three replicas, 15 shards", "three replicas, 1 shard", "One broker, 1 shard"];
    let measured = svg(round_of_clusters());
    assert!(titles.map(|title| measured.find(title).unwrap()).is_sorted(), "{measured}");
    assert_eq!(["chronik better", "kafka better"].map(|class| measured.matches(class).count()), [2, 1]);
    assert!(!svg(one_round(&[(Side::Chronik, &[(MB_PER_S, 200.0)])])).contains("three replicas"));
}

#[test]
fn the_chart_names_no_winner_if_the_rounds_disagree() {
    let rounds = |rates: [f64; 3]| rates.map(|rate| Turn::default().with(MB_PER_S, rate)).to_vec();
    let tints = |chronik| {
        let turns = Turns([(Side::Chronik, rounds(chronik)), (Side::Kafka, rounds([100.0; 3]))].into());
        let (_, svg) = readme_and_chart("fast/bulk", turns);
        ["chronik better", "kafka better"].map(|class| svg.matches(class).count())
    };
    assert_eq!(tints([110.0, 120.0, 130.0]), [1, 0]);
    assert_eq!(tints([70.0, 80.0, 90.0]), [0, 1]);
    assert_eq!(tints([90.0, 120.0, 130.0]), [0, 0]);
    assert_eq!(tints([102.0; 3]), [0, 0]);
}

#[test]
fn bars_are_proportional_to_their_figures() {
    let turns = one_round(&[(Side::Chronik, &[(MB_PER_S, 25.0)]), (Side::Kafka, &[(MB_PER_S, 100.0)])]);
    let (_, svg) = readme_and_chart("fast/bulk", turns);
    let has_bar = |class: &str, width: &str| {
        svg.lines().any(|line| line.contains(&format!("class=\"{class}\"")) && line.contains(&format!("h=\"{width}\"")))
    };
    assert!(has_bar("chronik", "24.5") && has_bar("kafka", "98.0") && svg.contains(">failed<"), "{svg}");
}

#[test]
fn a_ratio_is_marked_if_the_batches_differ() {
    let with_batches = |chronik, kafka| {
        one_round(&[
            (Side::Chronik, &[(MB_PER_S, 20.0), (BATCH, chronik)]),
            (Side::Kafka, &[(MB_PER_S, 1.0), (BATCH, kafka)]),
        ])
    };
    for row in ["fast/unbatched", "clients/lz4"] {
        let text = table_of(row, &with_batches(12.0, 1.0));
        assert!(text.contains("| 20.0 † |"), "{text}");
        assert!(text.contains("12.0 records in a batch to Chronik, and 1.00 to Kafka."), "{text}");
        assert!(table_of(row, &with_batches(1.0, 12.0)).contains("| 20.0 † |"));
        assert!(!table_of(row, &with_batches(1.1, 1.0)).contains(['†', '‡']));
    }
    let (readme, svg) = readme_and_chart("fast/one-record", with_batches(12.0, 1.0));
    assert!(readme.contains("† In `fast/one-record` with 1 shard") && svg.contains('†'), "{readme}");
}

#[test]
fn a_ratio_is_marked_if_a_real_clients_batches_were_not_counted() {
    let turns = one_round(&[(Side::Chronik, &[(MB_PER_S, 20.0), (BATCH, 12.0)]), (Side::Kafka, &[(MB_PER_S, 1.0)])]);
    let text = table_of("fast/unbatched", &turns);
    assert!(text.contains("| 20.0 ‡ |") && text.contains("‡ The batches were not compared in `unbatched`."), "{text}");
    // The raw client encodes its batches in advance, so both brokers get the same ones.
    assert!(!table_of("fast/bulk", &turns).contains('‡'));
}

#[test]
fn the_tail_row_stands_beside_the_floors_p99() {
    let turns = one_round(&[(Side::Chronik, &[(P99, 3.0)]), (Side::Floor, &[(P99, 2.0)])]);
    let text = page(PERFORMANCE, &[StoredRow { row: "tail/paced".to_owned(), turns, origin: Origin::default() }]);
    assert!(
        text.contains("| load | p99, ms | the floor's p99, ms |\n|---|---|---|\n| paced | 3.00 | 2.00 |"),
        "{text}"
    );
    assert!(text.contains("| paced | 1.50 |"), "{text}");
    assert_eq!(text.matches("###").count(), 1, "sections without figures are left out: {text}");
}

#[test]
fn each_sentence_about_the_origin_stands_once() {
    let origin = |commit: &str, note: &str| Origin { commit: commit.into(), note: note.into(), ..Origin::default() };
    let origins = [origin("1111111", "Kafka was warm."), origin("1111111", ""), origin("2222222", "Kafka was warm.")];
    let text = origins::describe(&[("a", &origins[0]), ("b", &origins[1]), ("c", &origins[2])]);
    let lines = Vec::from_iter(text.lines());
    assert_eq!(lines.len(), 4, "{text}");
    assert_eq!(lines[0], "For `a`, `b`: The figures come from commit 1111111.");
    assert_eq!(lines[1], "For `c`: The figures come from commit 2222222.");
    assert!(lines[2].starts_with("Brokers and load share"), "{text}");
    assert_eq!(lines[3], "Kafka was warm.");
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
    let numbers = [0.0, 0.0456, 0.456, 4.561, 456.1, 999.7, 4561.0, 456_100.0, 4_561_000.0].map(number);
    assert_eq!(numbers, ["0", "0.046", "0.46", "4.56", "456", "1,000", "4,560", "456,000", "4,560,000"]);
}
