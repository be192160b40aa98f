//! What the proxy does by itself: session state, transactions, and statements about other statements.

use crate::account_tables::AccountTable;
use crate::plan::Plan;
use crate::virtual_tables::{VirtualListing, VirtualName};
use errors::{AdminError, ReadError};
use sql::Statement;
use sql::account::AccountStatement;
use sql::diagnostics::GetDiagnostics;
use sql::kill::KillTarget;
use sql::lock::LockTables;
use sql::resolve::Resolve;
use sql::set::Assignment;
use sql::shard_by::RuleStatement;
use sql::show::{Diagnostics, Show};
use sql::transaction::Transaction;

/// A statement that no shard sees as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Local {
    /// Nothing but comments.
    Comment,
    /// FLUSH of what is kept up to date anyhow: it commits, as on a server.
    Flush,
    /// Transaction control: branches end together.
    Transaction(Transaction),
    /// SET of session and user variables.
    Set(Vec<Assignment>),
    /// SET GLOBAL, for the servers of all shards.
    SetGlobal(Vec<Assignment>),
    /// SET STATEMENT ... FOR statement; token index of the statement.
    SetStatement(usize),
    /// USE.
    Use(String),
    /// KILL of a session of the proxies.
    Kill {
        /// Only the running statement.
        query: bool,
        /// The session.
        target: KillTarget,
    },
    /// RESOLVE TRANSACTION.
    Resolve(Resolve),
    /// EXPLAIN of a statement whose values say which shard it is for; its token index.
    ExplainOnShard(usize),
    /// EXPLAIN SHARD; token index of the statement.
    ExplainShard(usize),
    /// LOCK TABLES, on every shard that has one of them.
    LockTables(LockTables),
    /// UNLOCK TABLES, on the connection that holds the locks.
    UnlockTables,
    /// CREATE / DROP SHARDING RULE, CANCEL DDL JOB.
    Rule(RuleStatement),
    /// CREATE USER, GRANT and the like.
    Account(AccountStatement),
    /// PREPARE; the text if it is a literal.
    Prepare(Option<String>),
    /// EXECUTE, DEALLOCATE PREPARE: by the connection or the session that has the text.
    ExecutePrepared,
    /// EXECUTE IMMEDIATE; the text if it is a literal.
    ExecuteImmediate(Option<String>),
    /// SHOW SHARDS.
    ShowShards,
    /// SHOW SHARDED TABLES.
    ShowShardedTables,
    /// SHOW PROXY SESSIONS.
    ShowProxySessions,
    /// SHOW PROXY STATUS.
    ShowProxyStatus,
    /// SHOW DDL JOBS.
    ShowDdlJobs,
    /// SHOW RESHARD JOBS.
    ShowReshardJobs,
    /// SHOW UNSUPPORTED.
    ShowUnsupported,
    /// SHOW TRANSACTION STATUS, with its name.
    ShowTransactionStatus(String),
    /// SHOW GLOBAL TRANSACTIONS.
    ShowGlobalTransactions,
    /// SHOW PROCESSLIST.
    ShowProcessList {
        /// Statements are not cut.
        full: bool,
    },
    /// SHOW STATUS.
    ShowStatus {
        /// Of the servers, not of the session.
        global: bool,
        /// Token index of LIKE or WHERE.
        condition: usize,
    },
    /// SHOW GRANTS.
    ShowGrants {
        /// Of another user than the session's.
        of: Option<String>,
    },
    /// SHOW ... FROM SHARD: the state of one server.
    ShowOfShard {
        /// What follows SHOW.
        what: &'static str,
        /// The shard.
        shard: String,
    },
    /// A query on mysql.user or mysql.db, for which the catalog's users stand in.
    AccountTables(Vec<AccountTable>),
    /// A query on tables of `shardwright`, for which what the proxies know stands in.
    VirtualTables(Vec<VirtualName>),
    /// SHOW TABLES and the like in `shardwright`.
    VirtualListing(VirtualListing),
    /// SHOW WARNINGS, SHOW ERRORS and their counts.
    ShowDiagnostics(Diagnostics),
    /// GET DIAGNOSTICS.
    GetDiagnostics(GetDiagnostics),
}

impl Local {
    /// True if a shard runs what the client wrote, and the proxy only looks into it first.
    pub fn runs_on_shards(&self) -> bool {
        matches!(
            self,
            Local::SetStatement(_) | Local::ExplainOnShard(_) | Local::ExecutePrepared
        )
    }

    /// What it does, in a few words for EXPLAIN SHARD.
    pub fn describe(&self) -> String {
        use Transaction::*;
        match self {
            Local::Comment => "nothing: only comments".into(),
            Local::Flush => "commit; nothing is to be flushed".into(),
            Local::Transaction(Begin { .. }) => {
                "begin: branches open at their first statement".into()
            }
            Local::Transaction(Commit(_)) => "commit every branch of the transaction".into(),
            Local::Transaction(Rollback(_)) => "roll every branch of the transaction back".into(),
            Local::Transaction(Savepoint(name)) => format!("savepoint {name} on every branch"),
            Local::Transaction(RollbackTo(name)) => {
                format!("back to savepoint {name} on every branch")
            }
            Local::Transaction(Release(name)) => {
                format!("release savepoint {name} on every branch")
            }
            Local::Transaction(Xa) => "XA".into(),
            Local::Set(list) => format!("set {} of the session", assigned(list)),
            Local::SetGlobal(list) => format!("set {} on every shard", assigned(list)),
            Local::SetStatement(_) => {
                "set variables for one statement, on the shard it is for".into()
            }
            Local::ExplainOnShard(_) => "ask the shard that its statement is for".into(),
            Local::Use(database) => format!("make {database} the current database"),
            Local::Kill { query, target } => match query {
                true => format!("end the statement of session {target}"),
                false => format!("end session {target}"),
            },
            Local::Resolve(_) => "end the branches of a transaction whose home is gone".into(),
            Local::ExplainShard(_) => "show a plan".into(),
            Local::LockTables(lock) => {
                let names = lock.tables.iter().map(|t| t.table.to_string());
                let names = names.collect::<Vec<_>>().join(", ");
                format!("lock {names}, each where it lives, until UNLOCK TABLES")
            }
            Local::UnlockTables => {
                "unlock the tables, on the connection that holds the locks".into()
            }
            Local::Rule(rule) => of_rule(rule),
            Local::Account(_) => "change the catalog's users".into(),
            Local::Prepare(_) => "prepare a text, on its one shard or in the session".into(),
            Local::ExecutePrepared => "execute or drop, where the text is kept".into(),
            Local::ExecuteImmediate(_) => "plan and run a text".into(),
            Local::ShowUnsupported => "answer from the error catalogue".to_string(),
            Local::ShowShards
            | Local::ShowShardedTables
            | Local::ShowDdlJobs
            | Local::ShowReshardJobs => "answer from the catalog".into(),
            Local::AccountTables(_) => "answer from the catalog's users, by a shard".into(),
            Local::VirtualListing(_) => "list what the proxies know of, by a shard".into(),
            Local::VirtualTables(_) => "answer from what the proxies know, by a shard".into(),
            Local::ShowGrants { .. } => "answer from the catalog's users".into(),
            Local::ShowProxySessions | Local::ShowProcessList { .. } => {
                "answer from the proxies' sessions".into()
            }
            Local::ShowTransactionStatus(_) => "ask the home shard of the transaction".into(),
            Local::ShowGlobalTransactions => "ask every shard for its prepared branches".into(),
            Local::ShowOfShard { what, shard } => format!("ask {shard} for its {what}"),
            Local::ShowStatus { global: true, .. } => "add up the counters of all shards".into(),
            Local::ShowStatus { .. } => "add up the session's counters".into(),
            Local::ShowProxyStatus => "answer from the proxy's counters".into(),
            Local::ShowDiagnostics(_) | Local::GetDiagnostics(_) => {
                "answer from the session's diagnostics".into()
            }
        }
    }
}

fn of_rule(rule: &RuleStatement) -> String {
    match rule {
        RuleStatement::Create { table, .. } => {
            format!("put the sharding rule of {table} into the catalog")
        }
        RuleStatement::Drop { table } => {
            format!("take the sharding rule of {table} out of the catalog")
        }
        RuleStatement::Reshard { table, rule } => {
            format!("move the rows of {table} where {rule} has them")
        }
        RuleStatement::CancelJob { id } => format!("give DDL job {id} up"),
    }
}

fn assigned(list: &[Assignment]) -> String {
    use sql::set::SetTarget;
    let names = list.iter().map(|a| match &a.target {
        SetTarget::UserVariable(name) => format!("@{name}"),
        SetTarget::Session(name) => name.clone(),
        SetTarget::Names { .. } => "NAMES".into(),
        SetTarget::CharacterSet(_) => "CHARACTER SET".into(),
        SetTarget::Transaction { session: true, .. } => "TRANSACTION".into(),
        SetTarget::Transaction { session: false, .. } => "the next TRANSACTION".into(),
    });
    names.collect::<Vec<_>>().join(", ")
}

pub(super) fn account_tables(names: Vec<AccountTable>) -> Plan {
    plan(Local::AccountTables(names))
}

pub(super) fn virtual_tables(names: Vec<VirtualName>) -> Plan {
    plan(Local::VirtualTables(names))
}

pub(super) fn virtual_listing(listing: VirtualListing) -> Plan {
    plan(Local::VirtualListing(listing))
}

pub(super) fn lock_tables(lock: LockTables) -> Plan {
    plan(Local::LockTables(lock))
}

/// Statements that are local by their kind alone.
pub(super) fn of(statement: &Statement) -> Plan {
    match statement {
        Statement::Empty => plan(Local::Comment),
        Statement::Flush => plan(Local::Flush),
        Statement::Transaction(t) if *t == Transaction::Xa => Plan::Refuse(super::server::xa()),
        Statement::Transaction(t) => plan(Local::Transaction(t.clone())),
        Statement::Use(database) => plan(Local::Use(database.clone())),
        &Statement::Kill { query, ref target } => match target.clone() {
            Some(target) => plan(Local::Kill { query, target }),
            None => Plan::Refuse(AdminError::KillForm.into()),
        },
        Statement::Resolve(resolve) => plan(Local::Resolve(resolve.clone())),
        Statement::ExplainShard(at) => plan(Local::ExplainShard(*at)),
        Statement::UnlockTables => plan(Local::UnlockTables),
        Statement::Account(account) => plan(Local::Account((**account).clone())),
        Statement::Rule(rule) => plan(Local::Rule((**rule).clone())),
        // A server would answer from what its connection ran last, which may be another session's.
        Statement::GetDiagnostics(None) => Plan::Refuse(ReadError::GetDiagnostics.into()),
        Statement::GetDiagnostics(Some(asked)) => plan(Local::GetDiagnostics((**asked).clone())),
        Statement::SqlPrepare(text) => plan(Local::Prepare(text.clone())),
        Statement::SqlExecute => plan(Local::ExecutePrepared),
        Statement::ExecuteImmediate(text) => plan(Local::ExecuteImmediate(text.clone())),
        _ => Plan::Refuse(AdminError::UnknownStatement.into()),
    }
}

/// SHOW statements that the proxy answers.
pub(super) fn show(show: &Show) -> Option<Plan> {
    Some(plan(match show {
        Show::Shards => Local::ShowShards,
        Show::ShardedTables => Local::ShowShardedTables,
        Show::ProxySessions => Local::ShowProxySessions,
        Show::ProxyStatus => Local::ShowProxyStatus,
        Show::DdlJobs => Local::ShowDdlJobs,
        Show::ReshardJobs => Local::ShowReshardJobs,
        Show::Unsupported => Local::ShowUnsupported,
        Show::TransactionStatus(gid) => Local::ShowTransactionStatus(gid.clone()),
        Show::GlobalTransactions => Local::ShowGlobalTransactions,
        Show::ProcessList { full } => Local::ShowProcessList { full: *full },
        Show::Status { global, condition } => Local::ShowStatus {
            global: *global,
            condition: *condition,
        },
        Show::Grants { of } => Local::ShowGrants { of: of.clone() },
        Show::Diagnostics(asked) => Local::ShowDiagnostics(*asked),
        Show::OfShard { what, shard } => Local::ShowOfShard {
            what,
            shard: shard.clone(),
        },
        _ => return None,
    }))
}

fn plan(local: Local) -> Plan {
    Plan::Local(Box::new(local))
}
