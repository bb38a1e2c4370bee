//! Sums up perf's samples by stack, judges whether the stacks are whole, and draws them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, BufRead};

use inferno::collapse::{Collapse, perf};
use inferno::flamegraph;

use crate::process::{SHARD_THREAD, WORKER_THREAD};

/// A whole stack has one of these frames: the start of a thread, of the program, or of a worker of io_uring.
const ROOTS: [&str; 4] = ["::thread_start", "start_thread;", ";main;", "ret_from_fork"];

pub(super) struct Stacks(Vec<Stack>);

struct Stack {
    thread: String,
    /// `outermost;...;innermost`.
    frames: String,
    samples: u64,
}

impl Stack {
    fn parse(line: &str) -> Option<Stack> {
        let (stack, samples) = line.rsplit_once(' ')?;
        let (thread, frames) = stack.split_once(';')?;
        Some(Stack {
            thread: if thread.starts_with(WORKER_THREAD) { "io_uring workers" } else { thread }.to_owned(),
            frames: Vec::from_iter(frames.split(';').map(readable)).join(";"),
            samples: samples.parse().ok()?,
        })
    }

    /// All shards share one tower, because 64 of them side by side would be too narrow to read.
    fn line(&self) -> String {
        let tower = if self.thread.starts_with(SHARD_THREAD) { "shard" } else { &self.thread };
        format!("{tower};{} {}", self.frames, self.samples)
    }
}

fn readable(frame: &str) -> String {
    // An older perf does not know Rust's newer form of symbols.
    let name = format!("{:#}", rustc_demangle::demangle(frame));
    // A narrow box shows only the end of a name, which would be the same for every async function.
    name.trim_end_matches("::{{closure}}").trim_end_matches("::{closure#0}").replace(';', ":")
}

impl Stacks {
    /// Reads the output of `perf script`.
    pub(super) fn fold(script: impl BufRead) -> io::Result<Stacks> {
        let mut folded = Vec::new();
        perf::Folder::default().collapse(script, &mut folded)?;
        Ok(Stacks(String::from_utf8_lossy(&folded).lines().filter_map(Stack::parse).collect()))
    }

    pub(super) fn samples(&self) -> u64 {
        self.0.iter().map(|stack| stack.samples).sum()
    }

    /// The share of the samples whose stack reaches the start of its thread.
    pub(super) fn whole_share(&self) -> f64 {
        let whole = self.0.iter().filter(|stack| ROOTS.iter().any(|root| stack.frames.contains(root)));
        whole.map(|stack| stack.samples).sum::<u64>() as f64 / self.samples() as f64
    }

    /// Each name of a thread with its samples, the most first.
    pub(super) fn busiest_threads(&self) -> Vec<(&str, u64)> {
        let mut sums = BTreeMap::new();
        for stack in &self.0 {
            *sums.entry(stack.thread.as_str()).or_default() += stack.samples;
        }
        let mut threads = Vec::from_iter(sums);
        threads.sort_by_key(|(_, samples)| Reverse(*samples));
        threads
    }

    pub(super) fn draw(&self, subtitle: &str) -> Result<Vec<u8>, String> {
        let mut options = flamegraph::Options::default();
        options.title = "CPU time by thread and function".to_owned();
        options.subtitle = Some(subtitle.to_owned());
        // A function keeps its colour from one picture to the next.
        options.deterministic = true;
        let lines = Vec::from_iter(self.0.iter().map(Stack::line));
        let mut svg = Vec::new();
        flamegraph::from_lines(&mut options, lines.iter().map(String::as_str), &mut svg)
            .map_err(|error| format!("cannot draw the picture: {error}"))?;
        Ok(svg)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(thread: &str, frames: &[&str]) -> String {
        let frames: Vec<String> = frames.iter().map(|frame| format!("\t 12ab {frame} (/bin/broker)\n")).collect();
        format!("{thread}  92 121.245129: cpu-clock: \n{}\n", frames.concat())
    }

    #[test]
    fn samples_are_counted_judged_and_drawn() {
        let whole =
            |thread| sample(thread, &["_RNvC7storage6append", "Task<F>::run::{{closure}}", "start_thread", "clone3"]);
        let broken = sample("shard-1", &["storage::append", "[unknown]"]);
        let script = [whole("shard-0"), whole("shard-1"), whole("shard-1"), broken].concat();
        let stacks = Stacks::fold(script.as_bytes()).unwrap();
        assert_eq!(stacks.whole_share(), 0.75);
        assert_eq!(stacks.busiest_threads(), [("shard-1", 3), ("shard-0", 1)]);
        let svg = String::from_utf8(stacks.draw("").unwrap()).unwrap();
        assert!(svg.contains("storage::append (3 samples, 75.00%)") && svg.contains("Task&lt;F&gt;::run (3"), "{svg}");
    }
}
