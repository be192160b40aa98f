//! Builds proposals with unique request ids, so that a retried request is applied only once.

use crate::MetaError;
use crate::clock::now_ms;
use catalog::{Change, ChangeResult, Proposal};

/// Length of a request id, in bytes.
const REQUEST_BYTES: usize = 16;

/// Builds a proposal with a new request id.
pub fn proposal(
    who: &str,
    change: Change,
    expected_epoch: Option<u64>,
) -> Result<Proposal, MetaError> {
    Ok(Proposal {
        request: random_hex(REQUEST_BYTES)?,
        who: who.to_string(),
        at_ms: now_ms(),
        expected_epoch,
        change,
    })
}

/// Returns `bytes` random bytes in hexadecimal.
pub(crate) fn random_hex(bytes: usize) -> Result<String, MetaError> {
    let mut buf = vec![0; bytes];
    let failed = |_| MetaError::Unavailable("cannot generate random numbers".to_string());
    aws_lc_rs::rand::fill(&mut buf).map_err(failed)?;
    Ok(hex::encode(buf))
}

/// Converts a rejection into an error.
pub fn accepted(result: ChangeResult) -> Result<ChangeResult, MetaError> {
    match result {
        ChangeResult::Rejected(why) => Err(why.into()),
        other => Ok(other),
    }
}
