//! Counts active tasks, so that shutdown can wait for them.

use std::cell::Cell;
use std::rc::Rc;

use crate::local::Notify;

/// Counts the passes that tasks hold.
#[derive(Clone, Debug, Default)]
pub struct Gate(Rc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    inside: Cell<usize>,
    empty: Notify,
}

/// A task holds this while it does work that shutdown must wait for.
#[derive(Debug)]
pub struct Pass(Rc<Inner>);

impl Gate {
    /// Counts the caller as active until the pass is dropped.
    pub fn enter(&self) -> Pass {
        self.0.inside.set(self.0.inside.get() + 1);
        Pass(self.0.clone())
    }

    pub(crate) fn inside(&self) -> usize {
        self.0.inside.get()
    }

    /// Waits until no pass is held. Only one task may wait.
    pub async fn emptied(&self) {
        while self.inside() > 0 {
            self.0.empty.notified().await;
        }
    }
}

impl Drop for Pass {
    #[inline]
    fn drop(&mut self) {
        self.0.inside.set(self.0.inside.get() - 1);
        if self.0.inside.get() == 0 {
            self.0.empty.notify();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn the_gate_is_emptied_when_the_last_pass_is_dropped() {
        let gate = Gate::default();
        block_on(gate.emptied());
        let (first, second) = (gate.enter(), gate.enter());
        let mut emptied = Box::pin(gate.emptied());
        assert!(block_on(poll_once(&mut emptied)).is_none());
        drop(first);
        assert!(block_on(poll_once(&mut emptied)).is_none());
        drop(second);
        block_on(emptied);
        assert_eq!(gate.inside(), 0);
    }
}
