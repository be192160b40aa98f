//! DML through a view of one sharded or reference table.
//!
//! Each shard receives the statement with the view's name, so its server checks privileges, CHECK OPTION and
//! whether the view is updatable. This is exact as long as no row moves to another shard and no staged write
//! is needed. Everything else is refused.

use super::analyzed;
use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{Binding, BlockKind};
use crate::analyze::context::PlanContext;
use crate::analyze::dml::changed_columns;
use crate::analyze::read_dependencies::changes_one_row;
use catalog::definition::{Column, UniqueKey};
use catalog::{AutoIncrement, Placement, SameName, Table, TableDefinition};
use errors::WriteError;
use sql::insert::Insert;
use std::sync::Arc;

/// An updatable view of one table.
#[derive(Debug)]
pub(crate) struct UpdatableView {
    pub view: Arc<Table>,
    /// The base table.
    pub table: Arc<Table>,
    /// For each view column, the base table column that it exposes unchanged, if any.
    shown: Vec<Option<Column>>,
}

/// Builds the refusal of DML through a view.
pub(crate) fn refusal(view: &Table, why: &'static str) -> Refusal {
    let view = view.name.to_string();
    WriteError::ThroughView { view, why }.into()
}

/// Reasons that are used in several places.
pub(crate) const NEEDS_STAGING: &str = "the statement combines rows of several shards";
pub(crate) const USES_OTHERS: &str = "the statement uses other tables, subqueries or stored code";

impl UpdatableView {
    /// Analyzes a cross-shard view; returns a refusal if DML through it is not supported.
    pub(crate) fn of(ctx: PlanContext<'_>, view: &Arc<Table>) -> Result<Self, Refusal> {
        let found = analyzed(ctx, &view.definition, |a| Self::by_query(view, a));
        let is_alike = |v: &Self| match (&v.view.placement, &v.table.placement) {
            (Placement::Sharded(own), Placement::Sharded(of)) => own.group.id == of.group.id,
            (Placement::Reference, Placement::Reference) => true,
            _ => false,
        };
        let found = found.filter(is_alike);
        let found = found
            .ok_or_else(|| refusal(view, "it does not map one-to-one to the rows of one table"))?;
        if found.table.name.database != view.name.database {
            // Privileges are per database, and the proxy checks only the names in the statement.
            return Err(refusal(view, "its base table is in another database"));
        }
        if !found.table.definition.triggers.is_empty() {
            return Err(refusal(view, "its base table has triggers"));
        }
        Ok(found)
    }

    fn by_query(view: &Arc<Table>, analysis: &Analysis<'_>) -> Option<Self> {
        let ([block], [instance]) = (&analysis.blocks[..], &analysis.instances[..]) else {
            return None;
        };
        let table = instance.table().filter(|t| !t.is_view())?;
        let shown = block.items.iter().map(|item| {
            let column = item.value()?.plain_column();
            let column = column.filter(|c| c.binding == Binding::Instance(0))?;
            table.definition.column(&column.name.last()?.value).cloned()
        });
        Some(Self {
            view: view.clone(),
            table: table.clone(),
            shown: shown.collect(),
        })
    }

    /// The view's column names, each with its base table column.
    fn columns(&self) -> impl Iterator<Item = (&String, Option<&Column>)> {
        let names = self.view.definition.columns.iter().map(|c| &c.name);
        names.zip(self.shown.iter().map(Option::as_ref))
    }

    /// The view's name for a base table column.
    pub(crate) fn name_of(&self, column: &str) -> Option<String> {
        let mut columns = self.columns();
        let found = columns.find(|(_, c)| c.is_some_and(|c| c.name.is_name(column)));
        found.map(|(name, _)| name.clone())
    }

    /// Refuses an UPDATE or DELETE that uses more than this view, or may move rows between shards.
    pub(crate) fn check_change(&self, analysis: &Analysis<'_>) -> Result<(), Refusal> {
        let is_alone = match &analysis.instances[..] {
            [only] => only.table().is_some_and(|table| table.id == self.view.id),
            _ => false,
        };
        let kind = analysis.blocks.first().map(|b| b.kind).filter(|_| is_alone);
        let assigned = match kind {
            Some(BlockKind::Update(update)) => changed_columns(update),
            Some(BlockKind::Delete(_)) => Vec::new(),
            _ => return Err(refusal(&self.view, USES_OTHERS)),
        };
        let is_fixed = |c: &Column| {
            let key = self.table.sharding().and_then(|s| s.key_index(&c.name));
            key.is_some() || self.table.is_globally_unique_column(&c.name)
        };
        for name in assigned {
            // The server reports columns that the view does not have.
            let why = match self.columns().find(|(own, _)| own.is_name(&name)) {
                // With COLLATE, a server treats it as the base column itself.
                Some((_, None)) => "it assigns a column that the view computes",
                Some((_, Some(c))) if is_fixed(c) => "it assigns the sharding key or a global key",
                _ => continue,
            };
            return Err(refusal(&self.view, why));
        }
        Ok(())
    }

    /// Presents the view as a table for planning an INSERT, with the defaults and AUTO_INCREMENT of the base
    /// table.
    pub(crate) fn as_table(&self, insert: &Insert) -> Result<Arc<Table>, Refusal> {
        let refused = |why| refusal(&self.view, why);
        if self.table.indexed_keys().next().is_some() {
            return Err(refused("its table has a global unique index"));
        }
        let columns = self.columns().map(|(name, column)| {
            let column = column.filter(|c| self.name_of(&c.name).as_ref() == Some(name))?;
            Some(Column {
                name: name.clone(),
                invisible: false,
                ..column.clone()
            })
        });
        let columns = columns.collect::<Option<Vec<_>>>();
        let columns = columns
            .ok_or_else(|| refused("it has a computed column, or exposes a column twice"))?;
        let hidden = || refused("it does not expose the sharding key or the AUTO_INCREMENT column");
        let keys = self.table.sharding().zip(self.view.sharding());
        let mut keys = keys
            .iter()
            .flat_map(|(of, own)| of.key.iter().zip(&own.key));
        if !keys.all(|(of, own)| self.name_of(&of.name).is_some_and(|n| n.is_name(&own.name))) {
            return Err(hidden());
        }
        let auto_increment = match &self.table.auto_increment {
            None => None,
            // The row that received the id is looked up afterwards, and the view may hide it.
            Some(_) if insert.ignore || insert.on_duplicate.is_some() => {
                let why =
                    "it uses IGNORE or ON DUPLICATE KEY UPDATE on a table with AUTO_INCREMENT";
                return Err(refused(why));
            }
            Some(id) => Some(AutoIncrement {
                column: self.name_of(&id.column).ok_or_else(hidden)?,
                max: id.max,
            }),
        };
        let renamed = |key: &UniqueKey| UniqueKey {
            columns: key.columns.iter().filter_map(|c| self.name_of(c)).collect(),
            ..key.clone()
        };
        let unique_keys = self.table.definition.unique_keys.iter().map(renamed);
        let definition = TableDefinition {
            columns,
            unique_keys: unique_keys.collect(),
            ..TableDefinition::default()
        };
        Ok(Arc::new(Table {
            id: self.table.id,
            name: self.view.name.clone(),
            placement: self.view.placement.clone(),
            definition: Arc::new(definition),
            auto_increment,
            options: Default::default(),
        }))
    }

    /// True if an UPDATE or DELETE through the view selects its row by a unique key of the base table.
    pub(crate) fn changes_one_row(&self, text: &[u8], tokens: &[sql::lexer::Token]) -> bool {
        let keys = self.table.definition.unique_keys.iter();
        let has_own_name = |c: &String| self.name_of(c).is_some_and(|n| n.is_name(c));
        keys.flat_map(|k| &k.columns).all(has_own_name)
            && changes_one_row(&self.table, text, tokens)
    }
}
