//! Finds settings that are valid, but probably do not do what the user means.

use super::properties::{PropertyRole, role};
use super::{Options, SizeRange};

impl Options {
    pub(crate) fn warnings(&self) -> Vec<String> {
        let configs = self.command_config.iter().chain(self.target_configs.iter().map(|it| &it.config));
        let mut warnings = Vec::from_iter(configs.filter_map(|config| describe_unused(config.0.names())));
        if let SizeRange { min, max, is_ambiguous: true } = self.message_size {
            warnings.push(format!(
                "--message-size means {min} to {max} bytes. If the unit is meant for both numbers, write it twice"
            ));
        }
        warnings
    }
}

/// Kafka's tools apply all of a properties file. Here it may serve several targets, and the report must name every
/// setting of the load, so only the login applies.
fn describe_unused<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let is_of_load = |name: &&str| role(name) != PropertyRole::AllClients && *name != "bootstrap.servers";
    let unused =
        Vec::from_iter(names.filter(is_of_load).map(|name| format!("{:.60}", name.escape_debug().to_string())));
    let remedy = "give flags such as --acks and --linger-ms, or --property NAME=VALUE with --client librdkafka";
    (!unused.is_empty())
        .then(|| format!("only the login of a properties file applies. To use {}, {remedy}", unused.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(line: &str) -> Vec<String> {
        let arguments = Vec::from_iter(format!("chronik-bench {line}").split(' ').map(str::to_owned));
        Options::from_arguments(&arguments).unwrap().warnings()
    }

    #[test]
    fn the_settings_of_a_producer_in_a_properties_file_are_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "bootstrap.servers=a:1\nsecurity.protocol=PLAINTEXT\nlinger.ms=20\nacks=1\n").unwrap();
        for flag in ["--command-config ", "--target a=x:1 --target-config a="] {
            let said = warnings(&format!("{flag}{}", file.path().display())).concat();
            assert!(said.contains("To use acks, linger.ms, give"), "{said}");
        }
    }

    #[test]
    fn a_range_with_one_unit_gets_a_warning_if_the_unit_may_be_meant_for_both() {
        assert!(warnings("--message-size 1-2kB")[0].contains("1 to 2000 bytes"));
        for clear in ["200-2kB", "1kB-2kB", "1B-2kB", "1-2000", "1-20B", "2kB"] {
            assert!(warnings(&format!("--message-size {clear}")).is_empty(), "{clear}");
        }
    }
}
