//! The checker `no-fatal-error`: a producer that follows the protocol never gets an error that ends a real client.

use anyhow::{Result, bail};
use kafka_protocol::ResponseError;

/// Checks the answer to a producer's oldest request in flight. All its earlier batches are acknowledged, so its sequence
/// number is right. `may_be_fenced`: it is transactional, so a rival or a timeout may have ended its epoch.
pub(crate) fn check(error_code: i16, may_be_fenced: bool) -> Result<()> {
    use ResponseError::*;
    let Some(error) = ResponseError::try_from_code(error_code) else { return Ok(()) };
    let is_fatal = match error {
        OutOfOrderSequenceNumber
        | UnknownProducerId
        | TransactionCoordinatorFenced
        | InvalidRequest
        | UnknownServerError => true,
        InvalidProducerEpoch | ProducerFenced | InvalidProducerIdMapping | InvalidTxnState => !may_be_fenced,
        _ => false,
    };
    if is_fatal {
        bail!("the oldest request of a correct producer got {error}");
    }
    Ok(())
}
