//! Prints a draft: the settings file, and the summary for standard error.
//!
//! *Invariants*: the warning about what is not carried over is first in the file and last on the terminal, where each is read
//! first. The summary has no values. Text from Kafka's file stays inside its comment or string.

use config::value::Kind;

use super::draft::{Content, Draft, Entry, Loss};
use crate::table::printable;

/// Not TOML, so that no setting takes it for a value. `--config` knows it.
const GAP: &str = "FILL IN";
/// Width to which `name = value` is padded.
const COLUMN: usize = 52;
const RULE: &str = "!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!";

pub(super) fn file(draft: &Draft) -> String {
    let title = vec!["Settings for chronik-server, converted from Kafka's server.properties.".to_owned()];
    let comment = |lines: Vec<String>| lines.iter().map(|line| format!("# {}", printable(line))).collect();
    let (own, kafkas): (Vec<&Entry>, _) = draft.entries.iter().partition(|entry| !entry.name.contains('.'));
    let settings = |entries: Vec<&Entry>| entries.into_iter().map(assignment).collect();
    paragraphs([
        comment(title),
        comment(warning(draft)),
        comment(commands(draft)),
        settings(own),
        settings(kafkas),
        comment(notes(draft)),
        comment(dropped(draft)),
    ])
}

pub(super) fn summary(draft: &Draft) -> String {
    let gaps = draft.gaps().filter_map(|entry| Some(format!("{}: {}", entry.name, advice(&entry.content)?)));
    let gaps = section(&format!("No broker starts until you replace each {GAP}:"), gaps);
    paragraphs([dropped(draft), notes(draft), commands(draft), gaps, warning(draft)])
}

fn assignment(Entry { name, kind, content }: &Entry) -> String {
    let key = if name.contains('.') { quoted(name) } else { name.clone() };
    match content {
        Content::Value { text, from } => {
            let is_text = matches!(kind, Kind::Text(_) | Kind::Secret | Kind::OneOf(_) | Kind::ListOf(_));
            let assignment = format!("{key} = {}", if is_text { quoted(text) } else { text.clone() });
            format!("{assignment:COLUMN$} # {}", printable(from))
        }
        Content::Gap { .. } => format!("# {}\n{key} = {GAP}", printable(&advice(content).unwrap_or_default())),
    }
}

/// What to fill in; `None` for a value.
fn advice(content: &Content) -> Option<String> {
    let Content::Gap { why, example } = content else { return None };
    let is_bare = |text: &str| text.parse::<i64>().is_ok() || text.parse::<bool>().is_ok();
    Some(match example {
        Some(text) if is_bare(text) => format!("{why}. Example: {text}"),
        Some(text) => format!("{why}. Example: {}", quoted(text)),
        None => format!("{why}. Without this line, the default applies"),
    })
}

fn warning(draft: &Draft) -> Vec<String> {
    if draft.lost.is_empty() {
        return Vec::new();
    }
    let losses = draft.lost.iter().flat_map(|(loss, evidence)| {
        let loss = match loss {
            Loss::Users => {
                "NO USERS: put those of JAAS into sasl.users.file, and import SCRAM users with `chronik take-over users`. See:"
            }
            Loss::Acls => "NO ACLs YET: Kafka keeps them in its metadata. `chronik take-over copy` brings them along. See:",
            Loss::Peers => "PEER PORT: without peer.tls, whoever reaches it can read and change everything. See:",
            Loss::Other => "NO PLUGINS OR DELEGATION TOKENS: check whether your protection depends on these. Dropped:",
        };
        section(loss, evidence.iter().cloned())
    });
    let title = "WARNING: PART OF KAFKA'S SECURITY IS NOT CARRIED OVER.";
    [RULE.to_owned(), title.to_owned()].into_iter().chain(losses).chain([RULE.to_owned()]).collect()
}

fn commands(draft: &Draft) -> Vec<String> {
    let title = "REQUIRED: these defaults cannot stand in a file. Set them in the new cluster before it gets topics:";
    section(title, draft.commands.iter().cloned())
}

fn notes(draft: &Draft) -> Vec<String> {
    section("Notes:", draft.notes.iter().cloned())
}

fn dropped(draft: &Draft) -> Vec<String> {
    let reason = |(why, names): (&String, &Vec<String>)| section(&format!("because {why}:"), names.iter().cloned());
    section("Dropped:", draft.dropped.iter().flat_map(reason))
}

/// A title above indented lines; nothing if there are no lines.
fn section(title: &str, lines: impl Iterator<Item = String>) -> Vec<String> {
    let lines: Vec<String> = lines.map(|line| format!("  {line}")).collect();
    if lines.is_empty() { lines } else { [vec![title.to_owned()], lines].concat() }
}

fn paragraphs<const N: usize>(all: [Vec<String>; N]) -> String {
    let filled = all.iter().filter(|lines| !lines.is_empty());
    filled.map(|lines| lines.join("\n") + "\n").collect::<Vec<_>>().join("\n")
}

/// JSON's strings are valid in TOML.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
