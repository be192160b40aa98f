//! Plans DDL statements: the objects to lock and the shards to run on.

pub mod alter;
pub mod alter_method;
pub mod check;
pub mod rename;
pub mod steps;
pub mod table_maintenance;
pub mod text;
pub mod validation;
pub mod view;

use self::rename::Renames;
use self::steps::{JobStep, shards_by, shards_of};
use crate::Refusal;
use crate::analyze::table_references::CommonPlacement;
use crate::plan::Planner;
use catalog::{Capability, Placement, ShardId, Table, TableName};
use errors::{DdlError, ErrorClass};
use sql::ddl::{CreateTable, Ddl};
use sql::shard_by::ShardBy;
use sql::splice::Splices;
use std::ops::Range;
use std::sync::Arc;

/// The plan of a DDL statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DdlPlan {
    /// The parsed statement.
    pub ddl: Ddl,
    /// The steps to send to shards, according to the plan's catalog. They are rebuilt at execution, once the
    /// objects are locked. A statement that cannot run has no steps, and reports its error then.
    pub steps: Vec<JobStep>,
    /// Why the plan's catalog does not allow the statement. The checks are repeated at execution: the name
    /// may refer to a temporary table, or the table may have changed while the statement waited.
    pub refusal: Option<Refusal>,
}

impl Planner<'_> {
    /// Plans a DDL statement.
    pub(super) fn ddl(self, ddl: &Ddl) -> Result<DdlPlan, Refusal> {
        let steps = self.steps(ddl).unwrap_or_default();
        let mut shards = steps.iter().flat_map(|step| &step.shards);
        if let Some(external) = shards.find_map(|s| self.ctx.catalog.external_servers.get(s)) {
            let server = external.name.clone();
            return Err(errors::AvailabilityError::OnExternalServer { server }.into());
        }
        let refusal = self.check_ddl(ddl).err();
        // Names that are not in the catalog may be sequences or temporary tables.
        let refusal = refusal.filter(|r| r.class() == ErrorClass::Unsupported);
        let ddl = ddl.clone();
        Ok(DdlPlan {
            ddl,
            steps,
            refusal,
        })
    }

    fn check_ddl(&self, ddl: &Ddl) -> Result<(), Refusal> {
        let catalog = self.ctx.catalog;
        let text = self.text;
        let tokens = self.tokens;
        match ddl {
            Ddl::CreateTable(t) if !t.temporary => match self.ctx.table(&t.table) {
                Some(_) if !t.or_replace => Ok(()),
                Some(old) if !matches!(old.placement, Placement::Single(_)) => {
                    let table = old.name.to_string();
                    Err(DdlError::ReplaceSharded { table }.into())
                }
                old => {
                    if let Some((old, step)) = old.zip(self.create_table(t)) {
                        check::check_replaced(catalog, old, &step.shards)?;
                    }
                    let is_reference = t.rule.as_ref().is_some_and(|r| r.by == ShardBy::Reference);
                    check::check_definition(text, tokens, is_reference)
                }
            },
            Ddl::AlterTable { table, actions, .. } => {
                let check =
                    |table: &Arc<Table>| alter::check_alter(catalog, table, actions, text, tokens);
                self.ctx.table(table).map_or(Ok(()), check)
            }
            Ddl::RenameTable { pairs, if_exists } => {
                let named =
                    |(from, to): &_| Some((self.ctx.full_name(from)?, self.ctx.full_name(to)?));
                Renames::of(
                    catalog,
                    pairs.iter().filter_map(named).collect(),
                    *if_exists,
                )
                .map(drop)
            }
            Ddl::Routine(_) => check::check_routine(text, tokens),
            _ => Ok(()),
        }
    }

    /// The job steps of a statement; `None` if a name or a shard is missing.
    fn steps(&self, ddl: &Ddl) -> Option<Vec<JobStep>> {
        let catalog = self.ctx.catalog;
        let one = |step: JobStep| Some(vec![step]);
        match ddl {
            Ddl::CreateTable(t) => one(self.create_table(t)?),
            Ddl::DropTable {
                temporary: true, ..
            } => None,
            Ddl::DropTable { tables, .. } => {
                let known = tables.iter().filter_map(|t| self.ctx.table(t));
                Some(known.map(|t| steps::drop_table(catalog, t)).collect())
            }
            Ddl::AlterTable { table, .. }
            | Ddl::DropIndex(table)
            | Ddl::CreateIndex { table, .. } => {
                let table = self.ctx.table(table)?;
                one(self.verbatim_step(vec![table.name.clone()], shards_of(catalog, table)))
            }
            Ddl::RenameTable { pairs, .. } => {
                let shards = shards_of(catalog, self.ctx.table(&pairs.first()?.0)?);
                let names = pairs.iter().flat_map(|(from, to)| [from, to]);
                let objects = names
                    .map(|n| self.ctx.full_name(n))
                    .collect::<Option<_>>()?;
                one(self.verbatim_step(objects, shards))
            }
            Ddl::Truncate(table) => one(steps::truncate(catalog, self.ctx.table(table)?)),
            Ddl::CreateDatabase { name, shard, .. } => {
                let sql = self.text_without(shard.as_ref().map(|(range, _)| range));
                one(steps::of_database(catalog, name, sql))
            }
            Ddl::DropDatabase { name, .. } => one(steps::drop_database(catalog, name)),
            Ddl::AlterDatabase(name) => {
                let name = name.as_deref().or(self.ctx.database)?;
                one(steps::of_database(catalog, name, self.text_without(None)))
            }
            Ddl::CreateView { view, .. } => {
                let name = self.ctx.full_name(view)?;
                let shards = match self.common_shard(&name) {
                    Some(shard) => vec![catalog.describing_shard(shard)],
                    None => catalog.shards_with(Capability::StoredObjects),
                };
                one(self.verbatim_step(vec![name], shards))
            }
            Ddl::DropView { views, .. } => {
                let known = views.iter().filter_map(|v| self.ctx.table(v));
                let views = known.filter(|t| t.is_view());
                let step = |t: &Arc<Table>| steps::drop_view(&t.name, shards_of(catalog, t));
                Some(views.map(step).collect())
            }
            Ddl::Routine(_) | Ddl::Maintain(_) => None,
        }
    }

    fn create_table(&self, table: &CreateTable) -> Option<JobStep> {
        let name = self.ctx.full_name(&table.table)?;
        let catalog = self.ctx.catalog;
        let has_pending_rule = catalog.rules.contains_key(&name);
        let shards = match (&table.like, &table.rule) {
            _ if table.temporary => return None,
            (_, Some(rule)) => shards_by(catalog, Some(rule), &name)?,
            (_, None) if has_pending_rule => catalog.shards_with(Capability::NativeSql),
            (Some(like), None) => shards_of(catalog, self.ctx.table(like)?),
            (None, None) => shards_by(catalog, None, &name)?,
        };
        let sql = self.text_without(table.clause.as_ref());
        Some(JobStep {
            objects: vec![name],
            shards,
            sql,
        })
    }

    fn common_shard(&self, name: &TableName) -> Option<ShardId> {
        match self.names.common_placement() {
            CommonPlacement::OneShard(s) => Some(s),
            CommonPlacement::NoTables | CommonPlacement::Reference => {
                self.ctx.catalog.default_shard(Some(&name.database))
            }
            CommonPlacement::Sharded(_) | CommonPlacement::DifferentShards(..) => None,
        }
    }

    /// A step that sends the statement's text unchanged.
    fn verbatim_step(&self, objects: Vec<TableName>, shards: Vec<ShardId>) -> JobStep {
        JobStep {
            objects,
            shards,
            sql: self.text_without(None),
        }
    }

    /// The statement's text without `clause`, which shards must not see.
    fn text_without(&self, clause: Option<&Range<usize>>) -> String {
        let mut splices = Splices::default();
        if let Some(range) = clause {
            splices.replace(range.clone(), "");
        }
        String::from_utf8_lossy(&splices.apply(self.text)).into_owned()
    }
}
