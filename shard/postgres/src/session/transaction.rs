//! Transactions, savepoints and XA branches. A branch is a prepared transaction in PostgreSQL.

use super::Session;
use super::definitions::is_internal;
use super::statement::has_word;
use crate::backend::Sql;
use crate::failure::{Failure, Outcome, unsupported};
use crate::plans::Plan;
use crate::responder::Reply;
use catalog::TableName;
use errors::PostgresError;
use postgres_sql::argument::Invocation;
use postgres_sql::names::{literal, quote, quote_table};
use shard::Isolation;
use sql::cursor::Cursor;
use sql::{Op, TokenKind};
use std::time::Duration;
use supervisor::Backoff;
use tokio_postgres::error::SqlState;

/// How often a prepared transaction that another session is resolving is tried again.
const BUSY_TRIES: u32 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// The characteristics of a transaction, where they differ from the session's.
#[derive(Debug, Clone, Copy, Default)]
struct Characteristics {
    isolation: Option<Isolation>,
    is_read_only: Option<bool>,
}

/// What a MySQL server would know of the session's transaction, beyond whether it is open.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// From SET TRANSACTION, for the next one.
    next: Characteristics,
    current: Characteristics,
    /// The name of the branch that this session has prepared.
    prepared: Option<String>,
    /// The client's savepoints in lower case, the oldest first.
    savepoints: Vec<String>,
}

/// Reads an XID as the name of a prepared transaction: format, global id and branch qualifier.
fn branch_name(cursor: &mut Cursor<'_>) -> Option<String> {
    let global = cursor.string()?;
    let branch = cursor.eat_op(Op::Comma).then(|| cursor.string())??;
    let format = cursor
        .eat_op(Op::Comma)
        .then(|| cursor.next())?
        .filter(|t| t.kind == TokenKind::Int)?;
    Some(format!(
        "{},{global},{branch}",
        String::from_utf8_lossy(cursor.bytes(format))
    ))
}

fn characteristics(mut cursor: Cursor<'_>) -> Characteristics {
    let mut out = Characteristics::default();
    while !cursor.at_end() {
        if cursor.eat_all(&["ISOLATION", "LEVEL"]) {
            let words = std::iter::from_fn(|| cursor.spelling()).collect::<Vec<_>>();
            out.isolation = Isolation::of(&words.join(" "));
        } else if cursor.eat("READ") {
            out.is_read_only = Some(cursor.eat("ONLY"));
        } else {
            cursor.next();
        }
    }
    out
}

impl Session {
    pub(super) fn is_in_transaction(&self) -> bool {
        self.backend.is_in_transaction() || self.transaction.prepared.is_some()
    }

    /// Checks that a statement on tables may run now, and has the outcome that it has on a MySQL server.
    pub(super) fn admit(&mut self, plan: &Plan, execution: &Invocation<'_>) -> Outcome {
        let cursor = Cursor::new(execution.text, execution.tokens, execution.settings.mode);
        let is_write = plan.is_write || plan.takes_locks && has_word(cursor, "UPDATE");
        let is_exempt =
            self.is_manager() || plan.tables.iter().all(|table| is_internal(&table.name));
        let is_open = self.backend.is_in_transaction();
        let own = if is_open {
            self.transaction.current
        } else {
            self.transaction.next
        };
        if is_write && own.is_read_only.unwrap_or(self.variables.is_read_only) {
            return Err(PostgresError::PostgresReadOnlyTransaction.into());
        }
        let is_exact = match own.isolation.unwrap_or(self.variables.isolation) {
            Isolation::ReadUncommitted | Isolation::ReadCommitted => true,
            Isolation::RepeatableRead => !plan.takes_locks,
            Isolation::Serializable => !plan.takes_locks && !is_open,
        };
        if !is_exact && !is_exempt {
            return Err(PostgresError::PostgresIsolation {
                shard: self.login.shard.to_string(),
            }
            .into());
        }
        Ok(())
    }

    /// Starts a transaction if autocommit is off and none is open.
    pub(super) async fn begin_unless_autocommit(&mut self) -> Outcome {
        if self.dialect.is_autocommit || self.is_in_transaction() {
            return Ok(());
        }
        self.begin(Cursor::new(b"", &[], self.variables.settings.mode))
            .await
    }

    /// Ends the effect of SET TRANSACTION, after a statement that was its own transaction.
    pub(super) fn forget_next_transaction(&mut self) {
        self.transaction.next = Characteristics::default();
    }

    /// Runs a transaction control statement; `None` if it is none.
    pub(super) async fn control_transaction(
        &mut self,
        mut cursor: Cursor<'_>,
    ) -> Option<Outcome<Reply>> {
        let done = if cursor.eat_all(&["SET", "TRANSACTION"]) {
            self.transaction.next = characteristics(cursor);
            Ok(())
        } else if cursor.eat_all(&["START", "TRANSACTION"])
            || cursor.eat_all(&["XA", "START"])
            || cursor.rest().len() == 1 && cursor.eat("BEGIN")
        {
            self.begin(cursor).await
        } else if cursor.eat_all(&["XA", "RECOVER"]) {
            return Some(self.prepared_branches().await);
        } else if cursor.eat_all(&["XA", "DECIDE"]) {
            self.decide(cursor).await
        } else if cursor.eat("XA") {
            self.end_branch(cursor).await
        } else if cursor.eat("SAVEPOINT") {
            self.savepoint("SAVEPOINT", cursor).await
        } else if cursor.eat_all(&["ROLLBACK", "TO", "SAVEPOINT"]) {
            self.savepoint("ROLLBACK TO", cursor).await
        } else if cursor.eat_all(&["RELEASE", "SAVEPOINT"]) {
            self.savepoint("RELEASE", cursor).await
        } else if let Some(verb) = cursor
            .eat_one(&["COMMIT", "ROLLBACK"])
            .filter(|_| cursor.at_end())
        {
            self.forget_next_transaction();
            self.backend.end(verb).await
        } else if cursor.eat_all(&["LOCK", "TABLES"]) {
            self.lock_tables(cursor).await
        } else if cursor.eat_all(&["UNLOCK", "TABLES"]) {
            if self.is_privileged() {
                self.backend.end("COMMIT").await
            } else {
                Ok(())
            }
        } else {
            return None;
        };
        Some(done.map(|()| Reply::done()))
    }

    async fn begin(&mut self, cursor: Cursor<'_>) -> Outcome {
        self.backend.end("COMMIT").await?;
        self.refresh_variables().await?;
        let next = std::mem::take(&mut self.transaction.next);
        let isolation = next.isolation.unwrap_or(self.variables.isolation);
        let is_read_only = characteristics(cursor).is_read_only.or(next.is_read_only);
        self.transaction = Transaction {
            current: Characteristics {
                isolation: Some(isolation),
                is_read_only,
            },
            ..Transaction::default()
        };
        let wants_snapshot = (0..cursor.rest().len()).any(|n| cursor.is_word_at(n, "SNAPSHOT"));
        let sql = match isolation {
            Isolation::RepeatableRead if wants_snapshot => {
                "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT"
            }
            Isolation::RepeatableRead => "BEGIN ISOLATION LEVEL REPEATABLE READ",
            _ => "BEGIN",
        };
        self.backend.begin(sql).await
    }

    async fn savepoint(&mut self, verb: &str, mut cursor: Cursor<'_>) -> Outcome {
        let name = cursor.spelling().unwrap_or_default().to_lowercase();
        if verb == "SAVEPOINT" {
            self.begin_unless_autocommit().await?;
        }
        let is_open = self.backend.is_in_transaction();
        let known = &mut self.transaction.savepoints;
        let position = known
            .iter()
            .rposition(|other| *other == name)
            .filter(|_| is_open);
        let mut sql = format!("{verb} {}", quote(&format!("client {name}")));
        match (verb, position) {
            ("SAVEPOINT", _) if !is_open => return Ok(()),
            // PostgreSQL would keep the older one, and a subtransaction for it.
            ("SAVEPOINT", Some(at)) if at + 1 == known.len() => {
                sql = format!("{}; {sql}", sql.replacen(verb, "RELEASE", 1))
            }
            ("SAVEPOINT", older) => {
                older.iter().for_each(|at| known[*at] = String::new());
                known.push(name);
            }
            (_, None) => return Err(PostgresError::PostgresUnknownSavepoint { name }.into()),
            (_, Some(at)) => known.truncate(at + usize::from(verb != "RELEASE")),
        }
        self.backend.run_on_savepoints(&sql).await
    }

    async fn prepared_branches(&mut self) -> Outcome<Reply> {
        let names = self
            .backend
            .run("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()")
            .await?;
        let row = |name: &String| {
            let (format, rest) = name.split_once(',')?;
            let (global, branch) = rest.split_once(',')?;
            Some(vec![
                format.to_string(),
                global.len().to_string(),
                branch.len().to_string(),
                format!("{global}{branch}"),
            ])
        };
        let columns = ["formatID", "gtrid_length", "bqual_length", "data"];
        Ok(Reply::table(
            &columns,
            names.iter().flatten().filter_map(row).collect(),
        ))
    }

    /// Records the coordinator's decision on a distributed transaction: its id in hexadecimal, and the state.
    async fn decide(&mut self, mut cursor: Cursor<'_>) -> Outcome {
        let values = [
            cursor.string(),
            cursor.eat_op(Op::Comma).then(|| cursor.string()).flatten(),
        ];
        let sql = "INSERT INTO shardwright_sys.branch (gid, state, decided) \
                   VALUES (decode($1, 'hex'), $2, date_trunc('second', clock_timestamp()))";
        self.backend
            .query(Sql::Internal(sql), &values)
            .await
            .map(drop)
    }

    async fn end_branch(&mut self, mut cursor: Cursor<'_>) -> Outcome {
        let verb = cursor.eat_one(&["NAME", "END", "PREPARE", "COMMIT", "ROLLBACK"]);
        let (verb, name) = verb
            .zip(branch_name(&mut cursor))
            .ok_or_else(|| unsupported("this XA statement"))?;
        let is_own = self.transaction.prepared.as_ref() == Some(&name);
        match (verb, self.backend.is_in_transaction()) {
            ("NAME" | "END", _) => Ok(()),
            ("PREPARE", true) => {
                self.backend
                    .end(&format!("PREPARE TRANSACTION {}", literal(&name)))
                    .await?;
                self.transaction.prepared = Some(name);
                Ok(())
            }
            (_, true) => self.backend.end(verb).await,
            // A deadlock has rolled the branch back.
            ("ROLLBACK", false)
                if self.transaction.current.isolation.take().is_some() && !is_own =>
            {
                Ok(())
            }
            ("PREPARE", false) => Err(PostgresError::PostgresUnknownBranch.into()),
            (_, false) => {
                self.resolve(&format!("{verb} PREPARED {}", literal(&name)), is_own)
                    .await
            }
        }
    }

    /// Commits or rolls back a prepared transaction.
    async fn resolve(&mut self, sql: &str, is_own: bool) -> Outcome {
        let mut retries = Backoff::fixed(BUSY_PAUSE).attempts(BUSY_TRIES);
        while retries.next_attempt().await {
            match self.backend.run(sql).await {
                Err(busy) if busy.is(&SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE) => {}
                // Unlike a MySQL server, PostgreSQL lets recovery apply the decision while the owner is
                // connected.
                Err(gone) if gone.is(&SqlState::UNDEFINED_OBJECT) && !is_own => break,
                Err(other) if !other.is(&SqlState::UNDEFINED_OBJECT) => return Err(other),
                _ => {
                    self.transaction.prepared.take_if(|_| is_own);
                    return Ok(());
                }
            }
        }
        Err(PostgresError::PostgresUnknownBranch.into())
    }

    /// Locks tables for a schema change or a cutover, until UNLOCK TABLES or the next schema change.
    async fn lock_tables(&mut self, mut cursor: Cursor<'_>) -> Outcome {
        if !self.is_privileged() {
            return Err(unsupported("LOCK TABLES"));
        }
        self.backend.end("COMMIT").await?;
        self.refresh_variables().await?;
        let mut names = Vec::<TableName>::new();
        while let Some(name) = cursor.object_name() {
            names.push(self.full_name(&name)?);
            cursor.eat_one(&["READ", "WRITE"]);
            if !cursor.eat_op(Op::Comma) {
                break;
            }
        }
        let wait = if cursor.eat("NOWAIT") { " NOWAIT" } else { "" };
        self.backend
            .configure(&self.variables.for_server(self.variables.lock_wait_s[1], 0))
            .await?;
        let list = Vec::from_iter(names.iter().map(quote_table)).join(", ");
        let locked = self
            .backend
            .begin(&format!("BEGIN; LOCK TABLE {list}{wait}"))
            .await;
        locked.map_err(|failure| match names.first() {
            Some(name) if failure.is_outdated() => Failure::from(
                errors::ClientError::no_such_table(&name.database, &name.table),
            ),
            _ => failure,
        })
    }
}
