//! Combines the shards' OK packets and warnings into those of a single server.

use crate::context::{DdlContext, ShardReply};
use crate::failure::DdlFailure;
use crate::job::active_job::ActiveJob;
use crate::plan::shard_statement::ClientReply;
use catalog::ShardId;
use errors::number::{
    ER_BAD_NULL_ERROR, ER_DATA_TOO_LONG, ER_NO_PARTITION_FOR_GIVEN_VALUE, ER_TOO_BIG_SCALE,
    ER_TRUNCATED_WRONG_VALUE, ER_TRUNCATED_WRONG_VALUE_FOR_FIELD, ER_WARN_DATA_OUT_OF_RANGE,
    ER_WRONG_VALUE_FOR_TYPE, WARN_DATA_TRUNCATED,
};
use shard::ShardError;
use shard::commands::warnings::shard_suffix;

/// Codes of warnings about a value that was truncated, converted or out of range.
const DATA_WARNING_CODES: [u16; 9] = [
    ER_BAD_NULL_ERROR,
    ER_WARN_DATA_OUT_OF_RANGE,
    WARN_DATA_TRUNCATED,
    ER_TRUNCATED_WRONG_VALUE,
    ER_TRUNCATED_WRONG_VALUE_FOR_FIELD,
    ER_DATA_TOO_LONG,
    ER_WRONG_VALUE_FOR_TYPE,
    ER_TOO_BIG_SCALE,
    ER_NO_PARTITION_FOR_GIVEN_VALUE,
];

/// Replaces the warning count in an info string such as `Records: 2  Duplicates: 0  Warnings: 1`.
fn with_warnings(info: &[u8], count: usize) -> Vec<u8> {
    let text = String::from_utf8_lossy(info);
    match text.split_once("Warnings: ") {
        Some((before, _)) => format!("{before}Warnings: {count}").into_bytes(),
        None => info.to_vec(),
    }
}

/// Returns true if messages like "at row 2" count the rows of one shard only.
fn numbers_rows_by_shard(cx: &DdlContext<'_>, job: &ActiveJob) -> bool {
    let table = cx.find(&job.plan.subject());
    job.plan.scope.shards.len() > 1 && table.is_some_and(|table| table.sharding().is_some())
}

/// Adds the shard's name to a server's error about a row.
pub(super) fn name_shard_in_error(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    mut failure: DdlFailure,
) -> DdlFailure {
    if let DdlFailure::Shard(ShardError::Server { shard, err }) = &mut failure
        && numbers_rows_by_shard(cx, job)
        && let Some(suffix) = shard_suffix(&err.message, shard)
    {
        err.append(&suffix);
    }
    failure
}

/// Adds a shard's reply to the client's. Warnings about the table come from the first shard, and warnings
/// about rows from all.
pub(super) fn add_reply(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    wanted: ClientReply,
    shard: ShardId,
    reply: ShardReply,
) {
    if wanted == ClientReply::Nothing {
        return;
    }
    let is_later = std::mem::replace(&mut job.has_replied, true);
    if is_later && wanted == ClientReply::First {
        return;
    }
    let (mut ok, mut warnings) = reply;
    if is_later {
        warnings.retain(|warning| DATA_WARNING_CODES.contains(&warning.code.parse().unwrap_or(0)));
        ok.info = with_warnings(&ok.info, warnings.len());
    }
    if !warnings.is_empty() && numbers_rows_by_shard(cx, job) {
        let catalog = cx.catalog();
        for warning in &mut warnings {
            let suffix = shard_suffix(&warning.message, catalog.shard_name(shard));
            warning.message.extend(suffix);
        }
    }
    let mut report = cx.report();
    report.oks.push(ok);
    if wanted != ClientReply::Counts {
        report.conditions.extend(warnings);
    }
}
