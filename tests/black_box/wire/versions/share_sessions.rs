//! ShareFetch and ShareAcknowledge, in every version.

use harness::requests;
use kafka_protocol::ResponseError::{InvalidRecordState, InvalidShareSessionEpoch, ShareSessionNotFound};

use super::{Client, INVALID_REQUEST, NO_ID, NO_PARTITION, UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION};
use crate::support::fresh_name;
use crate::support::share_sessions::{ACCEPT, RELEASE, RENEW, ShareSession, delivered};
use crate::support::wire::Wire;

impl Client {
    /// Opens a session of a new group, which holds the first record.
    fn share_session(&mut self) -> ShareSession {
        let group = fresh_name("share-session");
        let mut coordinator = Wire::to_coordinator(&self.bootstrap, &group);
        assert_eq!(coordinator.ask(&requests::alter_share_offsets(&group, &self.name, [(0, 0)]), 0).error_code, 0);
        let mut session = ShareSession::new(&group, self.id);
        let response = self.ask(&session.fetch(0..1, 1));
        assert_eq!((delivered(&response), response.acquisition_lock_timeout_ms), (vec![(0, 0, 1)], 30_000));
        session
    }

    pub(super) fn share_fetch(&mut self) {
        let skipping = self.share_session().fetch(0..0, 1).with_share_session_epoch(2);
        assert_eq!(self.ask(&skipping).error_code, InvalidShareSessionEpoch.code());
        for (topic, error) in [(self.id, UNKNOWN_TOPIC_OR_PARTITION), (NO_ID, UNKNOWN_TOPIC_ID)] {
            let response = self.ask(&ShareSession::new("g", topic).fetch(NO_PARTITION..NO_PARTITION + 1, 1));
            let partition = &response.responses[0].partitions[0];
            assert_eq!((partition.error_code, partition.records.as_deref()), (error, Some(&[][..])));
        }
    }

    pub(super) fn share_acknowledge(&mut self) {
        let (mut session, has_renewals) = (self.share_session(), self.version >= 2);
        for (partition, verdict, error) in [
            (NO_PARTITION, ACCEPT, UNKNOWN_TOPIC_OR_PARTITION),
            (0, RENEW, if has_renewals { 0 } else { INVALID_REQUEST }),
            (0, RELEASE, 0),
            (0, ACCEPT, InvalidRecordState.code()),
        ] {
            let request = session.acknowledge(partition, &[(0, verdict)]);
            let response = self.ask(&request.with_is_renew_ack(has_renewals && verdict == RENEW));
            assert_eq!(response.responses[0].partitions[0].error_code, error, "{verdict}");
        }
        for (epoch, error) in [(0, InvalidShareSessionEpoch.code()), (-1, 0), (-1, ShareSessionNotFound.code())] {
            assert_eq!(self.ask(&session.acknowledge(0, &[]).with_share_session_epoch(epoch)).error_code, error);
        }
    }
}
