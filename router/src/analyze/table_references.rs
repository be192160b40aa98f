//! Finds the tables that a statement may reference from its identifiers alone, without parsing.
//!
//! Every identifier is looked up in the catalog. The result may contain too many tables but never too few
//! (the tables of routines are added by `plan/routing/routine_call.rs`). That is enough to route
//! statements on unsharded tables, in any syntax, to the shard that has them all.

use crate::analyze::create_select::is_filling;
use crate::analyze::scope::is_system_schema;
use crate::analyze::views;
use crate::parse::tokens::{TablePositions, may_be_table};
use catalog::{Catalog, Job, Placement, ShardId, Table, TableName};
use smallvec::SmallVec;
use sql::Statement;
use sql::cursor::is_op_at;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use std::sync::Arc;

/// Temporary tables have ids from here on, which the catalog never allocates.
pub(crate) const FIRST_TEMPORARY_ID: u64 = 1 << 63;

/// True for a temporary table in a session's private catalog.
pub(crate) fn is_temporary(table: &Table) -> bool {
    table.id.0 >= FIRST_TEMPORARY_ID
}

/// The tables that a statement may reference.
#[derive(Debug, Default, Clone)]
pub struct ReferencedTables {
    /// The catalog tables, without duplicates.
    pub tables: SmallVec<[Arc<Table>; 4]>,
    /// A table that a DDL job is still creating.
    pub pending: Option<TableName>,
    /// A table in a database that is not in the catalog.
    pub unknown: Option<TableName>,
    /// information_schema is named, or is the current database.
    pub information_schema: bool,
    /// A referenced view that has to be computed by a gather.
    pub gathered_view: Option<TableName>,
}

/// The combined placement of the referenced tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommonPlacement {
    /// No catalog table is referenced.
    NoTables,
    /// Unsharded tables and views that are all on one shard, possibly with reference tables.
    OneShard(ShardId),
    /// Only reference tables.
    Reference,
    /// Unsharded tables on different shards; holds the names of two of them.
    DifferentShards(TableName, TableName),
    /// At least one sharded table.
    Sharded(TableName),
}

/// Looks up every identifier of a statement in the catalog.
pub fn referenced_tables(
    catalog: &Catalog,
    database: Option<&str>,
    text: &[u8],
    tokens: &[Token],
) -> ReferencedTables {
    let mut out = ReferencedTables::default();
    let is_information_schema = |name: &str| name.eq_ignore_ascii_case("information_schema");
    out.information_schema = database.is_some_and(is_information_schema);
    let positions = TablePositions::new(text, tokens);
    let mut i = 0;
    while i < tokens.len() {
        let t = tokens[i];
        i += 1;
        let Some(name) = name_of(text, t) else {
            continue;
        };
        out.information_schema |= is_information_schema(&name);
        let dot = is_op_at(tokens, i, Op::Dot);
        let second = if dot { tokens.get(i + 1) } else { None };
        if let Some(second) = second.and_then(|t| name_of(text, *t)) {
            if catalog.databases.contains_key(&name) {
                out.look_up(catalog, &name, &second, || true);
            } else if !is_system_schema(&name) && positions.contains(i - 1) {
                out.unknown.get_or_insert(TableName::new(&name, second));
            }
        }
        if let Some(d) = database.filter(|_| !is_in_database(catalog, text, tokens, i - 1)) {
            out.look_up(catalog, d, &name, || may_be_table(&positions, i - 1));
        }
    }
    out
}

/// True if the name at `at` is qualified by a known database, and so does not refer to the current one.
fn is_in_database(catalog: &Catalog, text: &[u8], tokens: &[Token], at: usize) -> bool {
    let before = |n: usize| at.checked_sub(n).and_then(|i| tokens.get(i));
    let dot = before(1).is_some_and(|t| t.kind == TokenKind::Op(Op::Dot));
    let database = before(2).filter(|_| dot).and_then(|t| name_of(text, *t));
    database.is_some_and(|d| catalog.databases.contains_key(&d))
}

impl ReferencedTables {
    /// True if identifiers that could not be decoded may affect the plan: they could name a catalog object or
    /// a sharding key, or be stored in the catalog. Otherwise they are aliases and columns, which the shard
    /// resolves.
    pub(crate) fn undecoded_names_matter(&self, catalog: &Catalog, statement: &Statement) -> bool {
        let on_rows = matches!(
            statement,
            Statement::Query
                | Statement::Insert(_)
                | Statement::Update
                | Statement::Delete
                | Statement::Do
                | Statement::Explain(_)
        );
        let on_one_shard = matches!(
            self.common_placement(),
            CommonPlacement::NoTables | CommonPlacement::OneShard(_)
        );
        let is_ascii = |t: &TableName| t.database.is_ascii() && t.table.is_ascii();
        !on_rows
            || !on_one_shard
            || !catalog.databases.keys().all(|d| d.is_ascii())
            || !catalog.tables.values().all(|t| is_ascii(&t.name))
    }

    /// A copy restricted to the tables that `keeps` accepts.
    pub(crate) fn only(&self, catalog: &Catalog, keeps: impl Fn(&Table) -> bool) -> Self {
        let mut out = Self {
            tables: SmallVec::new(),
            gathered_view: None,
            ..self.clone()
        };
        for table in self.tables.iter().filter(|t| keeps(t)) {
            out.add(catalog, table);
        }
        out
    }

    fn look_up(
        &mut self,
        catalog: &Catalog,
        database: &str,
        name: &str,
        may_be_table: impl Fn() -> bool,
    ) {
        if let Some(table) = catalog.table(database, name) {
            self.add(catalog, table);
        } else if !catalog.jobs.is_empty() {
            let wanted = TableName::new(database, name);
            // CREATE TABLE ... SELECT may take hours: columns and aliases of that name must keep working.
            let creates =
                |j: &Job| j.objects.contains(&wanted) && (!is_filling(j) || may_be_table());
            if catalog.jobs.values().any(creates) {
                self.pending = Some(wanted);
            }
        }
    }

    fn add(&mut self, catalog: &Catalog, table: &Arc<Table>) {
        if !self.tables.iter().any(|t| t.id == table.id) {
            self.tables.push(table.clone());
            if self.gathered_view.is_none() && views::needs_gather(catalog, table) {
                self.gathered_view = Some(table.name.clone());
            }
        }
    }

    /// The combined placement of the tables.
    pub fn common_placement(&self) -> CommonPlacement {
        if let Some(view) = &self.gathered_view {
            return CommonPlacement::Sharded(view.clone());
        }
        let mut unsharded_on: Option<(ShardId, &TableName)> = None;
        let mut reference = false;
        for t in &self.tables {
            match &t.placement {
                Placement::Sharded(_) => return CommonPlacement::Sharded(t.name.clone()),
                Placement::Reference => reference = true,
                Placement::Single(s) | Placement::View(s) => match unsharded_on {
                    Some((other, name)) if other != *s => {
                        return CommonPlacement::DifferentShards(name.clone(), t.name.clone());
                    }
                    _ => unsharded_on = Some((*s, &t.name)),
                },
            }
        }
        match unsharded_on {
            Some((s, _)) => CommonPlacement::OneShard(s),
            None if reference => CommonPlacement::Reference,
            None => CommonPlacement::NoTables,
        }
    }
}
