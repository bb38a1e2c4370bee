//! A store in memory, with faults. All simulated brokers share it, and it outlives them.
//!
//! *Invariants*: time and randomness come only from the caller's [`Rt`]. A change that was sent belongs to the store, and
//! takes effect even if its sender has died. The store has no task: each request first applies the changes that are due.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use model::Monotonic;
use runtime::Rt;

use crate::{Change, Page, Part, Store, StoreError};

/// After this time, a request to a frozen store fails.
pub const TIME_LIMIT: Duration = Duration::from_secs(5);
/// A healthy store's longest delay in each direction.
const DELAY_MAX: Duration = Duration::from_millis(2);
/// As in S3.
const PAGE_NAMES_MAX: usize = 1000;

/// The default is a healthy store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Each request takes up to this much longer.
    pub slow_by: Duration,
    /// Requests fail without effect.
    pub is_down: bool,
    /// Requests fail without effect, after [`TIME_LIMIT`].
    pub is_frozen: bool,
    /// Requests that fail. A failed deletion of a folder may still remove a part of it.
    pub failed_percent: u64,
    /// Puts and deletes that take effect, and then fail.
    pub lost_answer_percent: u64,
    /// Puts and deletes that fail, and take effect up to `late_by` later.
    pub late_percent: u64,
    pub late_by: Duration,
    /// Puts of keys with this ending fail without effect.
    pub refused_suffix: Option<&'static str>,
    /// Reads of keys that contain this text fail.
    pub unreadable: Option<&'static str>,
    /// Reads that return one wrong bit. The object stays intact.
    pub damaged_read_percent: u64,
    /// Puts of a first part that succeed, but whose object is then missing or damaged for good.
    pub spoilt_percent: u64,
}

/// How long an object is missing or damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spoilt {
    ForGood,
    /// Until [`SimStore::put_back`].
    ForNow,
    NoLonger,
}

#[derive(Clone, Default)]
pub struct SimStore(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Bytes>,
    /// Keys and their new contents, by the time at which they take effect. `None` deletes the object.
    in_flight: BTreeMap<Monotonic, Vec<(String, Option<Bytes>)>>,
    /// With the content that was written.
    spoilt: BTreeMap<String, (Spoilt, Bytes)>,
    changes: BTreeMap<String, u32>,
    faults: Faults,
    requests: u64,
}

impl SimStore {
    pub fn attach(&self, rt: &Rt) -> Store {
        Store::Sim(Attached { store: self.clone(), rt: rt.clone() })
    }

    pub fn faults(&self) -> Faults {
        self.0.borrow().faults
    }

    /// Affects the requests that begin from now on.
    pub fn set_faults(&self, faults: Faults) {
        self.0.borrow_mut().faults = faults;
    }

    /// Number of requests so far, including those that failed.
    pub fn requests(&self) -> u64 {
        self.0.borrow().requests
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0.borrow().objects.clone()
    }

    pub fn object(&self, key: &str) -> Option<Bytes> {
        self.0.borrow().objects.get(key).cloned()
    }

    /// Replaces an object, or with `None` removes it. Returns what it held.
    pub fn set_object(&self, key: &str, content: Option<Bytes>) -> Option<Bytes> {
        let objects = &mut self.0.borrow_mut().objects;
        match content {
            Some(content) => objects.insert(key.to_owned(), content),
            None => objects.remove(key),
        }
    }

    /// Flips the bit of an object that `random` selects. Returns what the object held.
    pub fn damage(&self, key: &str, random: u64) -> Option<Bytes> {
        self.set_object(key, Some(flipped(&self.object(key)?, random)))
    }

    /// Removes an object, flips one of its bits, or cuts its end off.
    pub fn spoil(&self, key: &str, time: Spoilt, random: u64) {
        let Some(bytes) = self.object(key).filter(|_| self.spoilt(key).is_none()) else { return };
        let left = [None, Some(flipped(&bytes, random)), Some(bytes.slice(..bytes.len() / 3))];
        self.set_object(key, left[(random % 3) as usize].clone());
        self.0.borrow_mut().spoilt.insert(key.to_owned(), (time, bytes));
    }

    pub fn spoilt(&self, key: &str) -> Option<(Spoilt, Bytes)> {
        self.0.borrow().spoilt.get(key).cloned()
    }

    /// How often a key was written or deleted.
    pub fn changes(&self, key: &str) -> u32 {
        self.0.borrow().changes.get(key).copied().unwrap_or(0)
    }

    pub fn put_back(&self) {
        let State { spoilt, objects, .. } = &mut *self.0.borrow_mut();
        for (key, (time, bytes)) in spoilt.iter_mut().filter(|(_, (time, _))| *time == Spoilt::ForNow) {
            objects.insert(key.clone(), bytes.clone());
            *time = Spoilt::NoLonger;
        }
    }

    fn apply_due(&self, now: Monotonic) {
        let due = Vec::from_iter(self.0.borrow_mut().in_flight.extract_if(..=now, |_, _| true));
        for (key, content) in due.into_iter().flat_map(|(_, changes)| changes) {
            self.0.borrow_mut().spoilt.remove(&key);
            *self.0.borrow_mut().changes.entry(key.clone()).or_default() += 1;
            self.set_object(&key, content);
        }
    }

    /// Lists in S3's order, in which a folder's name ends with its slash. So does `folder`, unless it is the root.
    fn page(&self, folder: &str, prefix: &str, after: Option<String>) -> Page {
        let (state, first) = (self.0.borrow(), format!("{folder}{prefix}"));
        let next = |after: Option<&String>| {
            let start = match after {
                Some(name) if name.ends_with('/') => Bound::Excluded(format!("{folder}{name}{}", char::MAX)),
                Some(name) => Bound::Excluded(format!("{folder}{name}")),
                None => Bound::Included(first.clone()),
            };
            let (key, _) = state.objects.range((start, Bound::Unbounded)).next()?;
            let below = key.strip_prefix(folder).filter(|below| below.starts_with(prefix))?;
            below.split_inclusive('/').next().map(str::to_owned)
        };
        let names = std::iter::successors(next(after.as_ref()), |name| next(Some(name)));
        let mut page = Page::of_sorted(names.take(PAGE_NAMES_MAX).collect(), PAGE_NAMES_MAX);
        page.names.iter_mut().for_each(|name| name.retain(|letter| letter != '/'));
        page
    }

    fn keys_with(&self, prefix: &str) -> Vec<String> {
        let state = self.0.borrow();
        let keys = state.objects.range(prefix.to_owned()..).map(|(key, _)| key);
        keys.take_while(|key| key.starts_with(prefix)).cloned().collect()
    }
}

/// A [`SimStore`] as one executor uses it.
#[derive(Clone)]
pub struct Attached {
    store: SimStore,
    rt: Rt,
}

impl Attached {
    pub(crate) async fn read(&self, key: &str, part: Part) -> Result<Vec<Bytes>, StoreError> {
        let (object, faults) = self.find(key).await?;
        let read_piece = |pair: &[u64]| {
            let piece = object.slice(pair[0] as usize..pair[1] as usize);
            if self.happens(faults.damaged_read_percent) { flipped(&piece, self.rt.random_u64()) } else { piece }
        };
        Ok(part.within(key, object.len() as u64)?.windows(2).map(read_piece).collect())
    }

    async fn find(&self, key: &str) -> Result<(Bytes, Faults), StoreError> {
        let faults = self.send().await?;
        let (object, is_unreadable) = (self.store.object(key), faults.unreadable.is_some_and(|it| key.contains(it)));
        self.travel(&faults, is_unreadable || self.happens(faults.failed_percent)).await?;
        Ok((object.ok_or_else(|| StoreError::NotFound(key.to_owned()))?, faults))
    }

    pub(crate) async fn list(&self, folder: &str, prefix: &str, after: Option<String>) -> Result<Page, StoreError> {
        let faults = self.send().await?;
        let folder = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let page = self.store.page(&folder, prefix, after);
        self.travel(&faults, self.happens(faults.failed_percent)).await?;
        Ok(page)
    }

    pub(crate) async fn change(&self, key: &str, change: Change) -> Result<(), StoreError> {
        let faults = self.send().await?;
        let mut changes = match change {
            Change::Put(_) if faults.refused_suffix.is_some_and(|suffix| key.ends_with(suffix)) => {
                return self.travel(&faults, true).await;
            }
            Change::Put(pieces) => vec![(key.to_owned(), Some(pieces.concat().into()))],
            Change::Delete => vec![(key.to_owned(), None)],
            Change::DeleteFolder => {
                self.store.keys_with(&format!("{key}/")).into_iter().map(|key| (key, None)).collect()
            }
        };
        let (fails, is_late) = (self.happens(faults.failed_percent), self.happens(faults.late_percent));
        if fails {
            changes.truncate(self.rt.random_u64() as usize % changes.len().max(1));
        }
        let due = self.rt.now().after(self.up_to(if is_late { faults.late_by } else { DELAY_MAX }));
        self.store.0.borrow_mut().in_flight.entry(due).or_default().extend(changes);
        if !is_late {
            self.rt.sleep_until(due).await;
            self.store.apply_due(due);
            if key.ends_with(".upload/0") && self.happens(faults.spoilt_percent) {
                self.store.spoil(key, Spoilt::ForGood, self.rt.random_u64());
            }
        }
        self.travel(&faults, fails || is_late || self.happens(faults.lost_answer_percent)).await
    }

    /// Takes a request to the store, and returns the faults that apply to it.
    async fn send(&self) -> Result<Faults, StoreError> {
        self.store.0.borrow_mut().requests += 1;
        let faults = self.store.faults();
        if faults.is_frozen {
            self.rt.sleep(TIME_LIMIT).await;
            return Err(StoreError::Late(TIME_LIMIT));
        }
        self.travel(&faults, faults.is_down).await?;
        self.store.apply_due(self.rt.now());
        Ok(faults)
    }

    /// Simulates the trip to the store, or back.
    async fn travel(&self, faults: &Faults, fails: bool) -> Result<(), StoreError> {
        self.rt.sleep(self.up_to(DELAY_MAX + faults.slow_by / 2)).await;
        if fails { Err(StoreError::failed("the simulated store failed", "try again")) } else { Ok(()) }
    }

    fn happens(&self, percent: u64) -> bool {
        self.rt.random_u64() % 100 < percent
    }

    fn up_to(&self, most: Duration) -> Duration {
        Duration::from_micros(1 + self.rt.random_u64() % (most.as_micros() as u64).max(1))
    }
}

fn flipped(bytes: &[u8], random: u64) -> Bytes {
    let mut copy = bytes.to_vec();
    if let Some(position) = (random as usize / 8).checked_rem(copy.len()) {
        copy[position] ^= 1 << (random % 8);
    }
    copy.into()
}
