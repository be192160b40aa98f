//! ANALYZE, OPTIMIZE, CHECK, REPAIR and CHECKSUM TABLE.

use super::{Change, checksum};
use crate::exec::{Run, default_shard, one, scatter, transaction};
use crate::session::{Done, Session};
use catalog::ShardId;
use errors::DdlError;
use sql::ObjectName;

/// ANALYZE and the like: the answers of all shards, one after the other.
pub(super) async fn run(s: &mut Session, tables: &[ObjectName], run: Run<'_>) -> Done {
    transaction::commit_all(s).await?;
    let mut shards: Vec<ShardId> = Vec::new();
    for (i, t) in tables.iter().enumerate() {
        let change = Change::of(s);
        let of_table = match change.table(t) {
            Ok((_, table)) => change.shards_of(&table),
            Err(_) => vec![default_shard(s, run.catalog)?],
        };
        if i > 0 && of_table != shards {
            return Err(DdlError::MaintainApart.into());
        }
        shards = of_table;
    }
    let first = run.lexed.tokens.first();
    let checksum = first.is_some_and(|t| router::traits::is_word(run.text, *t, b"CHECKSUM"));
    match shards.as_slice() {
        [shard] => one::run(s, *shard, None, run).await,
        many if checksum => checksum::run(s, tables, many, run).await,
        many => scatter::run(s, many, run).await,
    }
}
