//! The events that wait for the audit log's thread.
//!
//! *Invariants*: a source may take only as much as it leaves free, so a flood loses its own events and no others. Events
//! that differ only in their resource share the rest, so that a request with many names fits: a client must not be able
//! to hide a deletion behind invented names.

use std::collections::BTreeMap;

use super::Event;

const BYTES_MAX: usize = 8 << 20;

#[derive(Default)]
pub(super) struct Queue {
    /// An event without its resource, and the resources that it has happened to.
    runs: Vec<(Event, Vec<Option<String>>)>,
    usage_by_source: BTreeMap<Source, SourceUsage>,
    bytes: usize,
}

/// Anyone can cause failures and denials, so each kind has its own share: they cannot crowd out the record of a change.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    /// `None` for failures, where the client chooses the name.
    principal: Option<String>,
    kind: (&'static str, &'static str),
}

/// How much of the queue the events of one [`Source`] take, and how many of them were dropped.
#[derive(Default)]
struct SourceUsage {
    bytes: usize,
    last_run: Option<usize>,
    dropped: u64,
}

impl Queue {
    pub(super) fn push(&mut self, mut event: Event) {
        let principal = event.principal.clone().filter(|_| event.result != "failed");
        let mut source = Source { principal, kind: (event.event, event.result) };
        match self.usage_by_source.contains_key(&source) {
            true => {}
            false if self.bytes >= BYTES_MAX => source = Source::default(),
            false => self.bytes += size_of::<(Source, SourceUsage)>() + length(&source.principal),
        }
        let share = self.usage_by_source.entry(source).or_default();
        let resource = event.resource.take();
        let run = share.last_run.filter(|run| self.runs[*run].0 == event);
        let bytes = size_of_val(&resource) + length(&resource) + if run.is_some() { 0 } else { size(&event) };
        if share.bytes + bytes > BYTES_MAX.saturating_sub(self.bytes) {
            share.dropped += 1;
            return;
        }
        share.bytes += bytes;
        self.bytes += bytes;
        share.last_run = run.or(Some(self.runs.len()));
        match run {
            Some(run) => self.runs[run].1.push(resource),
            None => self.runs.push((event, vec![resource])),
        }
    }

    /// How many events of which principal have found no room.
    pub(super) fn dropped(&self) -> impl Iterator<Item = (Option<String>, u64)> {
        let losers = self.usage_by_source.iter().filter(|(_, share)| share.dropped > 0);
        losers.map(|(source, share)| (source.principal.clone(), share.dropped))
    }

    pub(super) fn into_events(self) -> impl Iterator<Item = Event> {
        self.runs
            .into_iter()
            .flat_map(|(event, all)| all.into_iter().map(move |resource| Event { resource, ..event.clone() }))
    }
}

fn size(event: &Event) -> usize {
    let Event { listener, principal, client_id, api, operation, acl, reason, .. } = event;
    size_of::<Event>() + [listener, principal, client_id, api, operation, acl, reason].map(length).iter().sum::<usize>()
}

fn length(text: &Option<String>) -> usize {
    text.as_ref().map_or(0, String::capacity)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(principal: &str, result: &'static str, resource: String) -> Event {
        Event { principal: Some(principal.into()), resource: Some(resource), ..Event::new("access", result) }
    }

    #[test]
    fn a_request_with_many_names_fits() {
        let events = || (0..60_000).map(|number| event("a", "allowed", format!("Group:{number}")));
        let mut queue = Queue::default();
        events().for_each(|event| queue.push(event));
        assert!(queue.into_events().eq(events()));
    }

    #[test]
    fn a_flood_loses_only_its_own_events() {
        let mut queue = Queue::default();
        for number in 0..10_000 {
            queue.push(event("greedy", "allowed", "x".repeat(500)));
            queue.push(event(&format!("invented {number}"), "failed", "x".repeat(500)));
        }
        let change = event("modest", "allowed", "Topic:orders".into());
        queue.push(change.clone());
        assert!(queue.bytes <= BYTES_MAX);
        assert_eq!(Vec::from_iter(queue.dropped().map(|it| it.0)), [None, Some("greedy".into())]);
        assert_eq!(queue.into_events().last(), Some(change));
    }
}
