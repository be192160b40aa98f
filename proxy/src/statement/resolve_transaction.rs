//! RESOLVE TRANSACTION: lets an operator commit or roll back an in-doubt transaction that recovery cannot
//! decide.

use crate::exec::Run;
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecResult, Session};
use crate::show::transactions::gid;
use catalog::Change;
use shard::Decision;
use sql::resolve_transaction::Resolve;
use txn::in_doubt_listing::ShardConnections;
use txn::manual_resolution::validate;
use wire::reply::OkPacket;

pub(super) async fn run(session: &mut Session, resolve: &Resolve, run: Run<'_>) -> ExecResult {
    let gid = gid(&resolve.transaction)?;
    let decision = if resolve.keep {
        Decision::Committed
    } else {
        Decision::Aborted
    };
    let shared = session.worker.shared.clone();
    let mut servers = ShardConnections::new(&shared.directory, run.catalog);
    let validation = validate(&mut servers, gid, decision);
    let resolution = session.cancellable(validation).await??;
    let change = Change::ResolveTransaction {
        transaction: gid.to_string(),
        keep: resolve.keep,
    };
    // Record the user and the decision before applying it.
    shared
        .meta
        .submit(&session.client.user.name, change, None)
        .await?;
    let resolved = resolution.apply(&mut servers).await?;
    let mut notes = Diagnostics::default();
    for note in resolved.notes {
        notes.add_warning(note);
    }
    let ok = OkPacket {
        affected_rows: resolved.ended,
        ..Default::default()
    };
    Ok(session.ok_with_notes(ok, notes, run.more))
}
