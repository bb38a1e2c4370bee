//! A workload: a TOML file whose keys are flags. Those in `benches/` are built in.
//!
//! Invariants: a workload describes a load and nothing else. It cannot choose a cluster, run code, write a file or delete
//!   a topic that exists. It must be valid without any flag.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Read;
use std::path::Path;
use std::sync::Mutex;

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::error::ContextKind;
use clap::{Arg, Args, Command, CommandFactory};
use toml::{Spanned, Value};

use super::parse::ParsedCommandLine;
use super::{Options, Pair, SweepAndOutputFlags, properties};

macro_rules! from_benches {
    ($($name:literal),+) => { &[$(($name, include_str!(concat!("../../../../benches/", $name, ".toml")))),+] };
}

/// The name and the TOML text of each built-in workload. Each text begins with a one-line comment that describes it.
pub(super) const BUILT_IN: &[(&str, &str)] = from_benches![
    "keyed",
    "logs-lz4",
    "logs-zstd",
    "fan-out",
    "fleet",
    "firehose",
    "keyed-firehose",
    "latency",
    "max-rate",
    "throughput",
    "topic-fan-out",
    "backlog",
    "many-topics"
];

const FILE_BYTES_MAX: u64 = 1 << 20;
/// Flags that a workload file must not set. The flags for sweeps and output, and those that choose a cluster, are
/// refused too.
const FORBIDDEN_FLAGS: [&str; 5] = ["workload", "print-workload", "delete-topic", "yes", "quiet"];

/// A cache of the workload files that were read, by path. A sweep parses the command line again for each run, and a
/// workload that comes from a pipe can be read only once.
static TEXTS_BY_PATH: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

pub(super) fn help_text() -> String {
    let lines = BUILT_IN.iter().map(|(name, text)| {
        let description = text.lines().next().unwrap_or_default().trim_start_matches("# ");
        format!("\n- {name}: {description}")
    });
    format!("A built-in workload, or a TOML file whose keys are flags. Flags override it\n{}", String::from_iter(lines))
}

pub(super) fn built_in_toml(name: &str) -> Result<&'static str, String> {
    let text = BUILT_IN.iter().find(|(known, _)| *known == name).map(|(_, text)| *text);
    let names = Vec::from_iter(BUILT_IN.iter().map(|(name, _)| *name));
    text.ok_or_else(|| format!("the built-in workloads are {}", names.join(", ")))
}

pub(super) struct Workload {
    name: String,
    text: String,
}

/// One setting of a workload file, as the command-line argument that it stands for.
pub(super) struct WorkloadSetting {
    /// The flag's name, without the leading dashes.
    pub flag: String,
    /// The whole argument, such as `--partitions=24`.
    pub argument: String,
    line_number: usize,
}

impl Workload {
    pub(super) fn read(name: &str) -> Result<Self> {
        let text = match built_in_toml(name) {
            Ok(text) => text.to_owned(),
            Err(known) => read_file(name).map_err(|error| anyhow!("cannot read workload {name}: {error}; {known}"))?,
        };
        Ok(Self { name: name.to_owned(), text })
    }

    /// Parses the workload. Fails with a line number if a setting is invalid, or the settings cannot be combined.
    pub(super) fn into_settings(self) -> Result<Vec<WorkloadSetting>> {
        let table: BTreeMap<Spanned<String>, Value> = toml::from_str(&self.text).map_err(|error| {
            let line = self.line_number_at(error.span().map_or(0, |span| span.start));
            self.error_at(
                line,
                format!("{}; a line looks like `partitions = 24` or `rate = \"10MB/s\"`", error.message()),
            )
        })?;
        ensure!(!table.is_empty(), "workload {} has no settings; --print-workload keyed shows an example", self.name);
        let mut settings: Vec<WorkloadSetting> = Vec::new();
        for (key, value) in &table {
            let line = self.line_number_at(key.span().start);
            let flag = key.get_ref().to_lowercase().replace('_', "-");
            let arguments =
                self.arguments_for_key(&flag, value).map_err(|error| self.error_at(line, error.to_string()))?;
            for argument in arguments {
                let setting = self.checked_setting(&flag, argument, line)?;
                let is_list = ["property", "topic-config"].contains(&&*setting.flag);
                if let Some(other) = settings.iter().find(|it| it.flag == setting.flag && !is_list) {
                    return Err(self
                        .error_at(setting.line_number, format!("line {} sets {} too", other.line_number, other.flag)));
                }
                settings.push(setting);
            }
        }
        parse_arguments(settings.iter().map(|it| &it.argument)).and_then(|options| options.check()).map_err(
            |error| {
                let error = error.to_string();
                self.error_at(line_number_for_error(&error, &settings), error)
            },
        )?;
        Ok(settings)
    }

    /// Returns the command-line arguments that one key of the workload file stands for.
    fn arguments_for_key(&self, flag: &str, value: &Value) -> Result<Vec<String>> {
        let command = Options::command();
        let is_it = |known: &&Arg| known.get_long() == Some(flag);
        let Some(known) = command.get_arguments().find(is_it) else {
            let refusal = Options::command().try_get_matches_from(["", &format!("--{flag}")]).err();
            let similar = refusal.and_then(|it| Some(format!(", such as {}", it.get(ContextKind::SuggestedArg)?)));
            bail!("there is no setting {flag:?}; the keys are the flags of --help{}", similar.unwrap_or_default());
        };
        let is_of_study = SweepAndOutputFlags::augment_args(Command::new("")).get_arguments().any(|it| is_it(&it));
        let is_load = known.get_help_heading().is_some() && !is_of_study && !FORBIDDEN_FLAGS.contains(&flag);
        ensure!(is_load, "{flag} is no part of a load: give --{flag} on the command line");
        let values = match (flag, value) {
            ("topic-config" | "property", Value::Table(_)) => flatten_table("", value)?,
            ("topic-config" | "property", Value::Array(list)) => {
                list.iter().map(scalar_to_string).collect::<Result<_>>()?
            }
            ("payload-file", Value::String(path)) => {
                vec![Path::new(&self.name).with_file_name(path).display().to_string()]
            }
            _ if !known.get_action().takes_values() => {
                let is_on: bool = scalar_to_string(value)?.parse().ok().context("give true or false")?;
                return Ok(Vec::from_iter(is_on.then(|| format!("--{flag}"))));
            }
            _ => vec![scalar_to_string(value)?],
        };
        Ok(values.iter().map(|value| format!("--{flag}={value}")).collect())
    }

    /// Validates one command-line argument that the workload file stands for, by parsing it alone, and returns it as a
    /// setting. `line` is the line number of its key in the file, or of the header of the TOML table that contains it.
    fn checked_setting(&self, flag: &str, argument: String, line: usize) -> Result<WorkloadSetting> {
        let name_in_table = argument.split_once('=').and_then(|(_, pair)| Some(pair.split_once('=')?.0));
        let is_entry = |text: &str, name| text.trim_start_matches([' ', '\t', '"', '\'']).starts_with(name);
        let further = name_in_table.and_then(|name| self.text.lines().skip(line - 1).position(|it| is_entry(it, name)));
        let line = line + further.unwrap_or(0);
        let options = parse_arguments([&argument]).map_err(|error| self.error_at(line, format!("{flag}: {error}")))?;
        if let Some(Pair { name, .. }) =
            options.property.first().filter(|it| properties::is_security_sensitive(&it.name))
        {
            let reason = format!("{name} is no part of a load: give it with --property on the command line");
            return Err(self.error_at(line, reason));
        }
        let (flag, argument) =
            options.property.first().and_then(properties::equivalent_flag).unwrap_or((flag, argument));
        Ok(WorkloadSetting { flag: flag.to_owned(), argument, line_number: line })
    }

    fn line_number_at(&self, byte_position: usize) -> usize {
        1 + self.text.bytes().take(byte_position).filter(|byte| *byte == b'\n').count()
    }

    fn error_at(&self, line: usize, what: String) -> anyhow::Error {
        anyhow!("{}, line {line}: {what}", self.name)
    }
}

fn read_file(path: &str) -> Result<String> {
    let mut texts = TEXTS_BY_PATH.lock().expect("no thread panics while it reads a file");
    if !texts.contains_key(path) {
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "it is larger than {}", units::size(FILE_BYTES_MAX));
        let text = kafka_client::encoding::decode(&bytes).map_err(anyhow::Error::msg)?;
        texts.insert(path.to_owned(), text.replace("\r\n", "\n").replace('\r', "\n"));
    }
    Ok(texts[path].clone())
}

/// Parses a workload's arguments. An error is cut down to its reason, because the usage text of the command line does
/// not help with a file.
fn parse_arguments<'a>(arguments: impl IntoIterator<Item = &'a String>) -> Result<Options> {
    let words = Vec::from_iter(std::iter::once(String::new()).chain(arguments.into_iter().cloned()));
    ParsedCommandLine::parse(&words).map(|it| it.options).map_err(|error| {
        let reason = error.downcast_ref::<clap::Error>().and_then(Error::source);
        let text = reason.map_or_else(|| error.to_string(), ToString::to_string);
        let paragraph = text.trim_start_matches("error: ").lines().take_while(|line| !line.is_empty());
        anyhow!(Vec::from_iter(paragraph.map(str::trim)).join(" "))
    })
}

fn line_number_for_error(error: &str, settings: &[WorkloadSetting]) -> usize {
    let line_of = |mention: &str| {
        let mut words = mention.split([' ', '\'', ',', ':', ';']);
        let flag = words.next()?;
        // An error about a property has the form `--property NAME ...`, so the next word tells which of several
        // properties is meant.
        let entry = format!("--{flag}={}=", words.next().unwrap_or_default());
        let exact = settings.iter().find(|it| it.argument.starts_with(&entry));
        Some(exact.or_else(|| settings.iter().find(|it| it.flag == flag))?.line_number)
    };
    error.split("--").skip(1).find_map(line_of).unwrap_or(1)
}

/// Flattens a TOML table into `name=value` strings. TOML reads a name such as `min.insync.replicas` as nested tables,
/// so the parts are joined again.
fn flatten_table(prefix: &str, value: &Value) -> Result<Vec<String>> {
    let Value::Table(table) = value else { return Ok(vec![format!("{}={}", &prefix[1..], scalar_to_string(value)?)]) };
    let nested = table.iter().map(|(key, value)| flatten_table(&format!("{prefix}.{key}"), value));
    Ok(nested.collect::<Result<Vec<_>>>()?.concat())
}

fn scalar_to_string(value: &Value) -> Result<String> {
    match value {
        Value::String(text) => Ok(text.trim().to_owned()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Float(number) => Ok(number.to_string()),
        Value::Boolean(truth) => Ok(truth.to_string()),
        _ => bail!("give one number or text; --sweep on the command line tries several"),
    }
}
