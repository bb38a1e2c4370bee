//! The names of a partition's objects in the store. A name alone tells which cluster may remove its object, and when.
//!
//! ```text
//! END_OFFSET-NUMBER-OWNER-TERM-INDEX-RANDOM.KIND      the first two are decimal, the next four hexadecimal
//! ```

use std::fmt;

use metadata::image::{Image, Tier};
use model::TopicId;
use ring::digest;

/// The kinds of objects, in the order in which they are removed, so that no list outlives what it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Manifest,
    Volume,
    Page,
    Upload,
}

impl Kind {
    pub(crate) fn of(extension: &str) -> Option<Kind> {
        [Kind::Manifest, Kind::Volume, Kind::Page, Kind::Upload].into_iter().find(|it| it.extension() == extension)
    }

    fn extension(self) -> &'static str {
        match self {
            Kind::Manifest => "manifest",
            Kind::Volume => "volume",
            Kind::Page => "page",
            Kind::Upload => "upload",
        }
    }
}

/// Identifies one attempt to change a tier. It is part of the name of each object that the attempt writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Attempt {
    /// Higher than the number of the tier with which the attempt began.
    pub number: u64,
    pub owner: u64,
    /// See [`metadata::image::History::last_change_id`].
    pub(crate) change_id: (u32, u64),
    pub(crate) random: u32,
}

impl Attempt {
    pub fn new(image: &Image, topic: TopicId, number: u64, random: u64) -> Attempt {
        Attempt {
            number,
            owner: owner(image, topic),
            change_id: image.history().last_change_id(),
            random: random as u32,
        }
    }

    pub fn name(self, kind: Kind, end_offset: i64) -> Name {
        Name { kind, attempt: self, end_offset }
    }
}

/// Tells the clusters apart that write to one topic's folder. A copy of a cluster is another owner.
pub fn owner(image: &Image, topic: TopicId) -> u64 {
    owner_of(image.cluster_id(), image.history().lineage(), topic)
}

pub(crate) fn owner_of(cluster_id: &str, lineage: u64, topic: TopicId) -> u64 {
    let identity = format!("{cluster_id} {lineage} {}", topic.0);
    let hash = digest::digest(&digest::SHA256, identity.as_bytes());
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("a digest has 32 bytes"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub kind: Kind,
    pub attempt: Attempt,
    pub end_offset: i64,
}

impl Name {
    /// The name of a tier's manifest.
    pub fn of(tier: &Tier) -> Option<Name> {
        Name::parse(&tier.stored.as_ref()?.manifest)
    }

    /// Returns `None` for any text that a broker would not have written.
    pub fn parse(text: &str) -> Option<Name> {
        let (stem, extension) = text.split_once('.')?;
        let kind = Kind::of(extension)?;
        let mut fields = stem.split('-');
        let (end_offset, number) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let mut hex = || u64::from_str_radix(fields.next()?, 16).ok();
        let attempt = Attempt { number, owner: hex()?, change_id: (hex()? as u32, hex()?), random: hex()? as u32 };
        Some(attempt.name(kind, end_offset)).filter(|name| name.to_string() == text)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Attempt { number, owner, change_id: (term, index), random } = self.attempt;
        write!(f, "{}-{number}-{owner:x}-{term:x}-{index:x}-{random:x}.{}", self.end_offset, self.kind.extension())
    }
}
