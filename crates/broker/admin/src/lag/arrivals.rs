//! Dates the records of a partition without reading them, by when its end has moved. Pure.

use extensions::lag::Arrival;

const STEPS_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Arrivals {
    /// Each end offset, and the arrival of the records since the previous one. Both rise.
    steps: Vec<(i64, Arrival)>,
    seen_ms: i64,
}

impl Arrivals {
    pub(super) fn note(&mut self, end_offset: i64, now_ms: i64) {
        // An unclean election has taken records back, or the clock was set back.
        if self.steps.last().is_some_and(|(known, _)| *known > end_offset) || now_ms < self.seen_ms {
            *self = Arrivals::default();
        }
        if self.steps.last().is_none_or(|(known, _)| *known < end_offset) {
            if self.steps.len() == STEPS_MAX {
                self.merge_two(now_ms);
            }
            self.steps.push((end_offset, Arrival { after_ms: self.seen_ms, by_ms: now_ms }));
        }
        self.seen_ms = now_ms;
    }

    /// Chooses the neighbours that span the least time for their age, so that recent steps stay precise.
    fn merge_two(&mut self, now_ms: i64) {
        let merged = |index: usize| Arrival { after_ms: self.steps[index - 1].1.after_ms, ..self.steps[index].1 };
        let vagueness = |it: Arrival| (it.by_ms - it.after_ms) * 1000 / (now_ms - it.by_ms + 1);
        if let Some(index) = (1..self.steps.len()).min_by_key(|index| vagueness(merged(*index))) {
            self.steps[index].1 = merged(index);
            self.steps.remove(index - 1);
        }
    }

    pub(super) fn of(&self, offset: i64) -> Option<Arrival> {
        self.steps.iter().find(|(end_offset, _)| offset < *end_offset).map(|(_, arrival)| *arrival)
    }
}
