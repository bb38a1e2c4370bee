//! Makes one set of options from the command line, a workload, and the properties that stand for flags.
//!
//! Why workloads and properties are turned into arguments: one parser and one check then serve all of them, and any
//!   setting can be swept.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use clap::parser::ValueSource;
use clap::{Arg, CommandFactory, FromArgMatches, Parser};

use super::command_config::CommandConfig;
use super::help::SUMMARY;
use super::workload::Workload;
use super::{Mode, Options, Pair, Rate, properties};

const BOOTSTRAP_SERVER_DEFAULT: &str = "localhost:9092";
/// The flags that change how a topic is created. A sweep over one of them needs a new topic for each step.
const TOPIC_CREATION_FLAGS: [&str; 3] = ["partitions", "replication-factor", "topic-config"];

impl Options {
    /// Parses a whole command line, with the program's name. A later flag overrides an earlier one.
    pub(crate) fn from_arguments(arguments: &[String]) -> Result<Self> {
        let typed = ParsedCommandLine::parse(arguments)?;
        let mut options = match &typed.options.workload {
            Some(name) => typed.applied_over_workload(Workload::read(name)?)?,
            None => typed.options,
        };
        let sweeps_topic_setting = TOPIC_CREATION_FLAGS.iter().any(|flag| options.is_swept(flag));
        options.temporary_topic |= sweeps_topic_setting && !options.delete_topic;
        options.temporary_topic &= options.mode != Mode::Consume;
        Ok(options)
    }

    pub(super) fn is_swept(&self, flag: &str) -> bool {
        self.study.sweep.iter().any(|sweep| sweep.flag == flag)
    }

    /// Fills in the options that are derived from others, such as the bootstrap servers from `--command-config`.
    fn with_derived_values(mut self) -> Self {
        self.command_config = self.profile.take().map(CommandConfig).or(self.command_config);
        self.bootstrap_servers = self.servers_alias.take().unwrap_or(self.bootstrap_servers);
        if self.bootstrap_servers.is_empty() && self.targets.is_empty() {
            let in_file = self.login().bootstrap_servers().join(",");
            self.bootstrap_servers = if in_file.is_empty() { BOOTSTRAP_SERVER_DEFAULT.to_owned() } else { in_file };
        }
        if let Some(file) = &self.payload_file {
            self.message_size = file.value_size_range(self.carries_identity());
        }
        self.rate = self.rate().map(Rate::Records);
        keep_last_of_each_name(&mut self.topic_config);
        keep_last_of_each_name(&mut self.property);
        self
    }
}

/// A parsed command line, before the settings of its `--workload` are applied.
pub(super) struct ParsedCommandLine {
    /// The command-line arguments. For each `--property` that is an alias of a flag, such as `linger.ms`, the
    /// equivalent flag is appended.
    words: Vec<String>,
    /// The names of the flags that the command line sets, without dashes.
    given_flags: BTreeSet<String>,
    pub options: Options,
}

impl ParsedCommandLine {
    pub(super) fn parse(words: &[String]) -> Result<Self> {
        let mut command = Options::command();
        if words.iter().any(|word| word == "-h") {
            command = command.override_help(SUMMARY);
        }
        let matches = command.try_get_matches_from_mut(words)?;
        let is_given = |flag: &&Arg| matches.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine);
        let given_flags =
            command.get_arguments().filter(is_given).filter_map(Arg::get_long).map(str::to_owned).collect();
        let options = Options::from_arg_matches(&matches)?.with_derived_values();
        let mut arguments = Self { words: words.to_vec(), given_flags, options };
        arguments.refuse_second_topic()?;
        arguments.options.property.clone().iter().try_for_each(|property| arguments.apply_property(property))?;
        Ok(arguments)
    }

    /// Refuses a second `--topic`. It looks as if it added a topic, but it would only override the first.
    fn refuse_second_topic(&self) -> Result<()> {
        let apart = self.words.windows(2).filter(|pair| pair[0] == "--topic").map(|pair| pair[1].as_str());
        let names = BTreeSet::from_iter(apart.chain(self.words.iter().filter_map(|it| it.strip_prefix("--topic="))));
        ensure!(
            names.len() < 2 || self.options.is_swept("topic"),
            "--topic names one topic; for several, give --topics COUNT"
        );
        Ok(())
    }

    /// If the librdkafka property is an alias of a flag, as `linger.ms` is of `--linger-ms`, sets that flag.
    fn apply_property(&mut self, property: &Pair) -> Result<()> {
        let Some((flag, word)) = properties::equivalent_flag(property) else { return Ok(()) };
        self.words.push(word);
        let options = Options::try_parse_from(&self.words)?.with_derived_values();
        let is_same = serde_json::to_value(&options)? == serde_json::to_value(&self.options)?;
        let is_new = self.given_flags.insert(flag.to_owned());
        ensure!(is_new || is_same, "--property {} contradicts --{flag}: give one of them", property.name);
        self.options = options;
        Ok(())
    }

    /// Returns the options of the workload, overridden by this command line. Settings of the workload that the flags
    /// contradict or make ineffective are dropped, and listed in `Options::dropped_workload_settings`.
    fn applied_over_workload(&self, workload: Workload) -> Result<Options> {
        let mut settings = workload.into_settings()?;
        let names_topic = self.given_flags.contains("topic") || settings.iter().any(|it| it.flag == "topic");
        let mut left_out = Vec::from_iter(settings.extract_if(.., |it| self.contradicts_workload_flag(&it.flag)));
        loop {
            let mut words = self.words.clone();
            words.splice(1..1, settings.iter().map(|it| it.argument.clone()));
            let options = Options::try_parse_from(words)?.with_derived_values();
            let unused = options.ineffective_flags();
            let count_before = left_out.len();
            left_out.extend(settings.extract_if(.., |it| unused.iter().any(|unused| unused.flag == it.flag)));
            if left_out.len() == count_before {
                let dropped_workload_settings = left_out.into_iter().map(|it| it.flag).collect();
                return Ok(Options { dropped_workload_settings, temporary_topic: !names_topic, ..options });
            }
        }
    }

    /// Whether a flag on the command line conflicts with the workload's setting `flag`.
    fn contradicts_workload_flag(&self, flag: &str) -> bool {
        let command = Options::command();
        let forbids = |one: &str, other: &str| {
            let one = command.get_arguments().filter(|it| it.get_long() == Some(one));
            one.flat_map(|it| command.get_arg_conflicts_with(it)).any(|it| it.get_long() == Some(other))
        };
        let is_overridden_by_duration = flag == "records" && self.given_flags.contains("duration");
        is_overridden_by_duration || self.given_flags.iter().any(|given| forbids(given, flag) || forbids(flag, given))
    }
}

fn keep_last_of_each_name(pairs: &mut Vec<Pair>) {
    let mut seen = BTreeSet::new();
    pairs.reverse();
    pairs.retain(|pair| seen.insert(pair.name.clone()));
    pairs.reverse();
}
