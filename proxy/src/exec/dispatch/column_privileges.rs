//! Lets a shard check the column privileges of a statement that the shards will not receive as it was
//! written (docs/decisions/shard-accounts.md). Plans are shared by all users, so the result is not cached.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::read::gather::shard_query::ShardQuery;
use crate::session::{ExecError, Session};
use catalog::{Placement, ShardId, TableName};
use errors::PrivilegeError;
use errors::number::{ER_NO_SUCH_TABLE, ER_VIEW_NO_EXPLAIN};
use router::Plan;
use shard::{ServerConn, ShardError};

const SIDE_EFFECTS: &str = "the cross-shard write calls a stored function or changes session state; do that \
    in a separate statement";
const NO_SHARD: &str = "no shard has all tables of the statement; query them separately";
const VIEW: &str = "the cross-shard write uses a view; name its tables instead";

/// Fails unless a server allows the user's account the statement, which relies on column privileges on
/// `table`.
pub(super) async fn check(
    session: &mut Session,
    table: &TableName,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let refusal = |why| {
        let table = table.to_string();
        ExecError::from(PrivilegeError::ColumnsUnchecked { table, why })
    };
    let flags = run.plan.flags;
    // MariaDB prepares INSERT ... SELECT and a joined UPDATE without checking all of their columns.
    let inserts_values = matches!(run.plan.plan, Plan::Insert(_)) && !run.has_word(b"SELECT");
    let needs_explain =
        session.worker.flavor.get().mariadb && flags.changes_rows && !inserts_values;
    // EXPLAIN evaluates constant expressions.
    let has_side_effects = run.plan.privileges.calls_routines()
        || flags.writes_user_variables
        || flags.named_locks
        || flags.sequences;
    if needs_explain && has_side_effects {
        return Err(refusal(SIDE_EFFECTS));
    }
    let shard = checking_shard(run).ok_or_else(|| refusal(NO_SHARD))?;
    let ask = async |conn: &mut ServerConn| {
        let error = if needs_explain && flags.needs_text_protocol {
            None
        } else {
            conn.check_statement(run.text).await?
        };
        if error.is_none() && needs_explain {
            explain(conn, run).await?;
        }
        Ok(error)
    };
    let error = match leased::ask(session, shard, ask).await {
        Ok(None) => {
            // Never wait for connections while holding idle ones.
            session.branches.release_idle();
            return Ok(());
        }
        Ok(Some(error)) | Err(ExecError::Server(error)) => error,
        Err(other) => return Err(other),
    };
    session.check_after_error(&[shard]).await;
    Err(match error.code {
        ER_NO_SUCH_TABLE => refusal(NO_SHARD),
        ER_VIEW_NO_EXPLAIN => refusal(VIEW),
        _ => ExecError::Server(error),
    })
}

/// Returns the shard that most likely has all tables of the statement. An external server does not have the
/// user's account.
fn checking_shard(run: Run<'_>) -> Option<ShardId> {
    let tables = run
        .plan
        .tables
        .iter()
        .filter_map(|name| run.catalog.tables.get(name));
    let rarest = tables.min_by_key(|table| match table.placement {
        Placement::Single(_) => 0,
        Placement::View(_) => 1,
        Placement::Sharded(_) => 2,
        Placement::Reference => 3,
    });
    let shard = rarest?.defining_shard(run.catalog)?;
    run.catalog.shards.contains_key(&shard).then_some(shard)
}

async fn explain(conn: &mut ServerConn, run: Run<'_>) -> Result<(), ShardError> {
    let text = [&b"EXPLAIN"[..], run.text].join(&b' ');
    let params = Vec::from_iter(0..run.bound.map_or(0, |bound| bound.refs.len() as u16));
    let query = ShardQuery::new(&[], &text).with_params(&params, run.bound);
    conn.note_possible_locks();
    let mut stream = query.start(conn).await?;
    while stream.next_row(conn).await? {}
    Ok(())
}
