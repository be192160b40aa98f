//! SHOW TRANSACTION STATUS and SHOW GLOBAL TRANSACTIONS: the state of distributed transactions on the shards.

use crate::exec::Run;
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecResult, Session};
use crate::show;
use errors::TransactionError;
use txn::Gid;
use txn::in_doubt_listing;
use txn::in_doubt_listing::{InDoubtList, ShardConnections};
use wire::resultset::ResultSet;

/// Parses a global transaction id.
pub(crate) fn gid(text: &str) -> Result<Gid, TransactionError> {
    let gid = text.to_string();
    text.parse()
        .map_err(|_| TransactionError::InvalidTransactionId { gid })
}

/// Reports the outcome of one transaction.
pub(crate) async fn status(session: &mut Session, name: &str, run: Run<'_>) -> ExecResult {
    let gid = gid(name)?;
    let Some(coordinator) = run.catalog.shards.get(&gid.coordinator()) else {
        let gid = name.to_string();
        return Err(TransactionError::InvalidTransactionId { gid }.into());
    };
    let shared = session.worker.shared.clone();
    let mut servers = ShardConnections::new(&shared.directory, run.catalog);
    let state = session
        .cancellable(in_doubt_listing::coordinator_state(&mut servers, gid))
        .await?;
    let retention = shared.transactions.decision_retention();
    let (status, description) = in_doubt_listing::status(gid, &state, retention);
    let mut set =
        ResultSet::with_text_columns(&["Transaction", "Coordinator", "Status", "Description"]);
    set.row([&gid.to_string(), &coordinator.name, status, description].map(str::to_string));
    Ok(show::send_result(session, &set, run))
}

/// Lists the in-doubt branches, with a warning for each unreachable shard.
pub(crate) async fn all(session: &mut Session, run: Run<'_>) -> ExecResult {
    let shared = session.worker.shared.clone();
    let mut servers = ShardConnections::new(&shared.directory, run.catalog);
    let found = session
        .cancellable(in_doubt_listing::list(&mut servers))
        .await?;
    let InDoubtList {
        branches,
        unreachable,
    } = found;
    let names = ["Transaction", "Coordinator", "Shard", "Age", "Decision"];
    let mut set = ResultSet::with_text_columns(&names);
    for branch in branches {
        let gid = branch.xid.gid;
        let shard = branch.xid.shard;
        set.row([
            gid.to_string(),
            run.catalog.shard_name(gid.coordinator()).to_string(),
            run.catalog.shard_name(shard).to_string(),
            format!("{:.1} s", in_doubt_listing::age(gid).as_secs_f64()),
            branch.text(),
        ]);
    }
    let mut missing = Diagnostics::default();
    for (shard, why) in unreachable {
        let shard = run.catalog.shard_name(shard);
        missing.add_warning(format!(
            "the branches on shard {shard} are not listed: {why}"
        ));
    }
    Ok(show::send_partial_result(session, set, missing, run))
}
