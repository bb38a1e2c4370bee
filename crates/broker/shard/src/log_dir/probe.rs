//! Reports a flood's writes to the drive's scheduler, and probes the drive when the scheduler asks for that.
//!
//! *Invariants*: the probe's file loses its name before it gets any bytes.
//! *Not here*: what a probe is for (`storage::drive`).

use std::ops::Range;
use std::rc::Rc;

use model::Monotonic;
use storage::disk::{DiskError, IoBuffer};

use super::LogDir;

impl LogDir {
    pub(crate) fn on_flood_written(self: &Rc<Self>, begun: Monotonic, bytes: usize) {
        let now = self.cx.rt.now();
        self.drive.on_durable(now, now.since(begun), bytes);
        self.cycles.on_flood_written(now);
        let Some(bytes) = self.drive.take_due_probe_bytes().filter(|_| !self.cx.is_stopping()) else { return };
        let dir = self.clone();
        self.cx.rt.spawn(async move {
            if let Err(error) = dir.probe(bytes).await {
                tracing::debug!("cannot probe the drive: {error}");
            }
        });
    }

    async fn probe(&self, bytes: usize) -> Result<(), DiskError> {
        let file = self.disk.create_nameless(&self.path().join("probe")).await?;
        file.allocate(0..2 * bytes as u64).await?;
        let write = async |range: Range<usize>| {
            file.write_at(IoBuffer::zeroed(range.len()).into(), range.start as u64).await?;
            file.flush().await.inspect_err(|error| self.on_flush_failed(error))
        };
        self.drive.probe(bytes, write).await
    }
}
