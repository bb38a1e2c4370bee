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

fn stored_row(row: &str, turns: Turns) -> StoredRow {
    StoredRow { row: row.to_owned(), turns, origin: Origin::default() }
}

/// What `show` makes of the headline, if only `row` has a stored result.
fn headline_of<T>(row: &str, turns: Turns, show: impl Fn(&Headline) -> T) -> T {
    show(&Headline::of(&table::sections(), &[stored_row(row, turns)]))
}

/// The README's text and the chart, if only `row` has a stored result.
fn readme_and_chart(row: &str, turns: Turns) -> (String, String) {
    headline_of(row, turns, |headline| (chart::markdown(headline), chart::svg(headline)))
}

fn measurements_of(all: &[StoredRow]) -> String {
    let sections = table::sections();
    measurements(&sections, all, &Headline::of(&sections, all))
}

fn table_of(row: &str, turns: &Turns) -> String {
    tables(&[(&table::select(&[row.to_owned()]).unwrap()[0], turns)])
}

#[test]
fn the_chart_is_among_the_files_that_must_be_current() {
    assert!(files().unwrap().iter().any(|(path, text)| *path == CHART && text.starts_with("<svg")));
}

#[test]
fn a_page_needs_a_pair_of_markers_for_each_part() {
    let page = |first: &str, second: &str| format!("a\n{BEGIN}{first}{END}b\n{BEGIN}{second}{END}c\n");
    let parts = ["1\n", "2\n", "3\n"].map(str::to_owned);
    let replaced = |count: usize| replace_generated_parts(&page("old\n", ""), &parts[..count]);
    assert_eq!([1, 2, 3].map(replaced), [None, Some(page("1\n", "2\n")), None]);
}

#[test]
fn the_headline_marks_losses_and_has_no_winner_of_a_fixed_rate() {
    let turns = one_round(&[
        (Side::Chronik15, &[(MB_PER_S, 2.0), (P99, 4.0), (CPU, 0.25)]),
        (Side::Kafka, &[(MB_PER_S, 4.0), (P99, 2.0), (CPU, 0.5)]),
    ]);
    let (table, svg) = headline_of("three-everyday/keyed", turns, |headline| (headline.table(), chart::svg(headline)));
    assert!(svg.contains("15 shards"), "{svg}");
    assert_eq!(["chronik better", "kafka better"].map(|class| svg.matches(class).count()), [1, 1]);
    assert!(table.contains("| 2.00 / 4.00 | failed / failed | **4.00 / 2.00** | 0.25 / 0.50 |"), "{table}");
    assert!(table.contains("`cargo xtask measure three-everyday`"), "{table}");
}

#[test]
fn the_readmes_sentence_follows_the_stored_result_of_15_shards() {
    let turns = one_round(&[
        (Side::Chronik, &[(MB_PER_S, 900.0), (CPU, 1.0)]),
        (Side::Chronik15, &[(MB_PER_S, 250.0), (CPU, 2.0)]),
        (Side::Kafka, &[(MB_PER_S, 100.0), (CPU, 8.0)]),
    ]);
    let sentence = headline_of("three/bulk", turns.clone(), |headline| headline.sentence());
    assert!(sentence.contains("2.5 times Kafka's rate") && sentence.contains("25 % of Kafka's CPU time"), "{sentence}");
    assert_eq!(headline_of("fast/bulk", turns, |headline| headline.sentence()), "");
}

#[test]
fn the_measurements_do_not_repeat_a_figure_of_the_headline() {
    let text = |row: &str| measurements_of(&[stored_row(row, round_of_clusters())]);
    let (in_headline, other) = (text("three/bulk"), text("three/wide"));
    assert!(other.contains("| wide | 15 | 50.0 |"), "{other}");
    assert!(in_headline.contains("| bulk | 15 | **0.50** |") && !in_headline.contains("50.0"), "{in_headline}");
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
    for table in [
        "| rate over Kafka |\n|---|---|---|\n| wide | 1 | 2.00 |\n| wide | 15 | **0.50** |\n",
        "| rate over Kafka in long turns |\n|---|---|---|\n| wide | 1 | 1.60 |\n| wide | 15 | **0.40** |\n",
    ] {
        assert!(text.contains(table), "{text}");
    }
}

#[test]
fn the_chart_leads_with_three_replicas_once_they_are_measured_beside_kafka() {
    let sections = table::sections();
    let svg = |turns| {
        let all = [stored_row("fast/bulk", round_of_clusters()), stored_row("three/bulk", turns)];
        chart::svg(&Headline::of(&sections, &all))
    };
    let titles = ["Three brokers, 15 shards", "Three brokers, 1 shard", "One broker, 1 shard"];
    let measured = svg(round_of_clusters());
    assert!(titles.map(|title| measured.find(title).unwrap()).is_sorted(), "{measured}");
    assert_eq!(["chronik better", "kafka better"].map(|class| measured.matches(class).count()), [2, 1]);
    assert!(!svg(one_round(&[(Side::Chronik, &[(MB_PER_S, 200.0)])])).contains("Three brokers"));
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
        assert!(text.contains("a batch had 12.0 records for Chronik, and 1.00 for Kafka."), "{text}");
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
    let text = measurements_of(&[stored_row("tail/paced", turns)]);
    assert!(text.contains("| load | p99, ms |\n|---|---|\n| paced | 3.00 |"), "{text}");
    assert!(text.contains("| load | p99 over the floor |\n|---|---|\n| paced | 1.50 |"), "{text}");
    assert_eq!(text.matches("`cargo xtask").count(), 1, "sections without figures are left out: {text}");
}

#[test]
fn each_fact_about_the_origin_stands_once() {
    let origin = |commit: &str, kernel: &str| Origin {
        commit: commit.into(),
        kernel: kernel.into(),
        storage: "XFS".into(),
        ..Origin::default()
    };
    let (old, new) = (origin("1", "6.18.44-x"), origin("2", "7.3.0"));
    let rows =
        [("a/1", &new), ("a/2", &new), ("b/1", &new), ("b/2", &old), ("c/1", &old), ("c/2", &old), ("d/1", &old)];
    let text = origins::describe(&rows);
    assert!(text.contains("| Linux 7.3 | `a`, `b/1` |\n| Linux 6.18 | the others |\n| XFS | all |\n\n"), "{text}");
    assert!(text.contains("from 2 different commits"), "{text}");
    assert!(!origins::describe(&rows[..3]).contains("commit"));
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
