//! Broadcast join: gathers the small tables of a statement on one shard, and copies them from there to
//! temporary tables on the session's connection to each shard of the large table. They hide the real tables,
//! so the shards then run the statement like any other that is shard-local.
//!
//! The tables are created in the hidden transaction of an autocommit read. A client's transaction cannot have
//! them: it may be read-only or an XA branch.

use super::gather;
use super::gather::connection::{GatherConn, check_binlog_format};
use super::gather::source::{Sources, run_steps};
use super::gather::table_sink::TableSink;
use crate::exec::Run;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::session::branches::Branches;
use crate::session::{ExecError, Outcome, Session};
use catalog::ShardId;
use futures_util::future::join_all;
use router::Operator;
use router::bind::broadcast::BroadcastRoute;
use router::bind::gather::GatherRoute;
use shard::ShardError;
use std::cell::RefCell;
use std::slice;

impl Execute for BroadcastRoute {
    /// Copies the small tables to the shards, and runs the statement there.
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        let mut source =
            GatherConn::open(session, self.gather.gather_shard, run.plan.flags).await?;
        let gathered =
            gather::copy_rows(session, slice::from_mut(&mut source), &self.gather, run).await;
        let bytes = gathered.map_err(|e| NoResult::from(e).unless_too_large())?;
        let mut created = Vec::new();
        let attempt = async {
            create_tables(session, &source, &self.gather, &self.shards, &mut created).await?;
            copy_tables(session, &mut source, self).await?;
            run_children(session, &self.children, Some(&mut source), run, tree).await
        };
        let attempt = attempt.await;
        if !matches!(attempt, Err(NoResult::Failed(ExecError::Gone))) {
            drop_tables(&mut session.branches, &created).await;
        }
        session.branches.discard_intermediate_tables();
        if !matches!(attempt, Err(NoResult::Failed(_))) {
            source.close(&session.worker).await;
        }
        let outcome = attempt?;
        let mut shards: Vec<ShardId> = self.gather.shards();
        shards.extend(self.shards.iter().copied());
        shards.sort_unstable();
        shards.dedup();
        Ok(Outcome {
            bytes: outcome.bytes + bytes * (1 + self.shards.len()),
            shards: shards.into(),
            ..outcome
        })
    }
}

/// Runs the first of `children` that does not decline. They share the copied tables, which another round of
/// routing would copy again. `gathered` is another connection that has such tables.
pub(super) async fn run_children(
    session: &mut Session,
    children: &[Operator],
    mut gathered: Option<&mut GatherConn>,
    run: Run<'_>,
    tree: Tree<'_>,
) -> Attempt {
    let mut attempt = Err(NoResult::Unsupported("no operator can run on the shards"));
    for child in children {
        let gathered = gathered.as_deref_mut();
        attempt = (tree.run_operator)(session, child, run, Tree { gathered, ..tree }).await;
        if matches!(attempt, Ok(_) | Err(NoResult::Failed(_))) {
            break;
        }
    }
    attempt
}

/// Creates the temporary tables of `source` on the session's connections, and records each in `created`.
pub(super) async fn create_tables(
    session: &mut Session,
    source: &GatherConn,
    route: &GatherRoute,
    shards: &[ShardId],
    created: &mut Vec<(ShardId, String)>,
) -> Result<(), NoResult> {
    const REFUSED: NoResult = NoResult::Declined("a shard does not allow temporary tables");
    Sources::new(&session.worker, &session.client, &mut session.branches)
        .acquire(shards)
        .await?;
    for &shard in shards {
        session.branches.held(shard)?.pins.intermediate_tables = true;
    }
    let worker = &session.worker;
    let created = &RefCell::new(created);
    let pinned = session
        .branches
        .iter_mut()
        .filter(|b| b.pins.intermediate_tables);
    let creating = pinned.map(|branch| async move {
        let shard = branch.shard;
        let conn = branch.conn()?;
        check_binlog_format(conn, worker, shard)
            .await
            .map_err(|_| REFUSED)?;
        // A prepared statement would keep reading the real tables.
        conn.forget_prepared();
        for table in &route.tables {
            let (create, _) = source.shadow_of(&table.table.name).ok_or(REFUSED)?;
            let name = table.table.name.quoted();
            match conn.create_gather_table(&name, &create).await {
                Err(ShardError::Server { .. }) => return Err(REFUSED),
                done => done?,
            }
            conn.mark_state_known();
            created.borrow_mut().push((shard, name));
        }
        Ok::<(), NoResult>(())
    });
    join_all(creating).await.into_iter().collect()
}

async fn copy_tables(
    session: &mut Session,
    source: &mut GatherConn,
    route: &BroadcastRoute,
) -> Result<(), ExecError> {
    run_steps(session, source.thread(), async |mut targets| {
        let statement = &targets.client.statement;
        for table in route.gather.tables.iter().map(|t| &t.table) {
            let name = &table.name;
            let columns = source.shadow_of(name).unwrap_or_default().1;
            let conns = targets.conns(&route.shards).await?;
            let sink = TableSink::new(conns, name, &columns, &statement.steps);
            let profiled = statement
                .profile
                .enter("broadcast", name.to_string().as_bytes());
            let select = table.select_gathered(&columns);
            let copied = gather::fetch::from_gathered(source.conn()?, &select, &sink).await;
            let (rows, bytes) = sink.finish(copied).await?;
            statement
                .profile
                .leave(profiled, &route.shards, rows, bytes);
        }
        Ok(())
    })
    .await
}

/// Drops the temporary tables. A connection on which that fails keeps its pin, and must be closed.
pub(super) async fn drop_tables(branches: &mut Branches, created: &[(ShardId, String)]) {
    let pinned = branches.iter_mut().filter(|b| b.pins.intermediate_tables);
    let dropping = pinned.map(|branch| async move {
        let own = created.iter().filter(|(shard, _)| *shard == branch.shard);
        let names = Vec::from_iter(own.map(|(_, name)| name.clone()));
        let Ok(conn) = branch.idle_conn() else {
            return;
        };
        // Statements prepared on the temporary tables are invalid on the real tables.
        conn.forget_prepared();
        branch.pins.intermediate_tables = conn.drop_temporary_tables(&names).await.is_err();
    });
    join_all(dropping).await;
}
