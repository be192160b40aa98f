//! Applies a write that has run on temporary tables to PostgreSQL.
//!
//! The temporary tables lack the rows with which new keys collide, because those keys are unknown beforehand.
//! When PostgreSQL finds a key taken, its row is locked and added, and the statement runs again. So the
//! dialect shard decides what IGNORE, REPLACE and upserts do, and words the error.

use super::Session;
use super::gathered::{Attempt, decode};
use super::translated::next_id;
use crate::backend::Sql;
use crate::dialect::RowDelivery;
use crate::failure::{Outcome, unsupported};
use crate::request::Request;
use crate::responder::Reply;
use catalog::SameName;
use errors::PostgresError;
use postgres_sql::argument::Invocation;
use postgres_sql::names::{array, literal, quote_table};
use postgres_sql::syntax::{InsertTree, SyntaxTree};
use postgres_sql::{PgRow, PgTable, apply};
use sql::{Op, TokenKind};
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::rc::Rc;
use tokio_postgres::error::SqlState;

/// How often a statement runs, while concurrent writers take its keys or ids.
const RUNS_MAX: u32 = 20;
/// Rows per INSERT.
const BATCH_ROWS: usize = 1000;

/// The locked rows of a table that the statement may change, each with its ctid.
pub(super) struct Target {
    pub table: Rc<PgTable>,
    pub rows: Vec<(String, PgRow)>,
    /// False if the rows are recognized by their values. REPLACE counts an equal row only once, and a row
    /// number would make it differ.
    is_numbered: bool,
}

/// What a statement has done to a target.
#[derive(Default)]
struct Changes {
    /// Positions in the target's rows.
    deleted: Vec<usize>,
    updated: Vec<(usize, PgRow)>,
    inserted: Vec<PgRow>,
}

impl Changes {
    fn written(&self) -> Vec<&PgRow> {
        self.updated
            .iter()
            .map(|(_, row)| row)
            .chain(&self.inserted)
            .collect()
    }
}

impl Target {
    pub(super) fn new(table: Rc<PgTable>) -> Self {
        Self {
            table,
            rows: Vec::new(),
            is_numbered: true,
        }
    }

    fn changes(&self, after: Vec<(Option<usize>, PgRow)>) -> Changes {
        let mut changes = Changes::default();
        let mut is_kept = vec![false; self.rows.len()];
        let mut by_values = HashMap::<_, Vec<_>>::new();
        for (n, (_, row)) in self.rows.iter().enumerate().filter(|_| !self.is_numbered) {
            by_values.entry(row).or_default().push(n);
        }
        for (number, row) in after {
            let number = number.or_else(|| by_values.get_mut(&row)?.pop());
            let Some(n) = number.filter(|n| *n < self.rows.len()) else {
                changes.inserted.push(row);
                continue;
            };
            is_kept[n] = true;
            changes
                .updated
                .extend((row != self.rows[n].1).then_some((n, row)));
        }
        changes
            .deleted
            .extend((0..is_kept.len()).filter(|n| !is_kept[*n]));
        changes
    }
}

/// Returns true if an upsert's row may have had a key that it lacks in the end, because a later row of the
/// same statement has replaced or updated it. A stored row with that key would go unnoticed.
fn may_hide_keys(execution: &Invocation<'_>, insert: &InsertTree, table: &PgTable) -> bool {
    let is_generated = |column: usize| {
        let column = &table.columns[column];
        let listed = insert.columns.as_ref();
        column.is_auto_increment
            && listed.is_some_and(|names| !names.iter().any(|name| name.is_name(&column.name)))
    };
    let keys = Vec::from_iter(
        table
            .unique_keys()
            .filter(|key| !key.parts.iter().any(|part| is_generated(part.column))),
    );
    let is_assigned = |pair: &[sql::Token]| {
        let column =
            sql::ident::spelling_of(execution.text, pair[0]).and_then(|name| table.position(&name));
        pair[1].kind == TokenKind::Op(Op::Eq)
            && keys
                .iter()
                .flat_map(|key| &key.parts)
                .any(|part| Some(part.column) == column)
    };
    insert.is_upsert
        && (keys.len() > 1
            || execution.tokens[insert.rest.clone()]
                .windows(2)
                .any(is_assigned))
}

impl Session {
    pub(super) async fn write(
        &mut self,
        request: &Request<'_>,
        execution: &Invocation<'_>,
        statement: &SyntaxTree,
        mut targets: Vec<Target>,
        attempt: Attempt,
    ) -> Outcome<Reply> {
        let table = targets[0].table.clone();
        let generates_ids = !matches!(statement, SyntaxTree::Update(..) | SyntaxTree::Delete(..))
            && table.auto_increment().is_some();
        if generates_ids && targets.len() > 1 {
            return Err(unsupported("this syntax in a write on several tables"));
        }
        let mut ids = match attempt.ids {
            None if generates_ids => self
                .advance_ids(&table.name, None, 0, 0)
                .await
                .map(|next| next..next)?,
            reserved => reserved.unwrap_or(1..1),
        };
        self.prepare_target(&mut targets[0], execution, &attempt.rows)
            .await?;
        let is_assignment = |token: &sql::Token| token.kind == TokenKind::Op(Op::Assign);
        let mark = self.responder.mark();
        let mut fruitless = 0;
        for run in 0..RUNS_MAX {
            if run > 0 && execution.tokens.iter().any(is_assignment) {
                return Err(unsupported(
                    "assigning user variables in a write that finds a key taken",
                ));
            }
            self.responder.rewind(mark);
            let (reply, changes) = self.run_on_targets(request, &targets, ids.start).await?;
            if let (SyntaxTree::Insert(insert), 0, Reply::Ok(ok)) = (statement, run, &reply)
                && attempt.rows.is_empty()
                && ok.affected_rows > changes[0].inserted.len() as u64
                && may_hide_keys(execution, insert, &table)
            {
                return Err(unsupported(
                    "an upsert whose own rows collide, on a table with several unique keys",
                ));
            }
            if generates_ids
                && !self
                    .claim_ids(&table, &mut ids, changes[0].inserted.len())
                    .await?
            {
                continue;
            }
            self.backend.run("SAVEPOINT changes").await?;
            let is_reversed = fruitless % 2 == 1;
            match self.apply(&targets, &changes, is_reversed).await {
                Err(taken) if taken.is(&SqlState::UNIQUE_VIOLATION) => {
                    self.backend.run("ROLLBACK TO changes").await?
                }
                applied => return applied.map(|()| reply),
            };
            let mut found = 0;
            for (target, changes) in targets.iter_mut().zip(&changes) {
                found += self.add_collisions(target, &changes.written()).await?;
            }
            // The row has gone again, or the statement's own rows take each other's keys in another order.
            fruitless += usize::from(found == 0);
        }
        Err(PostgresError::PostgresDuplicate {
            table: table.name.quoted(),
        }
        .into())
    }

    /// Adds the rows with which those of a translated INSERT collide, and decides how rows are recognized.
    async fn prepare_target(
        &mut self,
        target: &mut Target,
        execution: &Invocation<'_>,
        rows: &[PgRow],
    ) -> Outcome {
        let c = sql::cursor::Cursor::new(execution.text, execution.tokens, execution.settings.mode);
        if c.is_word("REPLACE") {
            // In a referenced table, a server deletes even an equal row.
            let table = literal(&quote_table(&target.table.name));
            let sql = format!("SELECT 1 FROM pg_constraint WHERE confrelid = {table}::regclass");
            target.is_numbered = !self.backend.run(&sql).await?.is_empty();
        }
        self.add_collisions(target, &Vec::from_iter(rows))
            .await
            .map(drop)
    }

    async fn run_on_targets(
        &mut self,
        request: &Request<'_>,
        targets: &[Target],
        next_id: u64,
    ) -> Outcome<(Reply, Vec<Changes>)> {
        let restore = &self.variables.clone().restore;
        for Target {
            table,
            rows,
            is_numbered,
        } in targets
        {
            self.dialect
                .create(restore, &table.name, &table.temporary_table(Some(next_id)));
            self.dialect
                .load(
                    restore,
                    &table.name,
                    &table.columns,
                    rows.iter().map(|(_, row)| row),
                    is_numbered.then_some(0),
                )
                .await?;
        }
        let reply = self.evaluate(request, RowDelivery::Buffered).await?;
        let mut changes = Vec::new();
        for target in targets {
            changes.push(
                target.changes(
                    self.dialect
                        .read(restore, &target.table.name, &target.table.columns)
                        .await?,
                ),
            );
        }
        Ok((reply, changes))
    }

    /// Reserves the ids that the statement has used beyond `ids`. If another session has taken some, reserves
    /// others for the next run, and returns false.
    async fn claim_ids(
        &mut self,
        table: &PgTable,
        ids: &mut Range<u64>,
        rows: usize,
    ) -> Outcome<bool> {
        let shown = self
            .dialect
            .copying(&self.variables.restore)
            .table_definition(&table.name.quoted())
            .await?;
        let end = PgTable::parse(&table.name, &shown)
            .map_err(unsupported)?
            .next_id;
        if end <= ids.end || self.advance_ids(&table.name, Some(ids.end), 0, end).await? == ids.end
        {
            ids.end = ids.end.max(end);
            return Ok(true);
        }
        // An explicit id may be far ahead. A server reserves up to twice the ids that it needs.
        self.advance_ids(&table.name, None, 0, end).await?;
        let count = (end - ids.start).min(2 * rows as u64 + (1 << 8));
        let first = self.advance_ids(&table.name, None, count, 0).await?;
        *ids = first..first + count;
        Ok(false)
    }

    /// Locks the stored rows that have a unique key of one of `rows`, and returns how many are new to the
    /// target.
    async fn add_collisions(&mut self, target: &mut Target, rows: &[&PgRow]) -> Outcome<usize> {
        let table = target.table.clone();
        let before = target.rows.len();
        let mut known: HashSet<String> = target.rows.iter().map(|(ctid, _)| ctid.clone()).collect();
        for some in rows.chunks(BATCH_ROWS) {
            let columns = apply::columns_of(&table, some);
            for sql in apply::collisions(&table) {
                for row in self
                    .lock_rows(Sql::OnArrays(&sql, columns.len()), &columns)
                    .await?
                {
                    let (_, ctid, row) = decode(&row, |_| Some(&*table))?;
                    target
                        .rows
                        .extend(known.insert(ctid.clone()).then_some((ctid, row)));
                }
            }
        }
        Ok(target.rows.len() - before)
    }

    async fn apply(
        &mut self,
        targets: &[Target],
        changes: &[Changes],
        is_reversed: bool,
    ) -> Outcome {
        for (Target { table, rows, .. }, changes) in targets.iter().zip(changes) {
            if !changes.deleted.is_empty() {
                let ctids = [Some(array(
                    changes.deleted.iter().map(|n| Some(&rows[*n].0)),
                ))];
                let (_, count) = self
                    .backend
                    .query(Sql::OnArrays(&apply::delete(table), 1), &ctids)
                    .await?;
                check_count(count, changes.deleted.len())?;
            }
            let mut updated = Vec::from_iter(&changes.updated);
            if is_reversed {
                updated.reverse();
            }
            for (n, new) in updated {
                let (ctid, old) = &rows[*n];
                let columns = Vec::from_iter((0..new.len()).filter(|c| new[*c] != old[*c]));
                let parameters = Vec::from_iter(
                    [Some(ctid.clone())]
                        .into_iter()
                        .chain(columns.iter().map(|c| new[*c].clone())),
                );
                check_count(
                    self.backend
                        .query(Sql::Internal(&apply::update(table, &columns)), &parameters)
                        .await?
                        .1,
                    1,
                )?;
            }
            for some in changes.inserted.chunks(BATCH_ROWS) {
                let columns = apply::columns_of(table, &Vec::from_iter(some));
                self.backend
                    .query(
                        Sql::OnArrays(&apply::insert(table), columns.len()),
                        &columns,
                    )
                    .await?;
            }
            let next = next_id(table, changes.updated.iter().map(|(_, row)| row));
            if next > 0 {
                self.advance_ids(&table.name, None, 0, next).await?;
            }
        }
        Ok(())
    }
}

/// Only a foreign key action of the same statement can have changed a locked row.
fn check_count(found: u64, expected: usize) -> Outcome {
    if found == expected as u64 {
        Ok(())
    } else {
        Err(unsupported(
            "a write on rows that its own foreign key actions change",
        ))
    }
}
