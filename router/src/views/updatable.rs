//! Changes through a view that shows one table with rows on several shards.
//!
//! Each shard gets the statement with the view's name, so its server judges rights, CHECK OPTION and whether
//! the view can be changed at all. That is exact as long as no row has to leave its shard, and none is
//! changed by way of copies. All else is refused.

use super::analyzed;
use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{BlockKind, ItemKind, Meaning};
use crate::analyze::dml::changed_columns;
use crate::plan::{InsertPlan, PlanContext};
use catalog::definition::{Column, UniqueKey};
use catalog::{AutoIncrement, Placement, SameName, Table, TableDefinition};
use errors::WriteError;
use sql::insert::Insert;
use std::sync::Arc;

/// A view of one table.
#[derive(Debug)]
pub(crate) struct UpdatableView {
    pub view: Arc<Table>,
    /// The table whose rows change.
    pub table: Arc<Table>,
    /// For each column of the view, that of the table which it shows as it is.
    shown: Vec<Option<Column>>,
}

/// The refusal of a change through a view.
pub(crate) fn refusal(view: &Table, why: &'static str) -> Refusal {
    let view = view.name.to_string();
    WriteError::ThroughView { view, why }.into()
}

/// Reasons that several places have.
pub(crate) const NEEDS_COPIES: &str = "the statement needs rows of several shards together";
pub(crate) const USES_OTHERS: &str = "the statement uses further tables, subqueries or stored code";

impl UpdatableView {
    /// For a view over tables with rows on several shards.
    pub(super) fn of(ctx: PlanContext<'_>, view: &Arc<Table>) -> Result<Self, Refusal> {
        let found = analyzed(ctx, &view.definition, |a| Self::by_query(view, a));
        let is_alike = |v: &Self| match (&v.view.placement, &v.table.placement) {
            (Placement::Sharded(own), Placement::Sharded(of)) => own.group.id == of.group.id,
            (Placement::Reference, Placement::Reference) => true,
            _ => false,
        };
        let found = found.filter(is_alike);
        let found =
            found.ok_or_else(|| refusal(view, "it does not show single rows of one table"))?;
        if found.table.name.database != view.name.database {
            // Rights are per database, and the proxy checks those of the names in the statement.
            return Err(refusal(view, "its table is in another database"));
        }
        if !found.table.definition.triggers.is_empty() {
            return Err(refusal(view, "its table has triggers"));
        }
        Ok(found)
    }

    fn by_query(view: &Arc<Table>, a: &Analysis<'_>) -> Option<Self> {
        let ([block], [instance]) = (&a.blocks[..], &a.instances[..]) else {
            return None;
        };
        let table = instance.table().filter(|t| !t.is_view())?;
        let shown = block.items.iter().map(|item| {
            let ItemKind::Value(piece) = &item.kind else {
                return None;
            };
            let column = piece.plain_column();
            let column = column.filter(|c| c.meaning == Meaning::Instance(0))?;
            table.definition.column(&column.name.last()?.value).cloned()
        });
        Some(Self {
            view: view.clone(),
            table: table.clone(),
            shown: shown.collect(),
        })
    }

    /// Names of the view's columns, each with the table's column.
    fn columns(&self) -> impl Iterator<Item = (&String, Option<&Column>)> {
        let names = self.view.definition.columns.iter().map(|c| &c.name);
        names.zip(self.shown.iter().map(Option::as_ref))
    }

    /// What the view calls a column of the table.
    fn name_of(&self, column: &str) -> Option<String> {
        let mut columns = self.columns();
        let found = columns.find(|(_, c)| c.is_some_and(|c| c.name.is_name(column)));
        found.map(|(name, _)| name.clone())
    }

    /// Refuses an UPDATE or DELETE that has more than this view, or may move rows.
    pub(crate) fn check_change(&self, a: &Analysis<'_>) -> Result<(), Refusal> {
        let is_alone =
            matches!(&a.instances[..], [i] if i.table().is_some_and(|t| t.id == self.view.id));
        let kind = a.blocks.first().map(|b| b.kind).filter(|_| is_alone);
        let assigned = match kind {
            Some(BlockKind::Update(update)) => changed_columns(update),
            Some(BlockKind::Delete(_)) => Vec::new(),
            _ => return Err(refusal(&self.view, USES_OTHERS)),
        };
        let is_fixed = |c: &Column| {
            let key = self.table.sharding().and_then(|s| s.key_index(&c.name));
            key.is_some()
                || self
                    .table
                    .sequence_key()
                    .is_some_and(|id| id.is_name(&c.name))
        };
        for name in assigned {
            // A name that the view does not have is the server's to refuse.
            let why = match self.columns().find(|(own, _)| own.is_name(&name)) {
                // With COLLATE a server takes it for the column itself.
                Some((_, None)) => "it assigns a column that the view computes",
                Some((_, Some(c))) if is_fixed(c) => "it assigns the sharding key or an id",
                _ => continue,
            };
            return Err(refusal(&self.view, why));
        }
        Ok(())
    }

    /// The view as the table that an INSERT is planned for: with the defaults and the ids of the real one.
    pub(crate) fn as_table(&self, insert: &Insert) -> Result<Arc<Table>, Refusal> {
        let refused = |why| refusal(&self.view, why);
        let columns = self.columns().map(|(name, column)| {
            let column = column.filter(|c| self.name_of(&c.name).as_ref() == Some(name))?;
            Some(Column {
                name: name.clone(),
                invisible: false,
                ..column.clone()
            })
        });
        let columns = columns.collect::<Option<Vec<_>>>();
        let columns = columns.ok_or_else(|| refused("it computes a column, or shows one twice"))?;
        let hidden = || refused("it does not show the sharding key or the AUTO_INCREMENT column");
        let keys = self.table.sharding().zip(self.view.sharding());
        let mut keys = keys
            .iter()
            .flat_map(|(of, own)| of.key.iter().zip(&own.key));
        if !keys.all(|(of, own)| self.name_of(&of.name).is_some_and(|n| n.is_name(&own.name))) {
            return Err(hidden());
        }
        let auto_increment = match &self.table.auto_increment {
            None => None,
            // The row that got the id is looked up afterwards, and the view may not show it.
            Some(_) if insert.ignore || insert.on_duplicate.is_some() => {
                let why = "it has IGNORE or ON DUPLICATE KEY UPDATE beside AUTO_INCREMENT";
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
        }))
    }

    /// True if an UPDATE or DELETE through it finds its row by a unique key of the table.
    pub(crate) fn changes_one_row(&self, text: &[u8], tokens: &[sql::lexer::Token]) -> bool {
        let keys = self.table.definition.unique_keys.iter();
        let has_own_name = |c: &String| self.name_of(c).is_some_and(|n| n.is_name(c));
        keys.flat_map(|k| &k.columns).all(has_own_name)
            && crate::reads::changes_one_row(&self.table, text, tokens)
    }

    /// Refuses an INSERT whose rows may go by way of copies.
    pub(crate) fn check_insert(&self, plan: Option<&InsertPlan>) -> Result<(), Refusal> {
        if plan.is_some_and(|p| p.is_empty_row(0)) {
            // MariaDB refuses it through a view, but would not see it once an id is put in.
            return Err(refusal(&self.view, "it has a row without values"));
        }
        match plan.is_some_and(InsertPlan::needs_no_copies) {
            true => Ok(()),
            false => Err(refusal(
                &self.view,
                "a server has to compute or read its rows",
            )),
        }
    }
}
