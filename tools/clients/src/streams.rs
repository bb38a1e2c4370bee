//! Kafka Streams: restarts a word count application while a producer writes (`tests/clients/kafka-streams`).

use std::collections::HashMap;

use anyhow::{Result, ensure};
use harness::process::Process;
use project::command::capture;

use super::checks::{Check, run_checks};
use super::java;
use super::kcat::{self, Producer};
use super::lines::{Lines, eventually};
use super::{Skip, Test};

const NAME: &str = "kafka-streams";
const CHECKS: [Check; 3] = [
    ("a word count that is closed and started again counts every word once", closed),
    ("a word count that is killed and started again without its state misses no word", killed),
    ("the changelog is compacted, and what was counted is deleted from the repartition topic", internal_topics),
];

pub(crate) fn run(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    run_checks(client, &[1, 3], &CHECKS, skips)
}

/// Number of occurrences of each word.
type Counts = HashMap<String, usize>;

/// The word count program, with topics of its own.
struct WordCount<'a> {
    bootstrap: &'a str,
    name: &'static str,
    program: Process,
}

impl<'a> WordCount<'a> {
    /// Starts the program, and a producer that writes until the first words are counted.
    fn start(bootstrap: &'a str, name: &'static str) -> Result<(Self, Lines<Producer>)> {
        let input = format!("{name}-lines");
        let mut lines = Lines::new(Producer::start(bootstrap, &input)?);
        let first = counts(lines.next().split(' '));
        // Kafka Streams needs its input topic to exist.
        lines.write_until(|| kcat::read(bootstrap, &input, "%s"))?;
        let state = java::empty_folder(NAME)?;
        let program = java::start(NAME, "WordCount", &[bootstrap, name, &state.display().to_string()])?;
        let word_count = Self { bootstrap, name, program };
        lines.write_until(|| ensure_counted(&first, &word_count.counts()?))?;
        Ok((word_count, lines))
    }

    /// Starts the program again, and writes lines until it counts new words. Then waits until all words are counted.
    /// Returns how often each word was written; the program may have counted more.
    fn resume(&mut self, mut lines: Lines<Producer>) -> Result<Counts> {
        self.program.start()?;
        let next = counts(lines.next().split(' '));
        lines.write_until(|| ensure_counted(&next, &self.counts()?))?;
        let (written, producer) = lines.end();
        producer.finish()?;
        let expected = counts(written.iter().flat_map(|line| line.split(' ')));
        eventually(|| ensure_counted(&expected, &self.counts()?))?;
        Ok(expected)
    }

    /// The counts so far: the last record of each word is its current count.
    fn counts(&self) -> Result<Counts> {
        let records = kcat::read(self.bootstrap, &format!("{}-counts", self.name), "%k %s")?;
        let counts = records.lines().filter_map(|record| record.split_once(' '));
        counts.map(|(word, count)| Ok((word.to_owned(), count.parse()?))).collect()
    }

    /// Stops the program in an orderly way, and waits until it has committed its work.
    fn close(&mut self) -> Result<()> {
        let closed = |program: &Process| program.log().matches("the word count is closed").count();
        let before = closed(&self.program);
        self.program.request_stop();
        eventually(|| {
            ensure!(closed(&self.program) > before, "the program does not end");
            Ok(())
        })?;
        self.program.await_stop();
        Ok(())
    }
}

fn closed(bootstrap: &str) -> Result<()> {
    let (mut word_count, lines) = WordCount::start(bootstrap, "closed")?;
    word_count.close()?;
    let expected = word_count.resume(lines)?;
    word_count.close()?;
    let mut counted = word_count.counts()?;
    counted.retain(|word, count| expected.get(word) != Some(count));
    ensure!(counted.is_empty(), "not counted once: {counted:?}");
    Ok(())
}

fn killed(bootstrap: &str) -> Result<()> {
    let (mut word_count, lines) = WordCount::start(bootstrap, "killed")?;
    word_count.program.kill_if_running();
    // Without its state, the program restores the counts from the changelog, as on another machine.
    java::empty_folder(NAME)?;
    word_count.resume(lines)?;
    word_count.close()?;
    Ok(())
}

fn internal_topics(bootstrap: &str) -> Result<()> {
    let (mut word_count, lines) = WordCount::start(bootstrap, "tidy")?;
    lines.end().1.finish()?;
    let repartition = "tidy-words-repartition";
    eventually(|| {
        let left = kcat::read(bootstrap, repartition, "%s")?;
        ensure!(left.is_empty(), "{} records were not deleted from {repartition}", left.lines().count());
        Ok(())
    })?;
    word_count.close()?;
    for (topic, policy) in [("tidy-counts-changelog", "compact"), (repartition, "delete")] {
        let described =
            capture(crate::security::tool("TopicCommand", bootstrap)?.args(["--describe", "--topic", topic]))?;
        ensure!(described.contains(&format!("cleanup.policy={policy}")), "{described}");
    }
    Ok(())
}

fn counts<'a>(words: impl Iterator<Item = &'a str>) -> Counts {
    let mut counts = Counts::new();
    for word in words {
        *counts.entry(word.to_owned()).or_default() += 1;
    }
    counts
}

/// Fails unless each word was counted at least as often as expected.
fn ensure_counted(expected: &Counts, counted: &Counts) -> Result<()> {
    let missing = expected.iter().filter(|(word, count)| counted.get(*word) < Some(*count));
    let missing: Vec<&String> = missing.map(|(word, _)| word).collect();
    ensure!(missing.is_empty(), "{} of {} words were missed, one is {}", missing.len(), expected.len(), missing[0]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_that_was_counted_too_rarely_is_detected() {
        let expected = counts("a b a".split(' '));
        assert!(ensure_counted(&expected, &counts("a a a b".split(' '))).is_ok());
        assert!(ensure_counted(&expected, &counts("a b".split(' '))).is_err());
        assert!(ensure_counted(&expected, &counts("a a".split(' '))).is_err());
    }
}
