//! The PostgreSQL connection of a session, with MySQL's rule that a failed statement leaves its transaction
//! usable. PostgreSQL would fail all later statements, and turn COMMIT into a silent ROLLBACK.

use crate::failure::{Failure, Outcome};
use crate::server::Connection;
use bytes::BytesMut;
use futures_util::future::join;
use lru::LruCache;
use postgres_sql::translate::PgQuery;
use std::num::NonZeroUsize;
use tokio_postgres::types::{Format, IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Row, RowStream, Statement};

/// Prepared statements per connection.
const PREPARED_MAX: NonZeroUsize = NonZeroUsize::new(256).unwrap();

/// A parameter in its text form, whatever its type.
#[derive(Debug)]
struct Text<'a>(Option<&'a str>);

impl ToSql for Text<'_> {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        out.extend_from_slice(self.0.unwrap_or_default().as_bytes());
        Ok(if self.0.is_some() {
            IsNull::No
        } else {
            IsNull::Yes
        })
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}

/// A statement with the types of its parameters. Without them, every parameter must occur in the text.
#[derive(Clone, Copy)]
pub(crate) enum Sql<'a> {
    Translated(&'a PgQuery),
    Internal(&'a str),
    /// All parameters are arrays of text.
    OnArrays(&'a str, usize),
}

impl Sql<'_> {
    fn text(&self) -> &str {
        match self {
            Sql::Translated(query) => &query.sql,
            Sql::Internal(sql) | Sql::OnArrays(sql, _) => sql,
        }
    }

    fn types(&self) -> Vec<Type> {
        use Type as T;
        let known = [
            ("bigint", T::INT8, T::INT8_ARRAY),
            ("numeric", T::NUMERIC, T::NUMERIC_ARRAY),
            ("float8", T::FLOAT8, T::FLOAT8_ARRAY),
            ("bytea", T::BYTEA, T::BYTEA_ARRAY),
            ("timestamp", T::TIMESTAMP, T::TIMESTAMP_ARRAY),
            ("interval", T::INTERVAL, T::INTERVAL_ARRAY),
        ];
        let named = |name: String| {
            let found = known.iter().find(|(own, ..)| name.starts_with(own));
            let (one, many) = found.map_or((T::TEXT, T::TEXT_ARRAY), |(_, one, many)| {
                (one.clone(), many.clone())
            });
            if name.ends_with("[]") { many } else { one }
        };
        match self {
            Sql::Translated(query) => query
                .bindings
                .iter()
                .map(|binding| named(binding.type_name()))
                .collect(),
            Sql::Internal(_) => Vec::new(),
            Sql::OnArrays(_, count) => vec![T::TEXT_ARRAY; *count],
        }
    }
}

/// How far a transaction protects the running statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// No transaction is open.
    Idle,
    /// The transaction consists of the running statement.
    Implicit,
    /// A client's transaction, in which the running statement has sent nothing.
    Open { has_previous_savepoint: bool },
    /// A client's transaction, in which the running statement has its savepoint.
    Protected,
}

/// A connection with its transaction and prepared statements.
pub(crate) struct Backend {
    pub connection: Connection,
    state: State,
    prepared: LruCache<String, Statement>,
    /// The last SET statements, if they are still in effect, and whether a rollback would undo them.
    settings: Option<(String, bool)>,
}

impl Backend {
    pub(crate) fn new(connection: Connection) -> Self {
        Self {
            connection,
            state: State::Idle,
            prepared: LruCache::new(PREPARED_MAX),
            settings: None,
        }
    }

    pub(crate) fn is_in_transaction(&self) -> bool {
        self.state != State::Idle
    }

    /// Runs `request` in the same round trip as the statement's savepoint, if that is still to be set.
    async fn protected<T>(
        &mut self,
        request: impl AsyncFnOnce(&Connection) -> Result<T, tokio_postgres::Error>,
    ) -> Outcome<T> {
        let State::Open {
            has_previous_savepoint: has_previous,
        } = self.state
        else {
            return Ok(request(&self.connection).await?);
        };
        let sql = if has_previous {
            "RELEASE statement; SAVEPOINT statement"
        } else {
            "SAVEPOINT statement"
        };
        let (savepoint, done) = join(
            self.connection.client.batch_execute(sql),
            request(&self.connection),
        )
        .await;
        if let Err(error) = savepoint {
            // A rollback to the previous savepoint would silently undo another statement.
            self.end("ROLLBACK").await?;
            return Err(error.into());
        }
        self.state = State::Protected;
        Ok(done?)
    }

    /// Runs statements without parameters, and returns their rows.
    pub(crate) async fn run(&mut self, sql: &str) -> Outcome<Vec<Vec<String>>> {
        self.protected(async |connection| connection.rows(sql).await)
            .await
    }

    /// Runs a statement, and returns the first value of its result.
    pub(crate) async fn value(&mut self, sql: &str) -> Outcome<Option<String>> {
        Ok(self.run(sql).await?.into_iter().flatten().next())
    }

    async fn prepare(&mut self, sql: Sql<'_>) -> Outcome<Statement> {
        if let Some(statement) = self.prepared.get(sql.text()) {
            return Ok(statement.clone());
        }
        let text = sql.text();
        let types = sql.types();
        let statement = self
            .protected(async |c| c.client.prepare_typed(text, &types).await)
            .await?;
        self.prepared.put(text.to_string(), statement.clone());
        Ok(statement)
    }

    /// Starts a statement. Its rows must be read or dropped before the next request.
    pub(crate) async fn stream(
        &mut self,
        sql: Sql<'_>,
        parameters: &[Option<String>],
    ) -> Outcome<RowStream> {
        let statement = self.prepare(sql).await?;
        let parameters = parameters.iter().map(|value| Text(value.as_deref()));
        self.protected(async |c| c.client.query_raw(&statement, parameters).await)
            .await
    }

    /// Runs a statement, and returns its rows and the number of rows that it has affected.
    pub(crate) async fn query(
        &mut self,
        sql: Sql<'_>,
        parameters: &[Option<String>],
    ) -> Outcome<(Vec<Row>, u64)> {
        use futures_util::TryStreamExt;
        let mut stream = std::pin::pin!(self.stream(sql, parameters).await?);
        let mut rows = Vec::new();
        while let Some(row) = stream.try_next().await? {
            rows.push(row);
        }
        Ok((rows, stream.rows_affected().unwrap_or(0)))
    }

    /// Applies SET statements unless they are in effect.
    pub(crate) async fn configure(&mut self, settings: &str) -> Outcome {
        if self
            .settings
            .as_ref()
            .is_none_or(|(known, _)| known != settings)
        {
            self.settings = None;
            self.run(settings).await?;
            self.settings = Some((settings.to_string(), self.is_in_transaction()));
        }
        Ok(())
    }

    /// Starts a client's transaction with this BEGIN statement.
    pub(crate) async fn begin(&mut self, sql: &str) -> Outcome {
        self.state = State::Implicit;
        self.run(sql).await?;
        self.state = State::Open {
            has_previous_savepoint: false,
        };
        Ok(())
    }

    /// Starts a read-only transaction, and returns the name of its snapshot.
    pub(crate) async fn export_snapshot(&mut self) -> Outcome<Vec<Vec<String>>> {
        self.state = State::Implicit;
        let name = self
            .run("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT pg_export_snapshot()")
            .await?;
        self.state = State::Open {
            has_previous_savepoint: false,
        };
        Ok(name)
    }

    /// Makes the running statement atomic and lets it keep its locks, if it has no transaction.
    pub(crate) async fn begin_implicit(&mut self) -> Outcome {
        if self.state == State::Idle {
            self.state = State::Implicit;
            self.run("BEGIN").await?;
        }
        Ok(())
    }

    /// Runs a statement on the client's savepoints, which must not be nested in that of a statement.
    pub(crate) async fn run_on_savepoints(&mut self, sql: &str) -> Outcome {
        let has_own = matches!(
            self.state,
            State::Open {
                has_previous_savepoint: true
            } | State::Protected
        );
        let release = if has_own { "RELEASE statement; " } else { "" };
        self.settings.take_if(|(_, is_undone)| *is_undone);
        // A failure ends the transaction.
        self.state = State::Implicit;
        self.run(&format!("{release}{sql}")).await?;
        self.state = State::Open {
            has_previous_savepoint: false,
        };
        Ok(())
    }

    /// Ends the transaction with COMMIT, ROLLBACK or PREPARE TRANSACTION. After an error it is rolled back.
    pub(crate) async fn end(&mut self, sql: &str) -> Outcome {
        if std::mem::replace(&mut self.state, State::Idle) == State::Idle {
            return Ok(());
        }
        let ended = self.connection.client.batch_execute(sql).await;
        if ended.is_err() || sql == "ROLLBACK" {
            self.settings.take_if(|(_, is_undone)| *is_undone);
        }
        self.settings
            .iter_mut()
            .for_each(|(_, is_undone)| *is_undone = false);
        if ended.is_err() {
            let again = self.connection.client.batch_execute("ROLLBACK").await;
            again.map_err(|error| Failure::Lost(error.to_string()))?;
        }
        Ok(ended?)
    }

    /// Ends a statement that has succeeded.
    pub(crate) async fn finish_statement(&mut self) -> Outcome {
        match self.state {
            State::Implicit => return self.end("COMMIT").await,
            State::Protected => {
                self.state = State::Open {
                    has_previous_savepoint: true,
                }
            }
            State::Idle | State::Open { .. } => {}
        }
        Ok(())
    }

    /// Undoes a statement that has failed, or its whole transaction if a MySQL server would.
    pub(crate) async fn undo_statement(&mut self, failure: &Failure) -> Outcome {
        match self.state {
            _ if matches!(failure, Failure::Lost(_)) => Ok(()),
            State::Implicit => self.end("ROLLBACK").await,
            _ if failure.ends_transaction() => self.end("ROLLBACK").await,
            State::Protected => {
                self.settings.take_if(|(_, is_undone)| *is_undone);
                let undone = self.run("ROLLBACK TO statement").await;
                self.state = State::Open {
                    has_previous_savepoint: true,
                };
                // A late KILL can hit the rollback too.
                if undone.is_err() {
                    self.end("ROLLBACK").await
                } else {
                    Ok(())
                }
            }
            State::Idle | State::Open { .. } => Ok(()),
        }
    }
}
