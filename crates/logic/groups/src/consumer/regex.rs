//! Subscriptions by regular expression. The group stores the topics that each expression matches.
//!
//! Members with the same expression share the result, as in Kafka. It has only topics that the resolving member may
//! describe. So that members with different permissions do not undo each other's result, only the first of them by id
//! resolves it again. The compiled form is not kept: it can be large, and is rarely needed.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::advance::Draft;
use super::member::{Member, names_bytes};
use super::{Batch, Group};
use crate::context::Context;
use crate::pattern::Pattern;
use crate::record::consumer::{Change, Profile, Resolved};
use crate::{Catalog, Error, Refusal, limits};

#[derive(Debug)]
pub(super) struct Regex {
    pub(super) resolved: Arc<Resolved>,
    /// The version of the catalog for which `resolved` is known to be right.
    checked_version: i64,
    /// The expression is not resolved again before this time.
    resolve_at: u64,
}

impl Regex {
    pub(super) fn new(resolved: Arc<Resolved>) -> Regex {
        Regex { checked_version: resolved.catalog_version, resolved, resolve_at: 0 }
    }
}

impl Resolved {
    pub(super) fn bytes(&self, expression: &str) -> usize {
        expression.len() + names_bytes(&self.topics)
    }
}

fn matching(expression: &str, catalog: &dyn Catalog) -> Result<BTreeSet<Arc<str>>, String> {
    let (mut pattern, mut topics) = (Pattern::compile(expression)?, BTreeSet::new());
    for name in catalog.names() {
        if pattern.matches(name)? && catalog.may_describe(name) {
            topics.insert(name.into());
        }
    }
    Ok(topics)
}

impl Group {
    /// Resolves the sender's expression, if that is new or the catalog has changed.
    pub(super) fn resolve(
        &mut self,
        cx: &Context<'_>,
        catalog: &dyn Catalog,
        draft: &mut Draft,
    ) -> Result<(), Refusal> {
        let Some(expression) = &draft.member.profile.regex else { return Ok(()) };
        let (known, catalog_version, now) = (self.regexes.get_mut(expression), catalog.version(), cx.now.monotonic_ms);
        if known.as_ref().is_some_and(|known| known.checked_version == catalog_version || now < known.resolve_at) {
            return Ok(());
        }
        let mut earlier = self.members.range(..draft.member.id.clone());
        if known.is_some() && earlier.any(|(_, member)| member.profile.regex.as_ref() == Some(expression)) {
            return Ok(());
        }
        let topics = matching(expression, catalog).map_err(|why| Refusal::new(Error::InvalidRegularExpression, why))?;
        match known.filter(|known| known.resolved.topics == topics) {
            Some(known) => {
                (known.checked_version, known.resolve_at) = (catalog_version, now + limits::REGEX_PAUSE_MS);
            }
            None => draft.resolved = Some(Arc::new(Resolved { topics, catalog_version, timestamp_ms: cx.now.wall_ms })),
        }
        Ok(())
    }

    /// The topics that a member's expression will match after the sender's batch.
    pub(super) fn matched<'a>(&'a self, profile: &Profile, draft: &'a Draft) -> Option<&'a BTreeSet<Arc<str>>> {
        let planned = draft.resolved.as_ref().filter(|_| profile.regex == draft.member.profile.regex);
        planned.or_else(|| Some(&self.regexes.get(profile.regex.as_ref()?)?.resolved)).map(|resolved| &resolved.topics)
    }

    /// Writes tombstones for the expressions that only these members subscribe with.
    pub(super) fn drop_regexes(&self, members: &[&Member], batch: &mut Batch) {
        let mut unused: BTreeSet<&str> = members.iter().filter_map(|member| member.profile.regex.as_deref()).collect();
        if unused.is_empty() {
            return;
        }
        let ids: BTreeSet<_> = members.iter().map(|member| &member.id).collect();
        for other in self.members.values().filter(|member| !ids.contains(&member.id)) {
            unused.remove(other.profile.regex.as_deref().unwrap_or_default());
        }
        unused.into_iter().for_each(|expression| batch.push(&Change::Regex(expression, None)));
    }
}
