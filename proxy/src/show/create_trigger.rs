//! SHOW CREATE TRIGGER: a shard's result without the trigger guard. Values stay bytes, because dumps read the
//! statement in the character set in which it was written.

use super::send_result;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::outcome::Conditions;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::ShardId;
use router::parse::trigger_guard::strip_bytes;
use shard::{ServerConn, ShardError};
use wire::framer::Expect;
use wire::resultset::ResultSet;

/// Runs the statement on the session's own connection, so that the shard checks the user's privileges.
pub(crate) async fn run(s: &mut Session, shard: ShardId, run: Run<'_>) -> ExecResult {
    let acquired = s
        .branches
        .acquire_to_read(&s.worker, &s.client, shard, false);
    acquired.await?;
    let show = async |conn: &mut ServerConn| {
        conn.query(run.text).await?;
        let response = conn.read_response(Expect::Result).await?;
        let result = response.rows().map_err(|e| conn.broken(e))?;
        Ok::<_, ShardError>(response.err.map_or(Ok(result), Err))
    };
    let (columns, mut rows) = match leased::run_command(s, shard, show).await {
        Ok(result) => result.map_err(ExecError::Server)?,
        Err(e) => return Err(s.branches.abort_unless_server(e).await),
    };
    for value in rows.iter_mut().flatten().flatten() {
        *value = strip_bytes(value).into_owned();
    }
    let set = ResultSet {
        columns,
        rows,
        warnings: 0,
    };
    Ok(Outcome {
        conditions: Conditions::Cleared,
        shards: vec![shard].into(),
        ..send_result(s, &set, run)
    })
}
