//! KILL, and the proxy's internal requests for which MySQL has its own system tables.

use super::Session;
use super::statement::Writers;
use crate::check::STATUS;
use crate::failure::{Failure, Outcome, unsupported};
use crate::responder::Reply;
use catalog::TableName;
use postgres_sql::names::{array, literal, quote, stored};
use shard::account::{AccountId, AccountName};
use shard::{EngineCommand, ShardError};
use sql::cursor::Cursor;
use tokio_postgres::error::SqlState;

/// Makes the following statements of a request run with the account's own privileges. Several statements in
/// one request are a transaction.
const AS_ACCOUNT: &str = "SET LOCAL ROLE NONE;";

/// A wait is identified by when it began, and a transaction by when it started.
const LOCK_WAITS: &str = "SELECT coalesce(l.waitstart::text, ''), l.pid, 1, b.pid, a.xact_start \
    FROM pg_locks l CROSS JOIN unnest(pg_blocking_pids(l.pid)) b(pid) LEFT JOIN pg_stat_activity a ON a.pid \
    = b.pid WHERE NOT l.granted AND l.locktype <> 'advisory'";

const ACTIVITY: &str = "SELECT pid, usename, client_addr, '', CASE WHEN state = 'active' THEN 'Query' ELSE \
    'Sleep' END, extract(epoch FROM clock_timestamp() - state_change)::bigint, \
    CASE WHEN wait_event = 'relation' THEN 'Waiting for table metadata lock' ELSE wait_event END, \
    CASE WHEN state = 'active' THEN left(query, 1000) END FROM pg_stat_activity WHERE wait_event = \
    'relation' OR pid";

/// Tables that were never analyzed report no rows, so the statistics collector's count is used too. Measuring
/// the files would wait for a schema change, during which the size from the last ANALYZE is used.
const TABLE_SIZES: &str = "SELECT nspname, relname, greatest(reltuples::bigint, \
    pg_stat_get_live_tuples(c.oid)), coalesce(CASE WHEN c.oid NOT IN (SELECT relation FROM pg_locks \
    WHERE relation IS NOT NULL AND mode = 'AccessExclusiveLock') THEN pg_total_relation_size(c.oid) END, \
    relpages::bigint * 8192), 'InnoDB' FROM pg_class c JOIN pg_namespace s ON s.oid = relnamespace \
    WHERE relkind = 'r' AND relowner = 'shardwright_owner'::regrole";

/// How long an index build waits for open transactions before it tries again.
const WRITERS_WAIT_S: u64 = 30;

fn lock_key(name: &str) -> String {
    format!("hashtextextended({}, 0)", literal(name))
}

fn list(values: &[&str]) -> String {
    literal(&array(values.iter().map(Some)))
}

impl Session {
    /// Cancels a statement or ends a session, on PostgreSQL and on the dialect shard.
    pub(super) async fn kill(&mut self, mut cursor: Cursor<'_>) -> Outcome<Reply> {
        let ends_session = cursor.eat_one(&["QUERY", "CONNECTION"]) != Some("QUERY");
        let pid: Option<i32> = cursor
            .next()
            .and_then(|token| std::str::from_utf8(cursor.bytes(token)).ok()?.parse().ok());
        let pid = pid.ok_or_else(|| unsupported("this KILL"))?;
        let function = if ends_session { "terminate" } else { "cancel" };
        let sql = format!(
            "{AS_ACCOUNT} SELECT application_name, pg_{function}_backend(pid) FROM pg_stat_activity WHERE \
             pid = {pid}"
        );
        let application = self.backend.value(&sql).await?.unwrap_or_default();
        if let Some(thread) = application
            .strip_prefix("shardwright ")
            .and_then(|id| id.parse().ok())
        {
            // Another account's thread there ends with its session.
            if let Err(lost @ ShardError::Unusable(_)) =
                self.dialect.session().kill_query(thread).await
            {
                return Err(lost.into());
            }
        }
        Ok(Reply::done())
    }

    pub(super) async fn engine_command(&mut self, body: &[u8]) -> Outcome<Reply> {
        use EngineCommand as C;
        let (command, arguments) =
            EngineCommand::decode(body).ok_or(wire::Malformed("engine command"))?;
        let name = |database: &str, table: &str| TableName::new(database, table);
        let none = |()| Vec::new();
        let rows = match (command, &arguments[..]) {
            (C::Status, []) => {
                self.dialect.check()?;
                self.backend.run(&format!("{AS_ACCOUNT} {STATUS}")).await?
            }
            (C::LockWaits, [max]) => {
                let sql = format!("{AS_ACCOUNT} {LOCK_WAITS} LIMIT {}", literal(max));
                self.backend.run(&sql).await?
            }
            (C::Activity, pids) => {
                let sql = format!("{AS_ACCOUNT} {ACTIVITY} = ANY({}::int[])", list(pids));
                self.backend.run(&sql).await?
            }
            (C::TableSizes, scope) => self.table_sizes(scope).await?,
            (C::NextId, [database, table]) => self.next_id_row(&name(database, table)).await?,
            (C::ForeignKeys, [database, table]) => {
                let table = self.find_definition(&name(database, table)).await?;
                let keys = table.into_iter().flat_map(|table| table.foreign_keys);
                keys.map(|key| vec![key.name]).collect()
            }
            (C::Lock, [lock, wait_s]) => vec![vec![
                u8::from(self.lock(lock, wait_s.parse().unwrap_or(0)).await?).to_string(),
            ]],
            (C::Unlock, [name]) => {
                self.backend
                    .run(&format!("SELECT pg_advisory_unlock({})", lock_key(name)))
                    .await?
            }
            (C::LockHolders, names) => self.lock_holders(names).await?,
            (C::StartCapture, [database, table, log]) => self
                .start_capture(&name(database, table), log)
                .await
                .map(none)?,
            (C::StopCapture, [log]) => self.stop_capture(log).await.map(none)?,
            (C::ChangePosition, []) => {
                self.backend
                    .run("SELECT nextval('shardwright_sys.change_position')")
                    .await?
            }
            (C::ReadChanges, [log, width, count]) => {
                self.read_changes(log, width.parse().unwrap_or(0), count.parse().unwrap_or(0))
                    .await?
            }
            (C::ForgetChanges, [log, ids @ ..]) => self.forget_changes(log, ids).await.map(none)?,
            (C::TryAlter, [database, table, body, statement]) => self
                .try_alter(&name(database, table), body, statement)
                .await
                .map(none)?,
            (C::AwaitWriters, [database, table]) => {
                self.backend
                    .configure(&self.variables.for_server(WRITERS_WAIT_S, 0))
                    .await?;
                self.await_writers(&name(database, table), Writers::All)
                    .await
                    .map(none)?
            }
            (C::ExportSnapshot, []) => self.backend.export_snapshot().await?,
            (command, arguments) => self.manage_accounts(command, arguments).await?,
        };
        Ok(Reply::table(&[], rows))
    }

    async fn next_id_row(&mut self, name: &TableName) -> Outcome<Vec<Vec<String>>> {
        let table = self.find_definition(name).await?;
        if table.is_none_or(|table| table.auto_increment().is_none()) {
            return Ok(Vec::new());
        }
        Ok(vec![vec![
            self.advance_ids(name, None, 0, 0).await?.to_string(),
        ]])
    }

    async fn lock_holders(&mut self, names: &[&str]) -> Outcome<Vec<Vec<String>>> {
        let keys = Vec::from_iter(names.iter().map(|name| lock_key(name))).join(", ");
        let sql = format!(
            "SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 1 \
             AND classid::bigint << 32 | objid::bigint IN ({keys})"
        );
        self.backend.run(&sql).await
    }

    async fn table_sizes(&mut self, scope: &[&str]) -> Outcome<Vec<Vec<String>>> {
        let conditions = ["nspname", "relname"]
            .iter()
            .zip(scope)
            .map(|(column, name)| format!(" AND {column} = {}", literal(&stored(name))));
        let mut rows = self
            .backend
            .run(&format!("{TABLE_SIZES}{}", String::from_iter(conditions)))
            .await?;
        for row in &mut rows {
            row.iter_mut()
                .zip(scope)
                .for_each(|(shown, name)| *shown = name.to_string());
        }
        Ok(rows)
    }

    async fn lock(&mut self, name: &str, wait_s: u64) -> Outcome<bool> {
        let sql = format!(
            "SET LOCAL lock_timeout = {}; SELECT pg_advisory_lock({})",
            (wait_s * 1000).max(1),
            lock_key(name)
        );
        match self.backend.run(&sql).await {
            Err(held) if held.is(&SqlState::LOCK_NOT_AVAILABLE) => Ok(false),
            locked => locked.map(|_| true),
        }
    }

    /// Manages the roles of the proxies' accounts, whose only purpose here is that they can be fenced.
    async fn manage_accounts(
        &mut self,
        command: EngineCommand,
        arguments: &[&str],
    ) -> Outcome<Vec<Vec<String>>> {
        let if_role = |exists: &str, name: &str, sql: String| {
            format!(
                "DO {};",
                literal(&format!(
                    "BEGIN IF to_regrole({}) IS {exists} THEN {sql}; END IF; END",
                    literal(&quote(name))
                ))
            )
        };
        let sql = match (command, arguments) {
            (EngineCommand::Accounts, []) => {
                "SELECT rolname FROM pg_roles WHERE starts_with(rolname, 'shardwright_') ORDER BY 1"
                    .to_string()
            }
            (EngineCommand::AccountThreads, names) => format!(
                "SELECT pid FROM pg_stat_activity WHERE usename = ANY({}::name[])",
                list(names)
            ),
            (EngineCommand::LockAccount, [name]) => if_role(
                "NOT NULL",
                name,
                format!("ALTER ROLE {} NOLOGIN", quote(name)),
            ),
            (EngineCommand::DropAccount, [name]) => format!("DROP ROLE IF EXISTS {}", quote(name)),
            (EngineCommand::CreateAccount, [name, password]) => {
                let roles = match AccountName::read(name).map(|account| account.id) {
                    Some(AccountId::OWN) => {
                        "shardwright_rows, pg_signal_backend, pg_read_all_stats"
                    }
                    Some(id) if id.is_ddl() => "shardwright_rows, shardwright_owner",
                    _ => "shardwright_rows",
                };
                // The server gets only the SCRAM verifier, because it may log the statement.
                let verifier = literal(&postgres_protocol::password::scram_sha_256(
                    password.as_bytes(),
                ));
                let create = if_role("NULL", name, format!("CREATE ROLE {}", quote(name)));
                let name = quote(name);
                format!(
                    "{create} ALTER ROLE {name} LOGIN PASSWORD {verifier}; GRANT {roles} TO {name}"
                )
            }
            _ => {
                return Err(Failure::from(wire::Malformed(
                    "the arguments of an engine command",
                )));
            }
        };
        self.backend.run(&format!("{AS_ACCOUNT} {sql}")).await
    }
}
