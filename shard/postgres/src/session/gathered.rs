//! Runs a statement that is not translated: copies the rows that it needs into temporary tables on the
//! dialect shard, and runs it there. A write locks the rows first, and its changes are applied to PostgreSQL.

use super::Session;
use super::write_back::Target;
use crate::backend::Sql;
use crate::dialect::RowDelivery;
use crate::failure::{Failure, Outcome, unsupported};
use crate::plans::Plan;
use crate::request::Request;
use crate::responder::Reply;
use errors::PostgresError;
use futures_util::TryStreamExt;
use postgres_sql::argument::Invocation;
use postgres_sql::gather::{self, PgGather, Pushdown};
use postgres_sql::{Obstacle, PgRow, PgTable, syntax};
use std::ops::Range;
use tokio_postgres::Row;

/// Limit on the rows that one statement copies. Those of a write's target stay in memory.
const GATHER_MIB: u64 = 256;
/// How often rows may be replaced while a statement waits for their locks.
const LOCK_PASSES_MAX: u32 = 1_000;
/// What a value costs beyond its text.
const VALUE_BYTES: usize = 8;
/// The rows that are read before they are copied.
const BATCH_BYTES: usize = 1 << 20;

/// What a translated INSERT has done before it found a key taken.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// Its rows.
    pub rows: Vec<PgRow>,
    /// The ids that it has reserved.
    pub ids: Option<Range<u64>>,
}

/// Decodes a row of a gather: the position of its table, its ctid, and its values.
pub(super) fn decode<'t>(
    row: &Row,
    table_at: impl Fn(usize) -> Option<&'t PgTable>,
) -> Outcome<(usize, String, PgRow)> {
    let position = row.try_get::<_, &str>(0)?.parse().unwrap_or(usize::MAX);
    let table = table_at(position).ok_or(wire::Malformed("the table of a row"))?;
    let values = table
        .columns
        .iter()
        .zip(row.try_get::<_, Vec<Option<&str>>>(2)?);
    Ok((
        position,
        row.try_get(1)?,
        values
            .map(|(c, value)| value.map(|v| c.kind.canonical(v)))
            .collect(),
    ))
}

impl Session {
    pub(super) async fn run_gathered(
        &mut self,
        request: &Request<'_>,
        execution: &Invocation<'_>,
        plan: &Plan,
        attempt: Attempt,
        why: Obstacle,
    ) -> Outcome<Reply> {
        let statement = syntax::parse(execution);
        let mut pushdown = Pushdown::All;
        let was_open = self.backend.is_in_transaction();
        let targets = loop {
            let gather =
                gather::plan(execution, &statement, &plan.tables, pushdown).map_err(unsupported)?;
            if plan.takes_locks {
                self.backend.begin_implicit().await?;
            }
            let copied = async {
                if let Some(locking) = &gather.locking {
                    let parameters = locking.parameters(execution).map_err(Failure::Declined)?;
                    self.lock_rows(Sql::Translated(locking), &parameters)
                        .await?;
                }
                self.copy(execution, &gather, why.clone()).await
            };
            match copied.await {
                Err(failure)
                    if pushdown == Pushdown::All
                        && failure.needs_dialect()
                        && !failure.is_outdated() =>
                {
                    self.dialect.clean_up(&self.variables.restore).await?;
                    self.start_over(plan, failure, was_open).await?;
                    pushdown = Pushdown::Infallible;
                }
                copied => break copied?,
            }
        };
        if targets.is_empty() {
            return self.evaluate(request, RowDelivery::Streamed).await;
        }
        let mark = self.responder.mark();
        let done = self
            .write(request, execution, &statement, targets, attempt)
            .await;
        if done.is_err() {
            // The rows of RETURNING must not precede the error.
            self.responder.rewind(mark);
        }
        done
    }

    /// Repeats a locking query until no row of its result starts with NULL, which reports a missed row. Each
    /// pass keeps the locks of the previous ones.
    pub(super) async fn lock_rows(
        &mut self,
        sql: Sql<'_>,
        parameters: &[Option<String>],
    ) -> Outcome<Vec<Row>> {
        for _ in 0..LOCK_PASSES_MAX {
            let (rows, _) = self.backend.query(sql, parameters).await?;
            if rows.iter().all(|row| row.try_get::<_, &str>(0).is_ok()) {
                return Ok(rows);
            }
        }
        let shard = self.login.shard.to_string();
        Err(PostgresError::PostgresLockTimeout { shard }.into())
    }

    /// Runs the statement on the temporary tables, and keeps its warnings.
    pub(super) async fn evaluate(
        &mut self,
        request: &Request<'_>,
        delivery: RowDelivery,
    ) -> Outcome<Reply> {
        let status = self.status();
        let reply = self
            .dialect
            .relay(request, &mut self.responder, status, delivery)
            .await?;
        let has_warnings = matches!(&reply, Reply::Ok(ok) if ok.warnings > 0)
            || matches!(&reply, Reply::Rows(_, end) if end.warnings > 0);
        self.conditions = Some(if has_warnings {
            self.dialect.session().warnings().await?
        } else {
            Vec::new()
        });
        Ok(reply)
    }

    /// Copies the tables that the statement only reads, and returns the rows of the others.
    async fn copy(
        &mut self,
        execution: &Invocation<'_>,
        gather: &PgGather,
        why: Obstacle,
    ) -> Outcome<Vec<Target>> {
        let restore = &self.variables.clone().restore;
        let parameters = gather
            .query
            .parameters(execution)
            .map_err(Failure::Declined)?;
        let query = Sql::Translated(&gather.query);
        let mut stream = std::pin::pin!(self.backend.stream(query, &parameters).await?);
        let tables = gather.tables.iter();
        let mut all = Vec::from_iter(tables.map(|(table, _)| Target::new(table.clone())));
        for (table, _) in gather.tables.iter().filter(|(_, is_target)| !is_target) {
            self.dialect
                .create(restore, &table.name, &table.temporary_table(None));
        }
        let mut bytes = 0;
        let mut copied = 0;
        loop {
            let next = stream.try_next().await?;
            if let Some(row) = &next {
                let (position, ctid, row) = decode(row, |n| Some(&*gather.tables.get(n)?.0))?;
                bytes += row
                    .iter()
                    .map(|value| VALUE_BYTES + value.as_ref().map_or(0, String::len))
                    .sum::<usize>();
                all[position].rows.push((ctid, row));
            }
            if bytes as u64 > GATHER_MIB << 20 {
                let shard = self.login.shard.to_string();
                let why = why.0;
                return Err(PostgresError::PostgresGatherLimit {
                    shard,
                    mib: GATHER_MIB,
                    why,
                }
                .into());
            }
            if next.is_some() && bytes - copied < BATCH_BYTES {
                continue;
            }
            copied = bytes;
            for (source, _) in all
                .iter_mut()
                .zip(&gather.tables)
                .filter(|(_, (_, is_target))| !is_target)
            {
                let table = &source.table;
                let rows = std::mem::take(&mut source.rows);
                self.dialect
                    .load(
                        restore,
                        &table.name,
                        &table.columns,
                        rows.iter().map(|(_, row)| row),
                        None,
                    )
                    .await?;
            }
            if next.is_none() {
                let targets = all
                    .into_iter()
                    .zip(&gather.tables)
                    .filter(|(_, (_, is_target))| *is_target);
                return Ok(targets.map(|(target, _)| target).collect());
            }
        }
    }
}
