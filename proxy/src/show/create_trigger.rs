//! SHOW CREATE TRIGGER: a shard's result without the trigger guard. Values stay bytes, because dumps read the
//! statement in the character set in which it was written.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::{ExecResult, Session};
use catalog::ShardId;
use router::parse::trigger_guard::strip_bytes;
use shard::ServerConn;
use wire::resultset::ResultSet;

/// Runs the statement on the session's own connection, so that the shard checks the user's privileges.
pub(crate) async fn run(session: &mut Session, shard: ShardId, run: Run<'_>) -> ExecResult {
    let show = async |conn: &mut ServerConn| leased::result_of(conn, run.text).await;
    let (columns, mut rows) = leased::ask(session, shard, show).await?;
    for value in rows.iter_mut().flatten().flatten() {
        *value = strip_bytes(value).into_owned();
    }
    let set = ResultSet {
        columns,
        rows,
        warnings: 0,
    };
    Ok(super::send_listing(session, &set, &[shard], run))
}
