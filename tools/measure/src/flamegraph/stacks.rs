//! Sums up perf's samples by stack, judges whether the stacks are whole, and draws them.

use std::io::BufRead;

use anyhow::{Result, ensure};
use inferno::collapse::{Collapse, perf};
use inferno::flamegraph;

/// A whole stack has one of these frames: the start of a thread, of the program, or of a worker of io_uring.
const ROOTS: [&str; 4] = ["::thread_start", ";start_thread;", ";main;", ";ret_from_fork"];

/// A line for each distinct stack: `thread;outermost;...;innermost samples`.
pub(super) struct Stacks(String);

impl Stacks {
    /// Reads the output of `perf script`.
    pub(super) fn fold(script: impl BufRead) -> Result<Self> {
        let mut folded = Vec::new();
        perf::Folder::default().collapse(script, &mut folded)?;
        ensure!(!folded.is_empty(), "perf took no samples: the broker was idle; give it load, or more --seconds");
        Ok(Self(String::from_utf8(folded)?))
    }

    fn counts(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.lines().filter_map(|line| line.rsplit_once(' ').and_then(|(stack, n)| Some((stack, n.parse().ok()?))))
    }

    pub(super) fn samples(&self) -> u64 {
        self.counts().map(|(_, samples)| samples).sum()
    }

    /// The share of the samples whose stack does not reach the start of its thread.
    pub(super) fn broken_share(&self) -> f64 {
        let broken = self.counts().filter(|(stack, _)| !ROOTS.iter().any(|root| stack.contains(root)));
        broken.map(|(_, samples)| samples).sum::<u64>() as f64 / self.samples() as f64
    }

    pub(super) fn draw(&self, subtitle: &str) -> Result<Vec<u8>> {
        let mut options = flamegraph::Options::default();
        options.title = "CPU time by thread and function".to_owned();
        options.subtitle = Some(subtitle.to_owned());
        // A function keeps its colour from one picture to the next.
        options.deterministic = true;
        let mut svg = Vec::new();
        flamegraph::from_lines(&mut options, self.0.lines(), &mut svg)?;
        Ok(svg)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(frames: &[&str]) -> String {
        let frames: Vec<String> = frames.iter().map(|frame| format!("\t 12ab {frame} (/bin/broker)\n")).collect();
        format!("shard-0  92 121.245129: cpu-clock: \n{}\n", frames.concat())
    }

    #[test]
    fn samples_are_counted_judged_and_drawn() {
        let whole = sample(&["storage::append", "reactor::Executor::run", "start_thread", "clone3"]);
        let stacks = Stacks::fold((whole.repeat(3) + &sample(&["storage::append", "[unknown]"])).as_bytes()).unwrap();
        assert_eq!((stacks.samples(), stacks.broken_share()), (4, 0.25));
        let svg = String::from_utf8(stacks.draw("--topic <t>").unwrap()).unwrap();
        assert!(svg.contains("storage::append (3 samples, 75.00%)") && svg.contains("--topic &lt;t&gt;"), "{svg}");
    }

    #[test]
    fn a_recording_without_samples_is_an_error() {
        assert!(Stacks::fold(&b""[..]).is_err_and(|error| error.to_string().contains("idle")));
    }
}
