//! The state of a topic's take-over. It is stored in the copy's configs, so a copier needs no files.

use std::collections::BTreeMap;
use std::fmt;

use extensions::import::{CAUGHT_UP, PROMOTED, SOURCE, STOPPED};

pub type Configs = BTreeMap<String, String>;

/// When a copy last had all records of its source, or began.
///
/// The source keeps a later tombstone or marker for `delete.retention.ms`. After that time the copy may miss it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CaughtUp {
    pub at_ms: i64,
    /// The source's lowest `delete.retention.ms` since then. Raising the config brings no tombstone back.
    pub retention_ms: i64,
}

impl CaughtUp {
    /// `retention_ms` is `None` if the source is not compacted.
    pub fn new(at_ms: i64, retention_ms: Option<i64>) -> CaughtUp {
        CaughtUp { at_ms, retention_ms: retention_ms.unwrap_or(i64::MAX) }
    }

    /// Without a readable note, the copy counts as very old.
    pub fn of(configs: &Configs) -> CaughtUp {
        let read = || {
            let (at_ms, retention_ms) = configs.get(CAUGHT_UP)?.split_once(' ')?;
            Some(CaughtUp { at_ms: at_ms.parse().ok()?, retention_ms: retention_ms.parse().ok()? })
        };
        read().unwrap_or(CaughtUp::new(0, None))
    }

    pub fn stale_from_ms(self) -> i64 {
        self.at_ms.saturating_add(self.retention_ms)
    }

    pub fn is_stale(self, now_ms: i64) -> bool {
        now_ms >= self.stale_from_ms()
    }

    /// Combines the values of two partitions: the earlier time and the shorter retention.
    pub fn min(self, other: CaughtUp) -> CaughtUp {
        CaughtUp { at_ms: self.at_ms.min(other.at_ms), ..self.at_most(Some(other.retention_ms)) }
    }

    pub(crate) fn at_most(self, retention_ms: Option<i64>) -> CaughtUp {
        CaughtUp { retention_ms: self.retention_ms.min(retention_ms.unwrap_or(i64::MAX)), ..self }
    }
}

/// The value of [`CAUGHT_UP`].
impl fmt::Display for CaughtUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.at_ms, self.retention_ms)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicState {
    /// Only the source has the topic.
    New,
    Importing,
    /// The copy is wrong, for this reason.
    Stopped(String),
    /// The source does not list the topic. That proves no deletion: a broker that has just started lists none.
    Unlisted,
    /// The source has a new topic of that name.
    Orphaned,
    /// `offsets` is the sum of the copy's end offsets at that time.
    Promoted {
        offsets: i128,
    },
    /// The copy is promoted, and the source has a new topic of that name.
    Recreated,
    /// The topic is a copy from the cluster with this id.
    OfOtherSource(String),
    /// The topic waits, for this reason: the source does not describe it, or Chronik would not protect it.
    Held(String),
    /// Chronik has a topic of that name that is no copy.
    NameTaken,
}

/// The value of [`SOURCE`].
pub fn source_name(cluster_id: &str, topic_id: &str) -> String {
    format!("{cluster_id}/{topic_id}")
}

/// The changes of configs that promote a copy. `offsets` is that of [`TopicState::Promoted`].
pub fn promotion(source: &str, offsets: i128) -> Vec<(String, Option<String>)> {
    let note = format!("{source} {offsets}");
    let changes = [(SOURCE, None), (CAUGHT_UP, None), (STOPPED, None), (PROMOTED, Some(note))];
    changes.map(|(name, value)| (name.to_owned(), value)).into()
}

/// The source that a topic with these configs is, or was, a copy of.
pub fn source_of(configs: &Configs) -> Option<&str> {
    given(configs, SOURCE).or_else(|| Some(promoted(configs)?.0))
}

/// The two parts of [`PROMOTED`]. A cluster id may contain spaces.
fn promoted(configs: &Configs) -> Option<(&str, i128)> {
    let note = given(configs, PROMOTED)?;
    Some(note.rsplit_once(' ').and_then(|(source, sum)| Some((source, sum.parse().ok()?))).unwrap_or((note, 0)))
}

fn given<'a>(configs: &'a Configs, name: &str) -> Option<&'a str> {
    configs.get(name).map(String::as_str).filter(|value| !value.is_empty())
}

impl TopicState {
    /// `topic_id` is that of the source's topic of this name, and `here` are the configs of ours. `None` if neither has to
    /// do with this take-over.
    pub fn of(cluster_id: &str, topic_id: Option<&str>, here: Option<&Configs>) -> Option<TopicState> {
        let Some(here) = here else { return topic_id.map(|_| TopicState::New) };
        let copied_id = match source_of(here).and_then(|it| it.rsplit_once('/')) {
            Some((source, copied_id)) if source == cluster_id => copied_id,
            Some((other, _)) => return topic_id.map(|_| TopicState::OfOtherSource(other.to_owned())),
            None => return topic_id.map(|_| TopicState::NameTaken),
        };
        let is_same = topic_id == Some(copied_id);
        Some(match (given(here, SOURCE), given(here, STOPPED)) {
            (None, _) if topic_id.is_some() && !is_same => TopicState::Recreated,
            (None, _) => TopicState::Promoted { offsets: promoted(here).map_or(0, |(_, offsets)| offsets) },
            (Some(_), Some(why)) => TopicState::Stopped(why.to_owned()),
            (Some(_), None) if is_same => TopicState::Importing,
            (Some(_), None) if topic_id.is_none() => TopicState::Unlisted,
            (Some(_), None) => TopicState::Orphaned,
        })
    }

    /// Whether a copier must keep running for this topic.
    pub fn is_awaited(&self) -> bool {
        matches!(self, TopicState::New | TopicState::Importing | TopicState::Unlisted | TopicState::Held(_))
    }

    pub fn word(&self) -> &'static str {
        match self {
            TopicState::New => "new",
            TopicState::Importing => "copying",
            TopicState::Stopped(_) | TopicState::Unlisted | TopicState::Orphaned | TopicState::Held(_) => "stopped",
            TopicState::Promoted { .. } | TopicState::Recreated => "promoted",
            TopicState::NameTaken | TopicState::OfOtherSource(_) => "refused",
        }
    }

    /// Why the topic is not copied, and what to do.
    pub fn obstacle(&self) -> Option<String> {
        const KEEP: &str = "keep it as it is with `promote --force --topics NAME`";
        const EXCLUDE: &str = "leave it out with --exclude-topics";
        Some(match self {
            TopicState::New | TopicState::Importing | TopicState::Promoted { .. } | TopicState::Recreated => {
                return None;
            }
            TopicState::Stopped(why) => format!(
                "{why}. Either {KEEP}, or delete it in Chronik to copy it anew. That destroys the records that only the \
                 copy has, and the offsets of moved groups in it"
            ),
            TopicState::Unlisted => format!(
                "Kafka does not list it, and the copy goes on when it does. A broker may be starting, or this user may \
                 lack Describe. If you have deleted the topic in Kafka, delete the copy too, or {EXCLUDE}"
            ),
            TopicState::Orphaned => {
                format!(
                    "Kafka has deleted the topic, and has a new one of that name. Delete the copy to get the new one, {KEEP}, or {EXCLUDE}"
                )
            }
            TopicState::Held(why) => why.clone(),
            TopicState::OfOtherSource(id) => format!("it is a copy from cluster {id}. Check --from, or {EXCLUDE}"),
            TopicState::NameTaken => {
                format!("Chronik has another topic of that name. Check --from and -b, or {EXCLUDE}")
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_belongs_to_one_topic_of_one_cluster() {
        let configs =
            |pairs: &[(&str, &str)]| Configs::from_iter(pairs.iter().map(|(k, v)| ((*k).into(), (*v).into())));
        let state = |topic_id, pairs| TopicState::of("c", topic_id, Some(&configs(pairs)));
        assert_eq!(TopicState::of("c", Some("t"), None), Some(TopicState::New));
        assert_eq!(state(Some("t"), &[(SOURCE, "c/t"), (STOPPED, "")]), Some(TopicState::Importing));
        assert_eq!(state(Some("t"), &[(SOURCE, "c/t"), (STOPPED, "why")]), Some(TopicState::Stopped("why".into())));
        assert_eq!(state(Some("new"), &[(SOURCE, "c/t")]), Some(TopicState::Orphaned));
        assert_eq!(state(None, &[(SOURCE, "c/t")]).filter(TopicState::is_awaited), Some(TopicState::Unlisted));
        let spaced = configs(&[(PROMOTED, "my c/t 7")]);
        assert_eq!(TopicState::of("my c", Some("t"), Some(&spaced)), Some(TopicState::Promoted { offsets: 7 }));
        assert_eq!(state(Some("t"), &[(SOURCE, "other/t")]), Some(TopicState::OfOtherSource("other".into())));
        assert_eq!(state(Some("t"), &[]), Some(TopicState::NameTaken));
        assert_eq!(state(None, &[(SOURCE, "other/t")]), None);
        assert_eq!(state(None, &[(PROMOTED, "c/t 7")]), Some(TopicState::Promoted { offsets: 7 }));
        assert_eq!(state(Some("new"), &[(PROMOTED, "c/t 7")]), Some(TopicState::Recreated));
    }

    #[test]
    fn a_note_is_read_back_and_a_damaged_one_is_old() {
        let note = CaughtUp::new(5_000, Some(100));
        assert_eq!(CaughtUp::of(&[(CAUGHT_UP.to_owned(), note.to_string())].into()), note);
        assert!(CaughtUp::of(&[(CAUGHT_UP.to_owned(), "x".to_owned())].into()).at_most(Some(100)).is_stale(100));
        assert!(!note.is_stale(5_099) && note.at_most(Some(1_000)).is_stale(5_100));
    }
}
