//! Brings a directory that is set aside back, as the only partition of a new topic.
//!
//! *Invariants*: the files are in place before the topic exists, so its replica never opens empty. If the broker ends in
//! between, the next start finds a directory of an unknown topic, and sets it aside again.

use cluster::quorum::Control;
use metadata::controller::{AdoptedLog, topic_name_fault};
use metadata::request::{AdoptLog, SubmitError};
use model::{PartitionId, TopicId};
use uuid::Uuid;

use super::{Directories, Kept};

enum NotCreated {
    Refused(String),
    /// The outcome is unknown: the topic may still be created.
    Unknown,
}

impl Directories {
    pub(super) async fn restore(&self, control: &Control, kept: &Kept, name: String) -> Result<(), String> {
        let Kept { data_dir, aside, extent, .. } = kept;
        let last_epoch = extent.as_ref().ok_or("the directory has no intact batch, or cannot be read")?.last_epoch;
        topic_name_fault(&name).map_or(Ok(()), Err)?;
        let topic_id = TopicId(Uuid::from_u64_pair(self.world.rt.random_u64(), self.world.rt.random_u64()));
        let log = AdoptedLog { broker: self.setup.config.process.node_id, topic_id, name, last_epoch };
        let (id, directory) = (PartitionId { topic_id, partition: 0 }, log.directory());
        self.asides.restored.set(Some((id, data_dir.identity().directory_id)));
        let outcome = match data_dir.bring_back(aside, &directory, id).await {
            Ok(()) => self.create(control, &log).await,
            Err(error) => Err(NotCreated::Refused(error.to_string())),
        };
        match outcome {
            Ok(()) => {
                tracing::info!("{}, which was set aside, is now {}-0", aside.path.display(), log.name);
                Ok(())
            }
            Err(NotCreated::Refused(why)) => {
                data_dir.put_back(aside, &directory, id).await.map_err(|error| format!("{why}; then: {error}"))?;
                Err(why)
            }
            Err(NotCreated::Unknown) => Err(format!(
                "the controller has not answered. If the topic does not appear, the broker's next start sets {} aside \
                 again",
                data_dir.partition_path(&directory, 0).display()
            )),
        }
    }

    async fn create(&self, control: &Control, log: &AdoptedLog) -> Result<(), NotCreated> {
        let (rt, mut may_be_created) = (&self.world.rt, false);
        let until = rt.now().after(limits::METADATA_WAIT);
        loop {
            let error = match control.ask(AdoptLog { log: log.clone() }).await {
                Ok(outcome) => return outcome.map_err(|error| NotCreated::Refused(error.to_string())),
                Err(error) => error,
            };
            may_be_created |= matches!(error, SubmitError::Unknown | SubmitError::Stopping);
            if rt.now() >= until {
                let refusal = format!("there is no controller of this build that takes the request: {error}");
                return Err(if may_be_created { NotCreated::Unknown } else { NotCreated::Refused(refusal) });
            }
            rt.sleep(limits::METADATA_RETRY).await;
        }
    }
}
