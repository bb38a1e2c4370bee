//! Where a page's figures come from: the command, and the machine that generated the load.
//!
//! Invariants: a shell reads the command back as the same arguments, except for secrets: pages get passed around.

use std::fs;

use crate::options::values::is_secret;

pub(crate) struct Provenance {
    pub command: String,
    pub broker_hardware: Option<String>,
}

impl Provenance {
    pub(crate) fn new(arguments: &[String], broker_hardware: Option<String>) -> Self {
        Self { command: command(arguments), broker_hardware }
    }
}

pub(crate) fn describe_this_machine() -> String {
    let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    machine(cores, &read("/proc/cpuinfo"), &read("/proc/meminfo"), &read("/proc/sys/kernel/osrelease"))
}

fn command(arguments: &[String]) -> String {
    let mut words = Vec::new();
    let mut previous = "";
    for argument in arguments {
        let is_property = previous == "--property" || argument.starts_with("--property=");
        let pair = argument.strip_prefix("--property=").unwrap_or(argument).split_once('=');
        words.push(match pair.filter(|(name, _)| is_property && is_secret(name)) {
            Some((_, secret)) => quoted(&format!("{}HIDDEN", &argument[..argument.len() - secret.len()])),
            None => quoted(argument),
        });
        previous = argument;
    }
    words.join(" ")
}

fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_=.,:/+@%".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// Describes the machine; what its files do not say is left out.
fn machine(cores: usize, cpu_info: &str, memory_info: &str, kernel: &str) -> String {
    let field = |text: &str, name: &str| {
        text.lines().find_map(|line| Some(line.strip_prefix(name)?.split_once(':')?.1.trim().to_owned()))
    };
    let kib = field(memory_info, "MemTotal").and_then(|total| total.trim_end_matches(" kB").parse::<f64>().ok());
    let parts = [
        Some(format!("{cores} usable {}", if cores == 1 { "core" } else { "cores" })),
        field(cpu_info, "model name"),
        Some(std::env::consts::ARCH.to_owned()),
        kib.map(|kib| format!("{:.1} GiB of memory", kib / f64::from(1 << 20))),
        Some(format!("Linux {kernel}").trim().to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_quoted_for_a_shell_and_has_no_secrets() {
        let arguments =
            ["b", "--target", "it's $x=a:1", "", "--property", "sasl.password=a=b", "--property=ssl.key.pem=c"];
        assert_eq!(
            command(&arguments.map(str::to_owned)),
            r"b --target 'it'\''s $x=a:1' '' --property sasl.password=HIDDEN --property=ssl.key.pem=HIDDEN"
        );
    }

    #[test]
    fn the_machine_is_described_as_far_as_it_is_known() {
        let arch = std::env::consts::ARCH;
        assert_eq!(
            machine(8, "model\t: 1\nmodel name\t: Fast 9\n", "MemTotal:  16777216 kB\n", "6.12\n"),
            format!("8 usable cores, Fast 9, {arch}, 16.0 GiB of memory, Linux 6.12")
        );
        assert_eq!(machine(1, "", "", ""), format!("1 usable core, {arch}, Linux"));
    }

    #[test]
    fn the_start_is_a_date() {
        assert_eq!(crate::clock::utc(1_709_210_096_000), "2024-02-29 12:34 UTC");
    }
}
