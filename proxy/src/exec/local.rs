//! Statements that the proxy does by itself.

use super::{
    Run, account_tables, dynamic, explain, get_diagnostics, lock_tables, resolve, set,
    set_statement, stand_in, transaction, virtual_tables,
};
use crate::session::{Done, Outcome, Session};
use crate::{ddl, show};
use router::Local;
use wire::reply::OkPacket;

/// Runs one.
pub(super) async fn run(s: &mut Session, local: &Local, run: Run<'_>) -> Done {
    match local {
        Local::Transaction(t) => transaction::run(s, t, run).await,
        // Boxed: a COMMIT must not carry what the others need.
        _ => Box::pin(other(s, local, run)).await,
    }
}

async fn flush(s: &mut Session, run: Run<'_>) -> Done {
    transaction::commit_all(s).await?;
    let mut words = run.lexed.tokens.iter().map(|t| &run.text[t.range()]);
    if words.any(|w| w.eq_ignore_ascii_case(b"STATUS")) {
        show::server_status::begin_anew(s).await?;
    }
    s.put_ok(OkPacket::default(), run.more);
    Ok(Outcome::nothing())
}

async fn other(s: &mut Session, local: &Local, run: Run<'_>) -> Done {
    match local {
        Local::Comment => {
            s.put_ok(OkPacket::default(), run.more);
            Ok(Outcome::nothing())
        }
        Local::Flush => flush(s, run).await,
        Local::Transaction(t) => transaction::run(s, t, run).await,
        Local::Set(list) => set::run(s, list, run).await,
        Local::SetGlobal(list) => ddl::globals::run(s, list, run).await,
        Local::SetStatement(at) => set_statement::run(s, *at, run).await,
        Local::ExplainOnShard(at) => explain::run(s, *at, run).await,
        Local::Use(database) => {
            s.use_database(database)?;
            s.put_ok_with_database(run.more);
            Ok(Outcome::nothing())
        }
        Local::Kill { query, id } => {
            super::kill::kill(s, *id, *query).await?;
            s.put_ok(OkPacket::default(), run.more);
            Ok(Outcome::nothing())
        }
        Local::AccountTables(names) => {
            let text = account_tables::text(s, names, run);
            stand_in::run(s, &text, run).await
        }
        Local::VirtualTables(names) => {
            let text = virtual_tables::text(s, names, run).await?;
            stand_in::run(s, &text, run).await
        }
        Local::VirtualListing(listing) => virtual_tables::listing::run(s, listing, run).await,
        Local::LockTables(lock) => lock_tables::lock(s, lock, run).await,
        Local::UnlockTables => lock_tables::unlock(s, run).await,
        Local::Account(statement) => ddl::account::run(s, statement, run).await,
        Local::Rule(rule) => ddl::rule(s, rule, run).await,
        Local::Prepare(text) => dynamic::prepare(s, text.as_deref(), run).await,
        Local::ExecutePrepared => dynamic::execute_prepared(s, run).await,
        Local::ExecuteImmediate(text) => dynamic::execute_immediate(s, text.as_deref(), run).await,
        Local::Resolve(resolve) => resolve::run(s, resolve, run).await,
        Local::ExplainShard(at) => show::plan::run(s, *at, run),
        Local::ShowShards => Ok(show::answer(s, &show::shards::rows(s), run)),
        Local::ShowShardedTables => {
            let set = show::sharded_tables::rows(s, run.catalog)?;
            Ok(show::answer(s, &set, run))
        }
        Local::ShowProxySessions => show::sessions::run(s, run).await,
        Local::ShowProcessList { full } => show::processlist::run(s, *full, run).await,
        Local::ShowStatus { global, condition } => {
            show::server_status::run(s, *global, *condition, run).await
        }
        Local::ShowProxyStatus => Ok(show::answer(s, &show::status::rows(s), run)),
        Local::ShowUnsupported => Ok(show::answer(s, &show::unsupported::rows(), run)),
        Local::ShowTransactionStatus(gid) => show::transactions::status(s, gid, run).await,
        Local::ShowGlobalTransactions => show::transactions::all(s, run).await,
        Local::ShowReshardJobs => {
            let rows = show::reshards::rows(s).await?;
            Ok(show::answer(s, &rows, run))
        }
        Local::ShowDdlJobs => Ok(show::answer(s, &show::jobs::rows(run.catalog), run)),
        Local::ShowGrants { of } => {
            let set = show::grants::rows(s, run.catalog, of.as_deref())?;
            Ok(show::answer(s, &set, run))
        }
        Local::ShowOfShard { what, shard } => show::of_shard::run(s, what, shard, run).await,
        Local::GetDiagnostics(asked) => get_diagnostics::run(s, asked, run).await,
        Local::ShowDiagnostics(asked) => show::diagnostics::run(s, *asked, run).await,
    }
}
