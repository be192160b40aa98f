//! Executes a planned statement: admits it, then dispatches once on its plan.
//!
//! Queries and DML go to `exec`, schema changes to `ddl`, and listings to `show`. The submodules handle
//! statements that wrap or refer to other statements.

mod dynamic_sql;
mod emulated_prepare;
mod explain;
mod get_diagnostics;
mod kill;
pub(crate) mod parameter_conversion;
mod resolve_transaction;
mod set_statement;

use crate::exec::dispatch::admission::run_admitted;
use crate::exec::dispatch::statement;
use crate::exec::transaction::{control, lock_tables};
use crate::exec::{Run, set};
use crate::session::{ExecResult, Session};
use crate::{ddl, show};
use router::{Local, Plan};
use sql::show::LocalShow;

/// Checks privileges and traffic rules, then executes a planned statement.
pub(crate) async fn run(s: &mut Session, run: Run<'_>) -> ExecResult {
    run_admitted(s, run, dispatch).await
}

async fn dispatch(s: &mut Session, run: Run<'_>) -> ExecResult {
    match &run.plan.plan {
        Plan::Query(_) | Plan::Insert(_) | Plan::Temporary(_) | Plan::Refuse(_) => {
            statement::execute(s, run).await
        }
        Plan::Local(plan) => match &**plan {
            // Boxed separately, so that COMMIT does not allocate the much larger future of `local`.
            Local::Transaction(t) => Box::pin(control::run(s, t, run)).await,
            other => Box::pin(local(s, other, run)).await,
        },
        Plan::List(list) => Box::pin(show::tables::run(s, list, run)).await,
        Plan::Databases(shard) => Box::pin(show::databases::run(s, *shard, run)).await,
        Plan::Variables(shard) => Box::pin(show::variables::run(s, *shard, run)).await,
        Plan::Definition(shard, table) => {
            Box::pin(show::create_table::run(s, (*shard, table), run)).await
        }
        Plan::Trigger(shard) => Box::pin(show::create_trigger::run(s, *shard, run)).await,
        Plan::Routine(shard, database) => {
            Box::pin(show::create_routine::run(
                s,
                *shard,
                database.as_deref(),
                run,
            ))
            .await
        }
        Plan::Ddl(d) => Box::pin(ddl::dispatch::run(s, &d.ddl, run)).await,
    }
}

async fn flush(s: &mut Session, run: Run<'_>) -> ExecResult {
    control::commit_all(s).await?;
    if run.has_word(b"BINARY") {
        let why = "no binary log was rotated, because each shard has its own; connect to the shard directly";
        return Ok(s.skip_with_warning(why, run.more));
    }
    if run.has_word(b"STATUS") {
        show::server_status::reset_counters(s).await?;
    }
    Ok(s.ok(run.more))
}

/// Executes a statement that the proxy handles itself.
async fn local(s: &mut Session, local: &Local, run: Run<'_>) -> ExecResult {
    match local {
        Local::Comment => Ok(s.ok(run.more)),
        Local::Flush => flush(s, run).await,
        Local::Transaction(t) => control::run(s, t, run).await,
        Local::Set(list) => set::run(s, list, run).await,
        Local::SetGlobal(list) => ddl::admin::set_global::run(s, list, run).await,
        Local::SetStatement(at) => set_statement::run(s, *at, run, self::run).await,
        Local::ExplainOnShard(at) => explain::run(s, *at, run).await,
        Local::Use(database) => {
            s.use_database(database)?;
            Ok(s.ok_with_database(run.more))
        }
        Local::Kill { query, target } => kill::run(s, target, *query, run).await,
        Local::AccountTables(_) | Local::VirtualTables(_) | Local::ServerTables(_) => {
            statement::execute(s, run).await
        }
        Local::VirtualListing(listing) => show::virtual_tables::run(s, listing, run).await,
        Local::LockTables(lock) => lock_tables::lock(s, lock, run).await,
        Local::UnlockTables => lock_tables::unlock(s, run).await,
        Local::Account(statement) => ddl::admin::account::run(s, statement, run).await,
        Local::Rule(rule) => ddl::admin::sharding_rule::run(s, rule, run).await,
        Local::Prepare(text) => dynamic_sql::prepare(s, text.as_deref(), run).await,
        Local::ExecutePrepared => dynamic_sql::execute_prepared(s, run, self::run).await,
        Local::ExecuteImmediate(text) => {
            dynamic_sql::execute_immediate(s, text.as_deref(), run, self::run).await
        }
        Local::Resolve(resolve) => resolve_transaction::run(s, resolve, run).await,
        Local::ExplainShard(at) => show::explain_shard::run(s, *at, run).await,
        Local::GetDiagnostics(request) => get_diagnostics::run(s, request, run).await,
        Local::Show(listing) => run_show(s, listing, run).await,
    }
}

async fn run_show(s: &mut Session, listing: &LocalShow, run: Run<'_>) -> ExecResult {
    match listing {
        LocalShow::Empty(listing) => Ok(show::empty_listing::run(s, *listing, run)),
        LocalShow::Instances => Ok(show::send_result(s, &show::instances::rows(s), run)),
        LocalShow::Shards => Ok(show::send_result(s, &show::shards::rows(s), run)),
        LocalShow::ShardedTables => {
            let set = show::sharded_tables::rows(s, run.catalog)?;
            Ok(show::send_result(s, &set, run))
        }
        LocalShow::GlobalIndexes(of) => show::global_indexes::run(s, of.as_deref(), run),
        LocalShow::ProxySessions => show::proxy_sessions::run(s, run).await,
        LocalShow::ProcessList { full } => show::processlist::run(s, *full, run).await,
        LocalShow::Status { global, condition } => {
            show::server_status::run(s, *global, *condition, run).await
        }
        LocalShow::ProxyStatus => Ok(show::send_result(s, &show::proxy_status::rows(s), run)),
        LocalShow::Unsupported => Ok(show::send_result(s, &show::unsupported::rows(), run)),
        LocalShow::TransactionStatus(gid) => show::transactions::status(s, gid, run).await,
        LocalShow::GlobalTransactions => show::transactions::all(s, run).await,
        LocalShow::ReshardJobs => {
            let rows = show::reshard_jobs::rows(s).await?;
            Ok(show::send_result(s, &rows, run))
        }
        LocalShow::DdlJobs => Ok(show::send_result(
            s,
            &show::ddl_jobs::rows(run.catalog),
            run,
        )),
        LocalShow::Grants { of, using } => show::grants::run(s, of, using, run),
        LocalShow::CreateUser(of) => show::grants::create_user(s, of, run),
        LocalShow::FromShard { what, shard } => show::from_shard::run(s, what, shard, run).await,
        LocalShow::Diagnostics(request) => show::diagnostics::run(s, *request, run).await,
    }
}
