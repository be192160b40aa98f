//! RESOLVE TRANSACTION: a person ends what no server can decide.

use crate::exec::Run;
use crate::session::diagnostics::Diagnostics;
use crate::session::{Done, Outcome, Session};
use crate::show::transactions::gid;
use catalog::Change;
use sql::resolve::Resolve;
use txn::recovery::Decision;
use txn::resolve::examine;
use txn::unfinished::Servers;
use wire::reply::OkPacket;

/// ER_UNKNOWN_ERROR: servers have no such statement.
const NOTE_CODE: &str = "1105";

pub(super) async fn run(s: &mut Session, resolve: &Resolve, run: Run<'_>) -> Done {
    let gid = gid(&resolve.transaction)?;
    let decision = match resolve.keep {
        true => Decision::Committed,
        false => Decision::Aborted,
    };
    let shared = s.worker.shared.clone();
    let mut servers = Servers::new(&shared.directory, run.catalog);
    let examined = examine(&mut servers, gid, decision);
    let resolution = s.unless_ended(examined).await??;
    let change = Change::ResolveTransaction {
        transaction: gid.to_string(),
        keep: resolve.keep,
    };
    // Who decided what is known before it is done.
    shared
        .meta
        .submit(&s.client.user.name, change, None)
        .await?;
    let resolved = resolution.carry_out(&mut servers).await?;
    let mut notes = Diagnostics::default();
    for note in resolved.notes {
        notes.warn(NOTE_CODE, note);
    }
    let ok = OkPacket {
        affected_rows: resolved.ended,
        warnings: notes.count() as u16,
        ..Default::default()
    };
    s.put_ok(ok, run.more);
    Ok(Outcome {
        row_count: Some(resolved.ended as i64),
        conditions: notes.into(),
        ..Outcome::nothing()
    })
}
