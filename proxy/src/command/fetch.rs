//! COM_STMT_FETCH.

use super::malformed::malformed_execute;
use crate::exec::backend::cursor::close_cursor;
use crate::exec::backend::leased;
use crate::exec::backend::relay::RelayOptions;
use crate::session::{ExecResult, Outcome, Session};
use errors::PrepareError;
use wire::caps::SERVER_STATUS_LAST_ROW_SENT;
use wire::command::fetch::Fetch;
use wire::framer::Expect;

/// Relays the next rows of a cursor to the client.
pub(super) async fn run(session: &mut Session, body: &[u8]) -> ExecResult {
    let request = Fetch::decode(body).map_err(malformed_execute)?;
    let id = request.id;
    let statement = session.client.statements.get(id, "mysqld_stmt_fetch")?;
    let open = statement.cursor.get();
    let branch = open.and_then(|(shard, _)| session.branches.get(shard));
    let privileges = &statement.plan.borrow().1.clone().privileges;
    session
        .client
        .authorize(&session.worker.catalog(), privileges)?;
    let (Some((shard, cursor)), Some(branch)) = (open, branch) else {
        return Err(PrepareError::NoCursor { id }.into());
    };
    let wanted = Fetch {
        id: cursor,
        ..request
    };
    branch.conn()?.fetch(wanted).await?;
    let options = RelayOptions {
        expect: Expect::Rows,
        ..Default::default()
    };
    let end = leased::relay_on(session, shard, options).await?;
    if end.err.is_some() || end.status & SERVER_STATUS_LAST_ROW_SENT != 0 {
        close_cursor(&session.client, &mut session.branches, &statement);
    }
    Ok(Outcome {
        error: end.err.map(Box::new),
        bytes: end.bytes,
        ..Outcome::quiet()
    })
}
