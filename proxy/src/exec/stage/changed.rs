//! Rows that an UPDATE or DELETE changed on the copies are changed on their shards.

use super::in_order::cascaded;
use super::place::{Cell, cells, put_row, shards_of};
use super::writer::{Options, Writer, counted};
use crate::exec::Run;
use crate::exec::gather::scratch::Scratch;
use crate::exec::gather::select::start;
use crate::exec::gather::source::{Sources, client_settings};
use crate::session::{Session, Stop};
use catalog::{Catalog, Placement, SameName, ShardId, Table};
use errors::WriteError;
use router::args::ParamRef;
use router::plan::staged::{ChangeOrder, Changing, RowStatement, Staged, TargetShadow};
use shard::{Batch, StreamEnd};
use smallvec::SmallVec;
use sql::insert::InsertVerb;

/// Kinds of statements, as the writer has them.
const DELETE: usize = 0;
const REWRITE: usize = 1;
const INSERT: usize = 2;

/// Keeps the copied rows as they are.
pub(super) async fn keep_before(
    scratch: &mut Scratch,
    one: &Changing,
    order: &ChangeOrder,
) -> Result<(), Stop> {
    if one.target.primary.is_empty() {
        let table = one.table.name.to_string();
        return Err(WriteError::StagedWithoutKey { table }.into());
    }
    let definition = one.definition_of_before(order);
    Ok(scratch.define(&one.before(), &[], &definition).await?)
}

/// What became of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Same,
    Gone,
    /// It stays where it is.
    Changed,
    /// Its keys changed: it goes, and comes again when all that go are gone.
    Moved,
}

/// A table with what decides on the fate of its rows.
struct Judge<'a> {
    table: &'a Table,
    target: &'a TargetShadow,
    /// Places of columns whose change moves a row.
    moving: Vec<usize>,
    /// A table with a foreign key to this one.
    referred_by: Option<String>,
}

impl<'a> Judge<'a> {
    fn new(catalog: &Catalog, one: &'a Changing) -> Self {
        let (table, target) = (&*one.table, &one.target);
        let refers = |t: &&std::sync::Arc<Table>| {
            let mut keys = t.definition.foreign_keys.iter();
            keys.any(|k| k.table == table.name)
        };
        let referred_by = catalog.tables.values().find(refers);
        let sharding = table.sharding().into_iter();
        let key = sharding.flat_map(|s| s.key.iter().map(|k| k.name.as_str()));
        let unique = match referred_by {
            // Other unique values change in place: what refers to the row must not see it go.
            Some(_) => &target.primary,
            None => &target.unique,
        };
        let names: Vec<&str> = key.chain(unique.iter().map(String::as_str)).collect();
        let columns = target.columns.iter().enumerate();
        let moves = |c: &str| names.iter().any(|n| n.is_name(c));
        Self {
            table,
            target,
            moving: columns.filter(|(_, c)| moves(c)).map(|(i, _)| i).collect(),
            referred_by: referred_by.map(|t| t.name.to_string()),
        }
    }

    fn fate(&self, old: &[Cell<'_>], new: &[Cell<'_>], is_there: bool) -> Fate {
        if !is_there {
            return Fate::Gone;
        }
        let differs = |i: usize| old[i].1 != new[i].1;
        match (0..old.len()).any(differs) {
            false => Fate::Same,
            true if self.moving.iter().any(|i| differs(*i)) => Fate::Moved,
            true => Fate::Changed,
        }
    }

    /// Refuses what would be another change than on one server.
    fn check(&self, old: &[Cell<'_>], new: &[Cell<'_>], explicit_ids: bool) -> Result<(), Stop> {
        let table = || self.table.name.to_string();
        if let Some(by) = &self.referred_by {
            let by = by.clone();
            return Err(WriteError::StagedReferenced { table: table(), by }.into());
        }
        let id = self.table.sequence_key().filter(|_| !explicit_ids);
        let at = id.and_then(|id| self.place(id));
        match at.filter(|i| old[*i].1 != new[*i].1) {
            Some(at) => {
                let column = self.target.columns[at].clone();
                Err(WriteError::IdUpdated {
                    column,
                    table: table(),
                }
                .into())
            }
            None => Ok(()),
        }
    }

    fn place(&self, column: &str) -> Option<usize> {
        let mut columns = self.target.columns.iter();
        columns.position(|c| c.is_name(column))
    }
}

/// Rows of one table on their way to the shards.
struct Changes<'a, 's> {
    one: &'a Changing,
    judge: Judge<'a>,
    catalog: &'a Catalog,
    writer: Writer<'s>,
    explicit_ids: bool,
    /// How many rows each kind of statement must find.
    expected: [u64; 3],
    /// Some rows go and come again.
    moves: bool,
    /// Some of them come to another shard.
    leaves_shard: bool,
    order: &'a ChangeOrder,
    /// How many more rows may go.
    rows_left: u64,
    /// Rows may be new, too.
    adds: bool,
}

/// Changes the rows on their shards, of those that go the first `rows_max`. Returns how many of these a
/// cascade has taken before their turn.
pub(super) async fn write(
    s: &mut Session,
    scratch: &mut Scratch,
    one: &Changing,
    (staged, rows_max): (&Staged, u64),
    run: Run<'_>,
) -> Result<u64, Stop> {
    let (steps, thread) = (s.branches.steps.clone(), scratch.thread());
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let mut sources = Sources::new(worker, client, branches, (1, false)).writing();
    let mut triggers = one.table.definition.triggers.iter();
    if triggers.any(|t| t.event.ends_with("DELETE")) {
        // They see times in the client's zone.
        sources = sources.with_client_settings();
        scratch
            .conn()?
            .plan_session(&client_settings(worker, client), None);
    }
    let options = Options {
        counted: counted(run.catalog, &one.table),
        ..Default::default()
    };
    let (judge, order) = (Judge::new(run.catalog, one), &staged.order);
    let statements = vec![
        RowStatement::delete(one, judge.referred_by.as_ref().map(|_| order)),
        RowStatement::rewrite(one),
        RowStatement::insert(one, InsertVerb::Insert, Vec::new()),
    ];
    let mut changes = Changes {
        one,
        judge,
        catalog: run.catalog,
        writer: Writer::new(sources, statements, options),
        explicit_ids: worker.shared.config.explicit_ids,
        expected: [0; 3],
        moves: false,
        leaves_shard: false,
        order,
        rows_left: rows_max,
        adds: staged.upsert.is_some(),
    };
    let mut leaves_shard = false;
    let work = async {
        let done = changes.all(scratch).await;
        leaves_shard = changes.leaves_shard;
        let sums = changes.writer.end(done).await?;
        // A row that is rewritten counts twice.
        let found = [sums[REWRITE].affected / 2, sums[INSERT].affected];
        let expected = changes.expected;
        match found == [expected[REWRITE], expected[INSERT]] {
            true => cascaded(order, &one.table, (expected[DELETE], sums[DELETE].affected)),
            false => {
                let table = one.table.name.to_string();
                Err(WriteError::StagedLost { table }.into())
            }
        }
    };
    let done = steps.wait((worker, &s.io, client), thread, work).await;
    if leaves_shard && let Some(open) = s.branches.transaction.open_mut() {
        open.moved.add(one.table.id);
    }
    s.branches.after_steps(client, done).await
}

impl Changes<'_, '_> {
    /// First what goes or changes in place; what comes again finds its place free then.
    async fn all(&mut self, scratch: &mut Scratch) -> Result<(), Stop> {
        self.pass(scratch, false).await?;
        self.writer.flush().await?;
        if self.moves {
            self.pass(scratch, true).await?;
            self.writer.flush().await?;
        }
        if self.adds {
            self.add_new(scratch).await?;
            self.writer.flush().await?;
        }
        Ok(())
    }

    async fn add_new(&mut self, scratch: &mut Scratch) -> Result<(), Stop> {
        let select = self.one.new_rows();
        let conn = scratch.conn()?;
        let mut rows = start(conn, select.as_bytes(), (&[], None)).await?;
        while rows.next(conn).await? {
            let cells = cells(&rows).map_err(|e| conn.broken(e))?;
            self.put(INSERT, &cells).await?;
        }
        match rows.end() {
            Some(StreamEnd::Err(err)) => Err(Stop::Server(err.clone())),
            _ => Ok(()),
        }
    }

    /// Goes through the rows: those that go or change, or (`again`) those that come again.
    async fn pass(&mut self, scratch: &mut Scratch, again: bool) -> Result<(), Stop> {
        let select = self.one.differences(self.order);
        let conn = scratch.conn()?;
        let mut rows = start(conn, select.as_bytes(), (&[], None)).await?;
        let width = self.judge.target.columns.len();
        while rows.next(conn).await? {
            self.writer.check_interruption()?;
            let cells = cells(&rows).map_err(|e| conn.broken(e))?;
            let (old, rest) = cells.split_at(width.min(cells.len()));
            let (mark, new) = rest.split_at(rest.len().min(1));
            let is_there = mark.first().is_some_and(|m| m.1.is_some());
            match (self.judge.fate(old, new, is_there), again) {
                (Fate::Same, _) | (Fate::Gone | Fate::Changed, true) => {}
                (Fate::Gone, false) if self.rows_left == 0 => {}
                (Fate::Gone, false) if self.order.is_missed && self.expected[DELETE] > 0 => {
                    let table = self.judge.table.name.to_string();
                    return Err(WriteError::StagedOrder { table }.into());
                }
                (Fate::Gone, false) => {
                    self.rows_left -= 1;
                    self.put(DELETE, old).await?;
                }
                (Fate::Changed, false) => {
                    self.observe_id(old, new).await?;
                    self.put(REWRITE, new).await?;
                }
                (Fate::Moved, false) => {
                    self.judge.check(old, new, self.explicit_ids)?;
                    self.observe_id(old, new).await?;
                    self.moves = true;
                    self.leaves_shard =
                        self.leaves_shard || self.shards(old).await? != self.shards(new).await?;
                    self.put(DELETE, old).await?;
                }
                (Fate::Moved, true) => self.put(INSERT, new).await?,
            }
        }
        match rows.end() {
            Some(StreamEnd::Err(err)) => Err(Stop::Server(err.clone())),
            _ => Ok(()),
        }
    }

    /// Later ids lie above one that a row is given, as on one server.
    async fn observe_id(&self, old: &[Cell<'_>], new: &[Cell<'_>]) -> Result<(), Stop> {
        let table = self.judge.table;
        // The counter of a single table is its server's.
        let is_single = matches!(table.placement, Placement::Single(_));
        let id = table.auto_increment.as_ref().filter(|_| !is_single);
        let at = id.and_then(|id| self.judge.place(&id.column));
        let given = at.filter(|i| old[*i].1 != new[*i].1).map(|i| new[i]);
        if let Some(ParamRef::Int(id)) =
            given.map(|(column, value)| ParamRef::of_cell(column, value))
            && let Ok(id) = u64::try_from(id)
        {
            self.writer
                .worker()
                .shared
                .ids
                .observe(table.id, id)
                .await?;
        }
        Ok(())
    }

    async fn shards(&self, row: &[Cell<'_>]) -> Result<SmallVec<[ShardId; 2]>, Stop> {
        let cell = |name: &str| self.judge.place(name).and_then(|i| row.get(i).copied());
        shards_of(self.writer.worker(), self.catalog, self.judge.table, cell).await
    }

    async fn put(&mut self, kind: usize, row: &[Cell<'_>]) -> Result<(), Stop> {
        let judge = &self.judge;
        let cell = |name: &str| judge.place(name).and_then(|i| row.get(i).copied());
        for shard in self.shards(row).await? {
            self.expected[kind] += u64::from(self.writer.counts(shard));
            let put = |batch: &mut Batch| {
                let key = judge.target.primary.iter().filter_map(|c| cell(c));
                let values: Vec<Cell<'_>> = match kind {
                    DELETE => key.collect(),
                    _ => row.to_vec(),
                };
                put_row(batch, &values);
            };
            self.writer.add(shard, kind, put).await?;
        }
        Ok(())
    }
}
