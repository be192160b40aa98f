//! Applies a staged UPDATE or DELETE: writes the rows that changed in the temporary table to their shards.

use super::row_routing::{Cell, put_row, shards_of};
use super::staged_rows;
use super::writer::{Options, Writer, counted};
use crate::exec::Run;
use crate::exec::read::gather::connection::{GatherConn, threads};
use crate::exec::read::gather::source::{client_settings, run_steps};
use crate::session::{ExecError, Session};
use catalog::{Catalog, Placement, SameName, ShardId, Table};
use errors::WriteError;
use router::bind::args::ParamRef;
use router::bind::insert::global_keys::explicit_id_refusal;
use router::plan::dml::staged_write::{
    ChangeOrder, RowStatement, StagedWrite, StagingDefinition, StagingTable,
};
use shard::Batch;
use smallvec::SmallVec;
use sql::Statement;
use sql::insert::InsertVerb;

/// The indexes of the writer's statements.
const DELETE: usize = 0;
const REWRITE: usize = 1;
const INSERT: usize = 2;

/// The change that the statement made to a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChangeKind {
    Unchanged,
    Deleted,
    /// Updated in place.
    Updated,
    /// A key changed, so the row is deleted, and reinserted after all deletes.
    Moved,
}

/// What one scan of the differences sends.
#[derive(Clone, Copy)]
enum Phase {
    /// The deletes, including those of moved rows, and the in-place updates.
    Change,
    /// The moved rows.
    Reinsert,
}

/// Classifies the changes to the rows of one table.
struct Classifier<'a> {
    table: &'a Table,
    target: &'a StagingDefinition,
    /// The indexes of the columns whose change moves a row.
    moving: Vec<usize>,
    /// A table that has a foreign key to this table.
    referred_by: Option<String>,
}

impl<'a> Classifier<'a> {
    fn new(catalog: &Catalog, staging: &'a StagingTable) -> Self {
        let table = &*staging.table;
        let target = &staging.target;
        let refers = |t: &&std::sync::Arc<Table>| {
            let mut keys = t.definition.foreign_keys.iter();
            keys.any(|k| k.table == table.name)
        };
        let referred_by = catalog.tables.values().find(refers);
        let sharding = table.sharding().into_iter();
        let key = sharding.flat_map(|s| s.key.iter().map(|k| k.name.as_str()));
        let unique = match referred_by {
            // Other unique columns are updated in place, because child rows must not see a delete.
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

    fn classify(&self, old: &[Cell<'_>], new: &[Cell<'_>], exists: bool) -> ChangeKind {
        if !exists {
            return ChangeKind::Deleted;
        }
        let differs = |i: usize| old[i].1 != new[i].1;
        if !(0..old.len()).any(differs) {
            ChangeKind::Unchanged
        } else if self.moving.iter().any(|i| differs(*i)) {
            ChangeKind::Moved
        } else {
            ChangeKind::Updated
        }
    }

    /// Refuses a row move that would behave differently from an update on a single server.
    fn check_move(&self) -> Result<(), ExecError> {
        if let Some(trigger) = self.table.definition.triggers.first() {
            let table = self.table.name.to_string();
            let why = format!("{} would fire for a row whose key changes", trigger.name);
            return Err(WriteError::StagedTrigger { table, why }.into());
        }
        match self.referred_by.clone() {
            Some(by) => {
                let table = self.table.name.to_string();
                Err(WriteError::StagedReferenced { table, by }.into())
            }
            None => Ok(()),
        }
    }

    fn index_of(&self, column: &str) -> Option<usize> {
        let mut columns = self.target.columns.iter();
        columns.position(|c| c.is_name(column))
    }
}

/// Applies the row changes of one table to the shards.
struct Applier<'a, 's> {
    staging: &'a StagingTable,
    classifier: Classifier<'a>,
    catalog: &'a Catalog,
    writer: Writer<'s>,
    /// The number of rows that each statement must affect.
    expected: [u64; 3],
    /// Some rows are deleted and reinserted.
    moves: bool,
    /// Some of the moved rows change shard.
    leaves_shard: bool,
    order: &'a ChangeOrder,
    /// The statement may also insert rows.
    adds: bool,
}

/// Applies the changes to the shards. Returns how many of the deleted rows a cascade had already deleted.
pub(super) async fn write(
    session: &mut Session,
    gathers: &mut [GatherConn],
    staging: &StagingTable,
    staged: &StagedWrite,
    run: Run<'_>,
) -> Result<u64, ExecError> {
    let mut triggers = staging.table.definition.triggers.iter();
    let has_triggers =
        run.plan.statement != Statement::Update && triggers.any(|t| t.event.ends_with("DELETE"));
    if has_triggers {
        // Triggers see times in the client's time zone.
        let settings = client_settings(&session.worker, &session.client);
        for gather in gathers.iter_mut() {
            gather.conn()?.plan_session(&settings, None);
        }
    }
    let options = Options {
        counted: counted(run.catalog, &staging.table),
        ..Default::default()
    };
    let classifier = Classifier::new(run.catalog, staging);
    let order = &staged.order;
    let statements = vec![
        RowStatement::delete(staging, classifier.referred_by.as_ref().map(|_| order)),
        RowStatement::rewrite(staging),
        RowStatement::insert(staging, InsertVerb::Insert, Vec::new()),
    ];
    let mut leaves_shard = false;
    let result = run_steps(session, threads(gathers), async |mut sources| {
        if has_triggers {
            sources = sources.with_client_settings();
        }
        let mut applier = Applier {
            staging,
            classifier,
            catalog: run.catalog,
            writer: Writer::new(sources.writing(), statements, options),
            expected: [0; 3],
            moves: false,
            leaves_shard: false,
            order,
            adds: staged.upsert.is_some(),
        };
        let result = applier.apply(gathers).await;
        leaves_shard = applier.leaves_shard;
        let sums = applier.writer.end(result).await?;
        // A rewritten row counts as two affected rows.
        let found = [sums[REWRITE].affected / 2, sums[INSERT].affected];
        let expected = applier.expected;
        if found == [expected[REWRITE], expected[INSERT]] {
            Ok(order.cascaded.missing_rows(
                &staging.table,
                expected[DELETE],
                sums[DELETE].affected,
            )?)
        } else {
            let table = staging.table.name.to_string();
            Err(WriteError::StagedRowsMissing { table }.into())
        }
    })
    .await;
    if leaves_shard && let Some(open) = session.branches.transaction.open_mut() {
        open.moved.add(staging.table.id);
    }
    result
}

impl Applier<'_, '_> {
    /// Applies deletes and in-place updates first, so that reinserted rows find their keys free.
    async fn apply(&mut self, gathers: &mut [GatherConn]) -> Result<(), ExecError> {
        self.pass(gathers, Phase::Change).await?;
        self.writer.flush().await?;
        if self.moves {
            self.pass(gathers, Phase::Reinsert).await?;
            self.writer.flush().await?;
        }
        if self.adds {
            self.add_new(gathers).await?;
            self.writer.flush().await?;
        }
        Ok(())
    }

    async fn add_new(&mut self, gathers: &mut [GatherConn]) -> Result<(), ExecError> {
        let select = self.staging.new_rows();
        staged_rows::for_each(gathers, &select, async |cells| {
            self.put(INSERT, cells).await
        })
        .await
    }

    /// Scans the differences and sends the rows of one phase.
    async fn pass(&mut self, gathers: &mut [GatherConn], phase: Phase) -> Result<(), ExecError> {
        let select = self.staging.differences(self.order);
        staged_rows::for_each(gathers, &select, async |cells| {
            self.send_change(cells, phase).await
        })
        .await
    }

    /// Sends what `phase` needs of one row of the differences.
    async fn send_change(&mut self, cells: &[Cell<'_>], phase: Phase) -> Result<(), ExecError> {
        let width = self.classifier.target.columns.len();
        self.writer.check_interruption()?;
        let (old, rest) = cells.split_at(width.min(cells.len()));
        let (mark, new) = rest.split_at(rest.len().min(1));
        let exists = mark.first().is_some_and(|m| m.1.is_some());
        match (self.classifier.classify(old, new, exists), phase) {
            (ChangeKind::Unchanged, _)
            | (ChangeKind::Deleted | ChangeKind::Updated, Phase::Reinsert) => {}
            (ChangeKind::Deleted, Phase::Change)
                if self.order.is_order_unknown && self.expected[DELETE] > 0 =>
            {
                let table = self.classifier.table.name.to_string();
                return Err(WriteError::StagedOrder { table }.into());
            }
            (ChangeKind::Deleted, Phase::Change) => self.put(DELETE, old).await?,
            (ChangeKind::Updated, Phase::Change) => {
                self.observe_id(old, new).await?;
                self.put(REWRITE, new).await?;
            }
            (ChangeKind::Moved, Phase::Change) => {
                self.classifier.check_move()?;
                self.observe_id(old, new).await?;
                self.moves = true;
                self.leaves_shard =
                    self.leaves_shard || self.shards(old).await? != self.shards(new).await?;
                self.put(DELETE, old).await?;
            }
            (ChangeKind::Moved, Phase::Reinsert) => self.put(INSERT, new).await?,
        }
        Ok(())
    }

    /// Advances the sequence past an explicitly assigned id, as a single server does.
    async fn observe_id(&self, old: &[Cell<'_>], new: &[Cell<'_>]) -> Result<(), ExecError> {
        let table = self.classifier.table;
        // An unsharded table uses its server's own counter.
        let is_single = matches!(table.placement, Placement::Single(_));
        let id = table.auto_increment.as_ref().filter(|_| !is_single);
        let at = id.and_then(|id| self.classifier.index_of(&id.column));
        let given = at.filter(|i| old[*i].1 != new[*i].1).map(|i| new[i]);
        if given.is_some()
            && table.sequence_key().is_some()
            && !self.classifier.target.is_transactional
        {
            return Err(explicit_id_refusal(table, "its storage engine cannot roll back").into());
        }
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

    async fn shards(&self, row: &[Cell<'_>]) -> Result<SmallVec<[ShardId; 2]>, ExecError> {
        let cell = |name: &str| {
            self.classifier
                .index_of(name)
                .and_then(|i| row.get(i).copied())
        };
        shards_of(
            self.writer.worker(),
            self.writer.zone(),
            self.catalog,
            self.classifier.table,
            cell,
        )
        .await
    }

    async fn put(&mut self, kind: usize, row: &[Cell<'_>]) -> Result<(), ExecError> {
        let classifier = &self.classifier;
        let cell = |name: &str| classifier.index_of(name).and_then(|i| row.get(i).copied());
        for shard in self.shards(row).await? {
            self.expected[kind] += u64::from(self.writer.counts(shard));
            let put = |batch: &mut Batch| {
                let key = classifier.target.primary.iter().filter_map(|c| cell(c));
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
