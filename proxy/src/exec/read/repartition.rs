//! Repartition: sends the rows of a query to temporary tables on all shards, by the key that combines them.
//! The tables hide the real ones, so the shards then run the query like any other that is shard-local.
//!
//! The rows are read like those of a gather, through the session's transaction if it has one. The tables are
//! on other connections, because MySQL allows none in an XA branch. Only the hidden transaction of an
//! autocommit read can take them over, which saves copying the tables that stay.

use super::broadcast;
use super::gather::connection::{GatherConn, threads};
use super::gather::source::run_steps;
use super::gather::table_sink::TableSink;
use super::gather::{self, fetch};
use crate::exec::Run;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::transaction::snapshot::resume_after_error;
use crate::session::transaction::{OpenTransaction, Transaction};
use crate::session::{ExecError, Outcome, Session};
use futures_util::future::join_all;
use router::Operator;
use router::bind::repartition::RepartitionRoute;
use shard::Begin;
use txn::TransactionMode;

impl Execute for RepartitionRoute {
    /// Distributes the rows, and runs the query on all their shards.
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        let shards = self.gather.destinations();
        let mut gathers = GatherConn::open_all(session, &shards, run.plan.flags).await?;
        let bytes = gather::copy_rows_with_locks(session, &mut gathers, &self.gather, run).await?;
        let mut final_step = final_connection(session, self, &gathers[0], run).await?;
        let attempt = if self.is_in_place {
            run_in_place(session, self, gathers, final_step.as_mut(), run, tree).await
        } else {
            run_beside(session, self, gathers, final_step.as_mut(), run, tree).await
        };
        if let Some(final_step) = final_step.filter(|_| attempt.is_ok()) {
            final_step.close(&session.worker).await;
        }
        let outcome = attempt?;
        if !session.branches.in_transaction() {
            // SET TRANSACTION applied to this statement only.
            session.branches.next = None;
        }
        Ok(Outcome {
            bytes: outcome.bytes + bytes,
            shards: self.gather.shards(),
            ..outcome
        })
    }
}

/// Opens the connection on which a partial aggregation would describe the query and combine its groups.
async fn final_connection(
    session: &Session,
    route: &RepartitionRoute,
    loaded: &GatherConn,
    run: Run<'_>,
) -> Result<Option<GatherConn>, ExecError> {
    if !route
        .children
        .iter()
        .any(|child| matches!(child, Operator::Partial(_)))
    {
        return Ok(None);
    }
    let mut gather = GatherConn::open(session, route.gather.gather_shard, run.plan.flags).await?;
    gather.create_tables_of(loaded).await?;
    if let Some(rewrite) = &route.rewrite {
        gather
            .clone_tables(&session.worker, &rewrite.copies)
            .await?;
    }
    Ok(Some(gather))
}

/// Moves the tables to the session's own connections, and runs the query there.
async fn run_in_place(
    session: &mut Session,
    route: &RepartitionRoute,
    mut gathers: Vec<GatherConn>,
    final_step: Option<&mut GatherConn>,
    run: Run<'_>,
    tree: Tree<'_>,
) -> Attempt {
    let shards = route.gather.destinations();
    let mut created = Vec::new();
    let attempt = async {
        broadcast::create_tables(session, &gathers[0], &route.gather, &shards, &mut created)
            .await?;
        move_tables(session, route, &mut gathers).await?;
        drop(gathers);
        broadcast::run_children(session, &route.children, final_step, run, tree).await
    };
    let attempt = attempt.await;
    if !matches!(attempt, Err(NoResult::Failed(ExecError::Gone))) {
        broadcast::drop_tables(&mut session.branches, &created).await;
    }
    session.branches.discard_intermediate_tables();
    attempt
}

/// Copies each table to the session's connection to the same shard, on all shards in parallel.
async fn move_tables(
    session: &mut Session,
    route: &RepartitionRoute,
    gathers: &mut [GatherConn],
) -> Result<(), ExecError> {
    run_steps(session, threads(gathers), async |mut targets| {
        let steps = &targets.client.statement.steps;
        for table in route.gather.tables.iter().map(|copied| &copied.table) {
            let columns = &gathers[0].shadow_of(&table.name).unwrap_or_default().1;
            let select = &table.select_gathered(columns);
            let conns = targets.conns(&route.gather.destinations()).await?;
            let moving =
                conns
                    .into_iter()
                    .zip(gathers.iter_mut())
                    .map(|(conn, gather)| async move {
                        let sink = TableSink::new(vec![conn], &table.name, columns, steps);
                        let copied = fetch::from_gathered(gather.conn()?, select, &sink).await;
                        sink.finish(copied).await.map(drop)
                    });
            join_all(moving)
                .await
                .into_iter()
                .collect::<Result<(), ExecError>>()?;
        }
        Ok(())
    })
    .await
}

/// Runs the query on the connections that have the tables, while the session's own are set aside.
async fn run_beside(
    session: &mut Session,
    route: &RepartitionRoute,
    mut gathers: Vec<GatherConn>,
    final_step: Option<&mut GatherConn>,
    run: Run<'_>,
    tree: Tree<'_>,
) -> Attempt {
    let rewrite = route.rewrite.as_ref();
    let lexed = rewrite
        .map(|rewrite| session.lex(&rewrite.text))
        .transpose()?;
    let bound = rewrite
        .zip(run.bound)
        .map(|(rewrite, bound)| bound.for_substitute(&rewrite.text));
    let mut run = run;
    if let Some((rewrite, lexed)) = rewrite.zip(lexed.as_ref()) {
        let cloning = gathers
            .iter_mut()
            .map(|gather| gather.clone_tables(&session.worker, &rewrite.copies));
        session
            .cancellable(join_all(cloning))
            .await?
            .into_iter()
            .collect::<Result<(), _>>()?;
        run = Run {
            text: &rewrite.text,
            lexed,
            bound: bound.as_ref(),
            ..run
        };
    }
    lend_connections(session, route, gathers)?;
    let attempt = broadcast::run_children(session, &route.children, final_step, run, tree).await;
    session.branches.discard_intermediate_tables();
    match &attempt {
        Err(NoResult::Failed(error)) => resume_after_error(&mut session.branches, error).await,
        _ => session.branches.resume().await,
    }
    attempt
}

/// Suspends the session's transaction, and gives it `gathers` as the branches of another. The loss of one
/// then fails the query, instead of letting a new connection read the real tables.
fn lend_connections(
    session: &mut Session,
    route: &RepartitionRoute,
    gathers: Vec<GatherConn>,
) -> Result<(), ExecError> {
    let own = &session.branches;
    let open = OpenTransaction {
        // The status flags must go on showing what they would.
        is_hidden: !own.in_transaction() || own.transaction.is_hidden(),
        mode: Some(TransactionMode::OnePhase),
        ..OpenTransaction::by(Begin::default())
    };
    let mut branches = Vec::new();
    for (gather, shard) in gathers.into_iter().zip(route.gather.destinations()) {
        let mut branch = gather.into_pinned_branch(shard)?;
        branch.plan(
            &session.client,
            &session.client.settings.all,
            Some(&open),
            None,
            None,
        )?;
        branches.push(branch);
    }
    session.branches.suspend();
    session.branches.transaction = Transaction::Open(open);
    branches
        .into_iter()
        .for_each(|branch| session.branches.put(branch));
    Ok(())
}
