//! Runs many independent jobs on all processors; each simulated world stays on one thread.

use std::sync::Mutex;

/// Calls `job` for every item, in about their order, and returns the results in exactly that order.
pub(crate) fn in_parallel<T, R: Send>(items: impl Iterator<Item = T> + Send, job: impl Fn(T) -> R + Sync) -> Vec<R> {
    let (items, results) = (Mutex::new(items.enumerate()), Mutex::new(Vec::new()));
    let next = || items.lock().expect("nobody panics with it").next();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, std::num::NonZero::get) {
            scope.spawn(|| {
                while let Some((index, item)) = next() {
                    let result = job(item);
                    results.lock().expect("nobody panics with it").push((index, result));
                }
            });
        }
    });
    let mut results = results.into_inner().expect("nobody panics with it");
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_item_runs_once_and_results_come_in_order() {
        assert_eq!(in_parallel(3..400, |seed| 2 * seed), (3..400).map(|seed| 2 * seed).collect::<Vec<_>>());
    }
}
