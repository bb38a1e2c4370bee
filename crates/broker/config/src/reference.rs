//! Generates the Markdown reference for flags, variables, settings, topic configs and metrics from the tables that the
//! code uses.
//!
//! *Which core*: the main thread. *Invariants*: everything that a table contains is taken from it, not repeated here.
//! *Why* only `--print-reference` has a column of variables: scripts read it, while a reader needs only the rule.

use std::fmt::Write;

use metadata::controller::CLUSTER_WIDE;

use super::broker::{self, BrokerConfig, RUN_TIME_ONLY};
use super::process::ProcessSettings;
use super::security::{ListenerSettings, SecuritySettings};
use super::topic::{self, Status};
use super::value::Kind;
use super::{CONFIG_VARIABLE, Setting, running};

const HEAD: &str = "# Settings

This page lists every flag and setting of `chronik-server`, and every topic config. It is generated:
`chronik-server --print-reference` prints it, followed by [Metrics](metrics.md).

You can give a setting as a flag, as an environment variable, or in a TOML file. A flag overrides a variable, and a
variable overrides the file. A variable's name is `CHRONIK_` and the setting's name in capitals, with `_` for each dot
or dash. With the prefix `CHRONIK_FALLBACK_` instead, it only replaces the default. These three
commands do the same:

```sh
chronik-server run --set num.partitions=3
CHRONIK_NUM_PARTITIONS=3 chronik-server run
echo 'num.partitions = 3' > chronik.toml && chronik-server run --config chronik.toml
```

A broker does not start with an unknown setting, or with an unknown variable that begins with `CHRONIK_`. It ignores
`CHRONIK_PROFILE`, `CHRONIK_TEST_*`, and the variables that Kubernetes makes for a Service, such as
`CHRONIK_SERVICE_HOST` and `CHRONIK_KAFKA_PORT=tcp://10.0.0.1:9092`.

The default \"maximum\" is the highest number that a setting takes. `chronik-server --print-config` shows the defaults
that depend on the machine or the cluster.
";

const OF_BROKER: &str = "
## Settings of the broker

Most of these settings have the same name and meaning as in Apache Kafka. Some can change while the brokers run. Such a
change overrides the file and outlasts restarts. If the column \"Changes while it runs\" is empty, a change needs a
[restart](../operate/brokers.md). \"Cluster-wide\" means that a change applies to all brokers together, and \"live only\"
means that you cannot give the setting at the start.

```sh
chronik config set message.max.bytes=2000000          # for all brokers
chronik config set max.connections=5000 --broker 2    # for one broker
chronik config unset message.max.bytes
```

";

const OF_TOPICS: &str = "
## Configs of topics

Chronik validates and stores these configs as Kafka does. A config with \"no\" in the column \"Acts here\" is accepted, but
has no effect. If the default names broker settings, the topic inherits the first of them that has a value.
[Topics](../operate/topics.md) explains retention and compaction.

```sh
chronik topic alter orders --set retention.ms=86400000
chronik topic describe orders --all-configs
```

";

const METRICS_HEAD: &str = "# Metrics

This page lists every metric. It is generated: `chronik-server --print-reference` prints it after
[Settings](settings.md). [Monitoring](../operate/monitoring.md) sets up the alerts and the dashboard.

Each broker serves its metrics on its admin port, in the text format of Prometheus. Unless its row names another
type, a metric is a counter if its name ends in `_total`, and otherwise a gauge. A histogram consists of series whose
names end in `_bucket`, `_sum` and `_count`.

```sh
curl http://localhost:13092/metrics
```
";

/// The columns of the tables of settings.
#[derive(Clone, Copy)]
struct Columns {
    has_variables: bool,
}

impl Columns {
    /// The cells of a row whose second cell is the variable.
    fn select<'a>(self, cells: &[&'a str]) -> Vec<&'a str> {
        if self.has_variables { cells.to_vec() } else { [&cells[..1], &cells[2..]].concat() }
    }
}

/// The two pages, one after the other.
pub fn markdown() -> String {
    format!("{}\n{}", settings_page(Columns { has_variables: true }), metrics_page())
}

fn settings_page(columns: Columns) -> String {
    let mut text = HEAD.to_owned();
    own_settings(&mut text, columns);
    kafkas_settings(&mut text, columns);
    security_settings(&mut text, columns);
    settings_without_effect(&mut text);
    topic_configs(&mut text);
    text
}

fn metrics_page() -> String {
    let mut text = METRICS_HEAD.to_owned();
    metric_tables(&mut text);
    text
}

fn own_settings(text: &mut String, columns: Columns) {
    text.push_str("\n## Settings of the process\n\nIn the file, write a flag without its leading dashes, as in `node-id = 2`.\n\n");
    table(text, &columns.select(&["Flag", "Variable", "Takes", "Default", "What it does"]));
    for setting in ProcessSettings::TABLE {
        let flag = match setting.kind {
            Kind::Bool => format!("`--{0}`, `--no-{0}`", setting.name),
            _ => format!("`--{}`", setting.name),
        };
        row(
            text,
            &columns.select(&[
                &flag,
                &code(&setting.variable()),
                &takes(setting.kind),
                &default_of(setting),
                setting.doc,
            ]),
        );
    }
    row(
        text,
        &columns.select(&["`--config`", &code(CONFIG_VARIABLE), "path", "", "Reads settings from this TOML file."]),
    );
    row(
        text,
        &columns.select(&["`--set NAME=VALUE`", "", "", "", "Sets a setting of the broker. You can repeat this flag."]),
    );
    row(
        text,
        &columns.select(&[
            "`--print-config`",
            "",
            "",
            "",
            "Prints every setting, its value and its origin, and exits.",
        ]),
    );
}

fn kafkas_settings(text: &mut String, columns: Columns) {
    text.push_str(OF_BROKER);
    table(text, &columns.select(&["Name", "Variable", "Takes", "Default", "Changes while it runs", "What it does"]));
    for setting in BrokerConfig::TABLE {
        let (name, variable, default) = (code(setting.name), code(&setting.variable()), default_of(setting));
        let changes = match (RUN_TIME_ONLY.contains(&setting.name), CLUSTER_WIDE.contains(&setting.name)) {
            (true, true) => "live only, cluster-wide",
            (true, false) => "live only",
            (false, true) => "cluster-wide",
            (false, false) if running::is_changeable(setting.name) => "yes",
            (false, false) => "",
        };
        row(text, &columns.select(&[&name, &variable, &takes(setting.kind), &default, changes, &meaning(setting)]));
    }
}

fn settings_without_effect(text: &mut String) {
    text.push_str(
        "\n### Ignored settings\n\nThese settings of Kafka's have no effect in Chronik. A broker starts with them, and logs \
         a notice for each.\nA running broker stores them for Kafka's tools, but `chronik config set` refuses them.\n\n",
    );
    reasons(text, broker::ignored::GROUPS);
    text.push_str(
        "\n### Refused settings\n\nA broker does not start with one of these settings of Kafka's, because ignoring it could \
         weaken security or put records\nat risk. `chronik convert` [translates](../start/migration.md) a \
         `server.properties` file.\n\n",
    );
    reasons(text, broker::refused::GROUPS);
    text.push_str(
        "\nThe following values ask for what Chronik does anyway, so a broker accepts them with a notice:\n\n",
    );
    for (name, value) in broker::refused::HARMLESS_VALUES {
        let _ = writeln!(text, "* `{name}={value}`");
    }
}

fn reasons(text: &mut String, groups: &[(&str, &[&str])]) {
    table(text, &["Why", "Names"]);
    for (why, names) in groups {
        let (first, rest) = why.split_at(1);
        let names: Vec<String> = names.iter().map(|name| code(name)).collect();
        row(text, &[&format!("{}{rest}.", first.to_uppercase()), &names.join(", ")]);
    }
}

fn security_settings(text: &mut String, columns: Columns) {
    let tables = [
        (
            "Listeners and security",
            "[Security](../operate/security.md) shows how to use these settings. A relative path in the settings file begins at that\n\
             file's folder. A change needs a restart, unless the table says otherwise.",
            SecuritySettings::TABLE,
        ),
        (
            "TLS and SASL",
            "To set one of these, or `max.connections`, for one listener, put `listener.name.NAME.` before its name. The prefix\n\
             `peer.` gives the peer port its key store and trust store. A key store with the prefix `admin.` turns on HTTPS\n\
             for the admin listener. A change of any of these settings needs a restart.",
            ListenerSettings::TABLE,
        ),
    ];
    for (title, introduction, settings) in tables {
        let _ = write!(text, "\n### {title}\n\n{introduction}\n\n");
        table(text, &columns.select(&["Name", "Variable", "Takes", "Default", "What it does"]));
        for setting in settings {
            row(
                text,
                &columns.select(&[
                    &code(setting.name),
                    &code(&setting.variable()),
                    &takes(setting.kind),
                    &default_of(setting),
                    setting.doc,
                ]),
            );
        }
    }
}

fn topic_configs(text: &mut String) {
    text.push_str(OF_TOPICS);
    table(text, &["Name", "Takes", "Default", "Acts here", "What it does"]);
    for setting in topic::TABLE.iter().filter(|setting| setting.status != Status::Internal) {
        let acts = match setting.status {
            Status::Acts | Status::Internal => "yes",
            Status::Stored => "no",
        };
        let takes = takes(setting.kind);
        let broker: Vec<String> =
            setting.synonyms.iter().filter(|s| broker::setting(s).is_some()).map(|s| code(s)).collect();
        let default = if broker.is_empty() { default(setting.default) } else { broker.join(", ") };
        row(text, &[&code(setting.name), &takes, &default, acts, setting.doc]);
    }
}

fn metric_tables(text: &mut String) {
    for (title, labels, rows) in metrics::tables() {
        let labels = if labels.is_empty() { String::new() } else { format!("{labels}\n\n") };
        let _ = write!(text, "\n## {title}\n\n{labels}");
        table(text, &["Name", "What it counts"]);
        for metric in rows {
            let kind = format!("{:?}", metric.kind).to_lowercase();
            let is_total = metric.name.split('{').next().is_some_and(|name| name.ends_with("_total"));
            let usual = if is_total { "counter" } else { "gauge" };
            let name = if kind == usual { code(metric.name) } else { format!("`{}` ({kind})", metric.name) };
            row(text, &[&name, metric.help]);
        }
    }
}

fn takes(kind: Kind) -> String {
    let text = kind.to_string();
    text.replace("number from ", if text.contains(" to ") { "" } else { "from " })
}

/// What a setting does. One that only gives topics their default refers to their config, which explains both.
fn meaning(setting: &Setting) -> String {
    match topic::TABLE.iter().find(|config| config.synonyms.first() == Some(&setting.name)) {
        Some(config) if !describes_default(setting) => format!("The default for topics' `{}`.", config.name),
        _ => setting.doc.to_owned(),
    }
}

/// Whether the setting's text says how its default is derived. The value in its table is then only a starting point.
fn describes_default(setting: &Setting) -> bool {
    ["The default is", "the default is", "By default"].iter().any(|words| setting.doc.contains(words))
}

fn default_of(setting: &Setting) -> String {
    if describes_default(setting) { "see text".to_owned() } else { default(setting.default) }
}

fn default(value: Option<&str>) -> String {
    match value {
        None => String::new(),
        Some("") => "empty".to_owned(),
        Some("2147483647" | "9223372036854775807") => "maximum".to_owned(),
        Some(value) => code(value),
    }
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

fn table(text: &mut String, columns: &[&str]) {
    row(text, columns);
    let _ = writeln!(text, "|{}", "---|".repeat(columns.len()));
}

fn row(text: &mut String, cells: &[&str]) {
    let cells: Vec<String> = cells.iter().map(|cell| cell.trim().replace('|', "\\|")).collect();
    let _ = writeln!(text, "| {} |", cells.join(" | "));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_in_a_table_is_in_the_reference() {
        let text = markdown();
        for setting in ProcessSettings::TABLE {
            assert!(text.contains(&format!("`--{}`", setting.name)) && text.contains(&setting.variable()));
        }
        let shown = topic::TABLE.iter().filter(|setting| setting.status != Status::Internal);
        for name in broker::names().chain(shown.map(|setting| setting.name)) {
            assert!(text.contains(&format!("`{name}`")) || name.starts_with("internal."), "{name}");
        }
        for metric in metrics::tables().iter().flat_map(|(_, _, rows)| rows.iter()) {
            assert!(text.contains(&format!("`{}`", metric.name)), "{}", metric.name);
        }
    }

    #[test]
    fn a_default_that_depends_on_the_cluster_is_not_shown_as_a_number() {
        let shown = |name| default_of(broker::setting(name).unwrap());
        for name in ["default.replication.factor", "min.insync.replicas", "offsets.topic.replication.factor"] {
            assert_eq!(shown(name), "see text", "{name}");
        }
        assert_eq!(shown("broker.session.timeout.ms"), "`2000`");
    }

    #[test]
    fn the_pages_in_the_docs_are_this_reference() {
        for (name, text) in [("settings", settings_page(Columns { has_variables: false })), ("metrics", metrics_page())]
        {
            let path = format!("{}/../../../docs/reference/{name}.md", env!("CARGO_MANIFEST_DIR"));
            if std::env::var_os("CHRONIK_TEST_WRITE_DOCS").is_some() {
                std::fs::write(&path, &text).unwrap();
            }
            let is_current = std::fs::read_to_string(&path).is_ok_and(|page| page == text);
            assert!(is_current, "{name}.md is outdated: run this test with CHRONIK_TEST_WRITE_DOCS=1");
        }
    }

    #[test]
    fn every_row_has_as_many_cells_as_its_head() {
        let mut cells = 0;
        for line in markdown().lines() {
            let now = line.replace("\\|", "").matches('|').count();
            if line.starts_with('|') && cells > 0 {
                assert_eq!(now, cells, "{line}");
            }
            cells = now;
        }
    }
}
