//! Decides whether a partition's copy may be promoted, and so take its source's place.
//!
//! *Invariants*: what is unknown blocks. A lag of 0 is never assumed.

/// The offsets of a partition, as its leader lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offsets {
    pub start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
    /// Records above the high watermark may have been acknowledged to producers with acks=1.
    pub log_end: i64,
}

/// A broker, and where its flushed records end.
pub type Replica = (i32, Option<i64>);

#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub source: Option<Offsets>,
    pub copy: Option<Offsets>,
    pub asynchronous: Vec<Replica>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    #[error("Kafka does not tell its offsets")]
    SourceUnknown,
    #[error("the copy is missing or has no leader")]
    CopyUnknown,
    #[error("the copy ends at offset {copy}, and Kafka at {source_end}")]
    Behind { copy: i64, source_end: i64 },
    #[error("Kafka ends at offset {source_end}, before the copy's {copy}: Kafka has lost records")]
    Ahead { copy: i64, source_end: i64 },
    #[error("Kafka's leader has records from offset {0} on that its replicas lack")]
    Unreplicated(i64),
    #[error("a transaction is open in Kafka from offset {0} on")]
    OpenInSource(i64),
    #[error("a transaction that has ended in Kafka is open in the copy, from offset {0} on")]
    OpenInCopy(i64),
    #[error("the copy still has records before offset {0} that Kafka has deleted")]
    Untrimmed(i64),
    /// An asynchronous replica lacks records. A failover to it could keep the promotion, and lose those records.
    #[error("the asynchronous replica on broker {0} lacks records")]
    Asynchronous(i32),
    #[error("Kafka still gets records: stop its producers")]
    Growing,
}

impl Facts {
    /// How many offsets the copy lacks.
    pub fn lag(&self) -> Option<i64> {
        let (source, copy) = self.source.zip(self.copy)?;
        Some((source.high_watermark - copy.high_watermark.max(source.start)).max(0))
    }

    /// The first reason against a promotion. The caller adds [`Blocker::Growing`], which takes two looks.
    pub fn blocker(&self) -> Option<Blocker> {
        let Some(source) = self.source else { return Some(Blocker::SourceUnknown) };
        let Some(copy) = self.copy else { return Some(Blocker::CopyUnknown) };
        let end = source.high_watermark;
        let mut behind = self.asynchronous.iter().filter(|(_, flushed)| flushed.unwrap_or(0) < end);
        [
            (copy.high_watermark < end, Blocker::Behind { copy: copy.high_watermark, source_end: end }),
            (copy.high_watermark > source.log_end, Blocker::Ahead { copy: copy.high_watermark, source_end: end }),
            (source.log_end > end, Blocker::Unreplicated(end)),
            (source.last_stable < end, Blocker::OpenInSource(source.last_stable)),
            (copy.last_stable < end, Blocker::OpenInCopy(copy.last_stable)),
            (copy.start < source.start, Blocker::Untrimmed(source.start)),
        ]
        .into_iter()
        .find_map(|(applies, blocker)| applies.then_some(blocker))
        .or_else(|| behind.next().map(|(broker, _)| Blocker::Asynchronous(*broker)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: Offsets = Offsets { start: 5, last_stable: 10, high_watermark: 10, log_end: 10 };

    fn blocker(source: Offsets, copy: Offsets) -> Option<Blocker> {
        Facts { source: Some(source), copy: Some(copy), asynchronous: vec![(4, Some(10))] }.blocker()
    }

    #[test]
    fn only_a_whole_copy_of_a_finished_source_may_be_promoted() {
        let at = |end| Offsets { last_stable: end, high_watermark: end, log_end: end, ..WHOLE };
        assert_eq!(blocker(WHOLE, WHOLE), None);
        assert_eq!(blocker(WHOLE, Offsets { log_end: 10, ..at(9) }), Some(Blocker::Behind { copy: 9, source_end: 10 }));
        assert_eq!(blocker(WHOLE, at(11)), Some(Blocker::Ahead { copy: 11, source_end: 10 }));
        assert_eq!(blocker(Offsets { log_end: 11, ..WHOLE }, WHOLE), Some(Blocker::Unreplicated(10)));
        assert_eq!(blocker(Offsets { last_stable: 7, ..WHOLE }, WHOLE), Some(Blocker::OpenInSource(7)));
        assert_eq!(blocker(WHOLE, Offsets { last_stable: 7, ..WHOLE }), Some(Blocker::OpenInCopy(7)));
        assert_eq!(blocker(WHOLE, Offsets { start: 4, ..WHOLE }), Some(Blocker::Untrimmed(5)));
        assert_eq!(blocker(at(11), at(11)), Some(Blocker::Asynchronous(4)));
    }

    #[test]
    fn an_unknown_end_is_no_lag_of_zero() {
        let facts = Facts { copy: Some(WHOLE), ..Facts::default() };
        assert_eq!((facts.lag(), facts.blocker()), (None, Some(Blocker::SourceUnknown)));
        let facts = Facts { source: Some(WHOLE), asynchronous: vec![(4, None)], ..facts };
        assert_eq!((facts.lag(), facts.blocker()), (Some(0), Some(Blocker::Asynchronous(4))));
    }
}
