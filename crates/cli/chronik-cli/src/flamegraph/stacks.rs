//! Sums up perf's samples by call stack, counts the stacks that are complete, and draws the flame graph.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, BufRead};

use inferno::collapse::{Collapse, perf};
use inferno::flamegraph;

use crate::process::{SHARD_THREAD_PREFIX, URING_WORKER_THREAD_PREFIX};

/// The outermost frames of a thread, of the program, and of an io_uring worker. A stack is complete if it has one of
/// them.
const ROOT_FRAMES: [&str; 4] = ["::thread_start", "start_thread;", ";main;", "ret_from_fork"];

/// The distinct call stacks of a recording, each with its number of samples.
pub(super) struct Stacks(Vec<Stack>);

struct Stack {
    thread_name: String,
    /// The names of the functions on the stack, as `outermost;...;innermost`.
    frames: String,
    samples: u64,
}

impl Stack {
    fn parse(folded_line: &str) -> Option<Stack> {
        let (stack, samples) = folded_line.rsplit_once(' ')?;
        let (thread, frames) = stack.split_once(';')?;
        Some(Stack {
            thread_name: if thread.starts_with(URING_WORKER_THREAD_PREFIX) { "io_uring workers" } else { thread }
                .to_owned(),
            frames: Vec::from_iter(frames.split(';').map(readable_function_name)).join(";"),
            samples: samples.parse().ok()?,
        })
    }

    /// The stack as a line of input for the drawing library. All shard threads are merged under the name `shard`,
    /// because 64 of them side by side would be too narrow to read.
    fn folded_line(&self) -> String {
        let root_name = if self.thread_name.starts_with(SHARD_THREAD_PREFIX) { "shard" } else { &self.thread_name };
        format!("{root_name};{} {}", self.frames, self.samples)
    }
}

fn readable_function_name(frame: &str) -> String {
    // Older versions of perf do not demangle Rust's v0 symbols.
    let name = format!("{:#}", rustc_demangle::demangle(frame));
    // The suffix `::{{closure}}`, which every async function has, is removed. A narrow box of the graph shows only the
    // end of a name, and would otherwise show nothing but that suffix.
    name.trim_end_matches("::{{closure}}").trim_end_matches("::{closure#0}").replace(';', ":")
}

impl Stacks {
    /// Reads the output of `perf script`, and merges the samples that have the same stack.
    pub(super) fn fold(perf_script_output: impl BufRead) -> io::Result<Stacks> {
        let mut folded = Vec::new();
        perf::Folder::default().collapse(perf_script_output, &mut folded)?;
        Ok(Stacks(String::from_utf8_lossy(&folded).lines().filter_map(Stack::parse).collect()))
    }

    pub(super) fn sample_count(&self) -> u64 {
        self.0.iter().map(|stack| stack.samples).sum()
    }

    /// The fraction of the samples whose stack reaches the outermost frame of its thread.
    pub(super) fn complete_stacks_fraction(&self) -> f64 {
        let whole = self.0.iter().filter(|stack| ROOT_FRAMES.iter().any(|root| stack.frames.contains(root)));
        whole.map(|stack| stack.samples).sum::<u64>() as f64 / self.sample_count() as f64
    }

    /// Returns each thread name with its number of samples, in descending order of that number.
    pub(super) fn samples_by_thread(&self) -> Vec<(&str, u64)> {
        let mut sums = BTreeMap::new();
        for stack in &self.0 {
            *sums.entry(stack.thread_name.as_str()).or_default() += stack.samples;
        }
        let mut threads = Vec::from_iter(sums);
        threads.sort_by_key(|(_, samples)| Reverse(*samples));
        threads
    }

    pub(super) fn draw_svg(&self, subtitle: &str) -> Result<Vec<u8>, String> {
        let mut options = flamegraph::Options::default();
        options.title = "CPU time by thread and function".to_owned();
        options.subtitle = Some(subtitle.to_owned());
        // A function keeps its colour from one picture to the next.
        options.deterministic = true;
        let lines = Vec::from_iter(self.0.iter().map(Stack::folded_line));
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
        assert_eq!(stacks.complete_stacks_fraction(), 0.75);
        assert_eq!(stacks.samples_by_thread(), [("shard-1", 3), ("shard-0", 1)]);
        let svg = String::from_utf8(stacks.draw_svg("").unwrap()).unwrap();
        assert!(svg.contains("storage::append (3 samples, 75.00%)") && svg.contains("Task&lt;F&gt;::run (3"), "{svg}");
    }
}
