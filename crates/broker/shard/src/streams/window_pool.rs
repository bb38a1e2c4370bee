//! Divides a follower shard's memory for unflushed records among the windows of its streams. Pure.
//!
//! Half of the pool is spread over all streams, so that none waits for a grant before an ordinary burst. The rest goes to
//! the streams whose leaders report a need (`send_window`). If the needs exceed the pool, the largest get equal windows.
//! A window is lowered only when another stream needs the bytes.
//!
//! *Invariants*: the windows that the leaders may be using never add up to more than the pool. So bytes that are taken
//! from one stream go to another only after the first has obeyed.

use std::collections::BTreeMap;

use model::Monotonic;
use model::replication::WindowGrant;

pub(crate) struct WindowPool<Stream> {
    bytes: usize,
    shares: BTreeMap<Stream, Share>,
}

#[derive(Default)]
struct Share {
    granted_bytes: usize,
    last_grant_number: u32,
    /// The largest window that the leader may still be using.
    held_bytes: usize,
    /// What the leader has last reported, and when that expires.
    need: Option<(usize, Monotonic)>,
}

impl<Stream: Copy + Ord> WindowPool<Stream> {
    pub(crate) fn new(bytes: usize) -> WindowPool<Stream> {
        WindowPool { bytes, shares: BTreeMap::new() }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.shares.values().map(|share| share.held_bytes).sum()
    }

    pub(crate) fn add(&mut self, stream: Stream) {
        self.shares.insert(stream, Share::default());
    }

    pub(crate) fn remove(&mut self, stream: Stream) {
        self.shares.remove(&stream);
    }

    pub(crate) fn on_need(&mut self, stream: Stream, bytes: usize, now: Monotonic) {
        if let Some(share) = self.shares.get_mut(&stream) {
            share.need = Some((bytes, now.after(limits::REPLICA_NEED_LIFETIME)));
        }
    }

    pub(crate) fn on_obeyed(&mut self, stream: Stream, grant_number: u32) {
        if let Some(share) = self.shares.get_mut(&stream).filter(|share| share.last_grant_number == grant_number) {
            share.held_bytes = share.granted_bytes;
        }
    }

    /// The grants to send. Call this after every other change.
    pub(crate) fn take_grants(&mut self, now: Monotonic) -> Vec<(Stream, WindowGrant)> {
        let targets = self.targets(now);
        let without_lowering = targets.iter().map(|(stream, bytes)| self.shares[stream].granted_bytes.max(*bytes));
        let is_short = without_lowering.sum::<usize>() > self.bytes;
        let (mut free_bytes, mut grants) = (self.bytes - self.held_bytes(), Vec::new());
        for (stream, target_bytes) in targets {
            let share = self.shares.get_mut(&stream).expect("each target is that of a share");
            let bytes = target_bytes.min(share.held_bytes + free_bytes);
            if bytes > share.granted_bytes || bytes < share.granted_bytes && is_short {
                free_bytes -= bytes.saturating_sub(share.held_bytes);
                grants.push((stream, share.grant(bytes)));
            }
        }
        debug_assert!(self.held_bytes() <= self.bytes, "the windows exceed the pool");
        grants
    }

    /// The window that each stream should have, the smallest first.
    fn targets(&self, now: Monotonic) -> Vec<(Stream, usize)> {
        // A power of two, so that few new streams change the windows of all others.
        let base_bytes = self.bytes / 2 / self.shares.len().next_power_of_two();
        let wanted = |share: &Share| {
            let need_bytes = share.need.filter(|(_, expiry)| now < *expiry).map_or(0, |(bytes, _)| bytes);
            need_bytes.max(base_bytes).min(limits::REPLICA_WINDOW_BYTES_MAX)
        };
        let mut targets = Vec::from_iter(self.shares.iter().map(|(stream, share)| (*stream, wanted(share))));
        targets.sort_by_key(|(_, bytes)| *bytes);
        let mut left_bytes = self.bytes;
        for (left_streams, (_, bytes)) in (1..=self.shares.len()).rev().zip(&mut targets) {
            *bytes = (*bytes).min(left_bytes / left_streams);
            left_bytes -= *bytes;
        }
        targets
    }
}

impl Share {
    fn grant(&mut self, bytes: usize) -> WindowGrant {
        self.granted_bytes = bytes;
        self.held_bytes = self.held_bytes.max(bytes);
        self.last_grant_number = self.last_grant_number.wrapping_add(1);
        WindowGrant { number: self.last_grant_number, bytes: u32::try_from(bytes).expect("a window has some MiB") }
    }
}

#[cfg(test)]
mod tests;
