//! A set of offsets, kept as ranges.

use std::ops::Range;

/// The ranges rise, and neither touch each other nor are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offsets(Vec<Range<i64>>);

impl Offsets {
    /// Reads starts and ends in turns.
    pub fn from_bounds(bounds: &[i64]) -> Offsets {
        bounds.as_chunks().0.iter().map(|&[start, end]| start..end).collect()
    }

    pub fn to_bounds(&self) -> Vec<i64> {
        self.iter().flat_map(|range| [range.start, range.end]).collect()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<i64>> {
        self.0.iter().cloned()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, offset: i64) -> bool {
        self.range_at(offset).is_some()
    }

    pub fn range_at(&self, offset: i64) -> Option<Range<i64>> {
        self.0.get(self.0.partition_point(|range| range.end <= offset)).filter(|range| range.start <= offset).cloned()
    }

    pub fn insert(&mut self, new: Range<i64>) {
        if !new.is_empty() {
            let touched = self.touched(&new);
            let joined =
                self.0[touched.clone()].iter().fold(new, |all, it| all.start.min(it.start)..all.end.max(it.end));
            self.0.splice(touched, [joined]);
        }
    }

    pub fn remove(&mut self, gone: Range<i64>) {
        if !gone.is_empty() {
            let touched = self.touched(&gone);
            let rests = self.0[touched.clone()].iter().flat_map(|it| [it.start..gone.start, gone.end..it.end]);
            let rests = Vec::from_iter(rests.filter(|rest| !rest.is_empty()));
            self.0.splice(touched, rests);
        }
    }

    pub fn keep_within(&mut self, bounds: Range<i64>) {
        self.remove(i64::MIN..bounds.start);
        self.remove(bounds.end..i64::MAX);
    }

    /// Fills the narrowest gaps, until at most `count` ranges are left.
    pub fn widen_to(&mut self, count: usize) {
        let mut gaps = Vec::from_iter(self.0.windows(2).map(|pair| pair[0].end..pair[1].start));
        gaps.sort_by_key(|gap| gap.end.abs_diff(gap.start));
        gaps.truncate(self.0.len().saturating_sub(count));
        self.extend(gaps);
    }

    fn touched(&self, by: &Range<i64>) -> Range<usize> {
        self.0.partition_point(|it| it.end < by.start)..self.0.partition_point(|it| it.start <= by.end)
    }
}

impl Extend<Range<i64>> for Offsets {
    fn extend<I: IntoIterator<Item = Range<i64>>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|range| self.insert(range));
    }
}

impl FromIterator<Range<i64>> for Offsets {
    fn from_iter<I: IntoIterator<Item = Range<i64>>>(ranges: I) -> Offsets {
        let mut offsets = Offsets::default();
        offsets.extend(ranges);
        offsets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_change_gives_what_it_gives_for_single_offsets() {
        let of = |has: &dyn Fn(i64) -> bool| Offsets::from_iter((0..6).filter(|it| has(*it)).map(|it| it..it + 1));
        for (bits, range) in (0..64).flat_map(|bits| (0..49).map(move |it| (bits, it / 7..it % 7))) {
            let has = |offset: i64| bits >> offset & 1 == 1;
            let (mut more, mut less) = (of(&has), of(&has));
            assert!((0..6).all(|offset| more.contains(offset) == has(offset)));
            more.insert(range.clone());
            less.remove(range.clone());
            assert_eq!(more, of(&|it| has(it) || range.contains(&it)));
            assert_eq!(less, of(&|it| has(it) && !range.contains(&it)));
        }
    }

    #[test]
    fn widening_adds_as_few_offsets_as_it_can() {
        let mut offsets = Offsets::from_bounds(&[0, 1, 9, 10, 11, 12, 15, 16]);
        offsets.widen_to(2);
        assert_eq!(offsets.to_bounds(), [0, 1, 9, 16]);
    }
}
