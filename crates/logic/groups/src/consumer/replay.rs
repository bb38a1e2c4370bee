//! Applies the group's records.
//!
//! *Invariants*: a record depends on no other, because after compaction any of them can be the first. The counts that
//! are derived from the members are sums, so the order of the records does not matter to them.

use std::collections::BTreeMap;

use super::Group;
use super::member::{Member, Recorded};
use super::regex::Regex;
use crate::Record;
use crate::record::consumer::{Change, MemberState};

impl Group {
    pub(crate) fn replay(&mut self, offset: i64, change: Change<'_>) {
        self.end_offset = offset + 1;
        if !matches!(change, Change::Target(..) | Change::Current(..)) {
            self.unwritten = None;
        }
        match change {
            Change::Epoch(epoch) => self.epoch = epoch,
            Change::AssignmentEpoch(assigned) => self.assigned = assigned,
            Change::Member(id, profile) => self.change_member(id, |member| {
                (member.recorded.profile, member.profile) = (profile.is_some(), profile.unwrap_or_default());
            }),
            Change::Target(id, target) => self.change_member(id, |member| {
                (member.recorded.target, member.target) = (target.is_some(), target.unwrap_or_default());
            }),
            Change::Current(id, current) => self.change_member(id, |member| {
                (member.recorded.current, member.current) = (current.is_some(), current.unwrap_or_default());
                member.due = None;
            }),
            Change::Regex(expression, resolved) => {
                self.bytes -= self.regexes.remove(expression).map_or(0, |regex| regex.resolved.bytes(expression));
                if let Some(resolved) = resolved {
                    self.bytes += resolved.bytes(expression);
                    self.regexes.insert(expression.into(), Regex::new(resolved));
                }
            }
        }
    }

    fn change_member(&mut self, id: &str, change: impl FnOnce(&mut Member)) {
        let known = self.members.remove(id).inspect(|member| self.count(member, -1));
        let mut member = known.unwrap_or_else(|| Member::new(id));
        change(&mut member);
        if member.recorded == Recorded::default() {
            self.unsettled.remove(id);
        } else {
            self.count(&member, 1);
            self.unsettled.insert(member.id.clone());
            self.members.insert(member.id.clone(), member);
        }
    }

    /// Adds a member to the counts (`sign` is 1), or takes it out of them (-1).
    fn count(&mut self, member: &Member, sign: i8) {
        member.current.held().for_each(|place| tally(&mut self.holders, place, sign));
        if member.current.state == MemberState::Stable {
            tally(&mut self.stable_members, member.current.member_epoch, sign);
        }
        let add = |sum: usize, part: usize| if sign > 0 { sum + part } else { sum - part };
        self.classic_members = add(self.classic_members, member.is_classic().into());
        self.bytes = add(self.bytes, member.bytes());
    }

    /// The group's records, in an order in which Kafka could replay their tombstones.
    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        let members = || self.members.values();
        let currents = members().filter(|it| it.recorded.current);
        let targets = members().filter(|it| it.recorded.target);
        let profiles = members().filter(|it| it.recorded.profile);
        (currents.map(|it| Change::Current(&it.id, Some(it.current.clone()))))
            .chain(targets.map(|it| Change::Target(&it.id, Some(it.target.clone()))))
            .chain(self.assigned.map(|assigned| Change::AssignmentEpoch(Some(assigned))))
            .chain(profiles.map(|it| Change::Member(&it.id, Some(it.profile.clone()))))
            .chain(self.regexes.iter().map(|(expression, it)| Change::Regex(expression, Some(it.resolved.clone()))))
            .chain(self.epoch.map(|epoch| Change::Epoch(Some(epoch))))
            .map(|change| change.write(&self.id))
    }

    pub(crate) fn tombstones(&self) -> impl Iterator<Item = Record> {
        self.records().map(|record| Record { value: None, ..record })
    }
}

fn tally<K: Ord + Copy>(counts: &mut BTreeMap<K, u32>, key: K, sign: i8) {
    let count = counts.entry(key).or_default();
    *count = count.saturating_add_signed(sign.into());
    if *count == 0 {
        counts.remove(&key);
    }
}
