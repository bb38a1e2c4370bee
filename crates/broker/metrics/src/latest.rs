//! A slot for the latest value: one thread puts values, another takes them, and neither waits for the other.
//!
//! *Which core*: a shard or the metadata core puts, the admin thread takes. *Invariants*: a value has one owner at a
//! time: the slot or one of the threads.
//! *Why not a lock*: the admin thread is not pinned. The kernel could suspend it while it holds the lock, and the shard
//! would wait.

use std::sync::Arc;

use arc_swap::ArcSwapOption;

/// A slot for the latest value; see the module.
pub struct Latest<T>(ArcSwapOption<T>);

impl<T> Default for Latest<T> {
    fn default() -> Self {
        Latest(ArcSwapOption::empty())
    }
}

impl<T: Clone> Latest<T> {
    /// Stores a value, dropping the previous value if it was not taken.
    pub fn put(&self, value: T) {
        self.0.store(Some(Arc::new(value)));
    }

    /// Takes the value, if one was put since the last call.
    pub fn take(&self) -> Option<T> {
        self.0.swap(None).map(Arc::unwrap_or_clone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_is_taken_once() {
        let latest = Latest::default();
        assert_eq!(latest.take(), None);
        latest.put(String::from("a"));
        latest.put(String::from("b"));
        assert_eq!(latest.take().as_deref(), Some("b"));
        assert_eq!(latest.take(), None);
    }

    #[test]
    fn values_that_are_never_taken_are_dropped() {
        let value = Arc::new(());
        let latest = Latest::default();
        latest.put(value.clone());
        latest.put(value.clone());
        assert_eq!(Arc::strong_count(&value), 2);
        drop(latest);
        assert_eq!(Arc::strong_count(&value), 1);
    }

    #[test]
    fn a_reader_sees_values_in_order() {
        let latest: Arc<Latest<u64>> = Arc::default();
        let writer = latest.clone();
        let thread = std::thread::spawn(move || (1..=10_000).for_each(|value| writer.put(value)));
        let mut last = 0;
        while last < 10_000 {
            if let Some(value) = latest.take() {
                assert!(value > last);
                last = value;
            }
            std::thread::yield_now();
        }
        thread.join().expect("the writer does not panic");
    }
}
