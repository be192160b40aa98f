//! Plans the SELECT of an INSERT as an input, so that only its result is copied instead of its tables.

use crate::analyze::Analysis;
use crate::analyze::block::Block;
use crate::parse::statement_flags::StatementFlags;
use crate::plan::{Plan, PlannedStatement, Planner};
use catalog::definition::Column;
use catalog::{Capability, Table};
use sql::ident::quote_qualified;
use sql::insert::{Insert, InsertSource};
use sql::splice::excerpt;
use sql::{Lexed, Op, TokenKind, TokenRange};

/// The query of an INSERT ... SELECT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InsertInput {
    pub(crate) query: TokenRange,
    /// The SQL that completes the query's order.
    pub(crate) order: String,
    /// The target columns, in the order of the query's values.
    pub(crate) columns: Vec<Column>,
    /// The query needs no temporary tables. If it does, it is an input only when it is too large for a
    /// gather.
    pub(crate) streams: bool,
}

impl Planner<'_> {
    /// Plans the input; `None` if the statement must run on gathered tables.
    pub(super) fn insert_input(
        self,
        insert: &Insert,
        target: &Table,
        analysis: &Analysis<'_>,
    ) -> Option<InsertInput> {
        // A locking clause would not reach subqueries, and a gather pushes LIMIT down.
        let (InsertSource::Select(start), [block], [only]) =
            (&insert.source, &analysis.blocks[..], &analysis.queries[..])
        else {
            return None;
        };
        let query = TokenRange::new(*start, insert.tail);
        let tokens = self.tokens.get(query.start as usize..query.end as usize)?;
        let flags = StatementFlags::of(self.text, tokens);
        let select = Planner {
            tokens,
            flags,
            ..self
        };
        if only.limit.is_some()
            || !select.is_decomposable(analysis)
            || !self.has_exact_values(analysis, block)?
        {
            return None;
        }
        let definition = &target.definition;
        let columns: Vec<Column> = match &insert.columns {
            Some(names) => names
                .iter()
                .map(|name| definition.column(name).cloned())
                .collect::<Option<_>>()?,
            None => definition.visible().cloned().collect(),
        };
        if columns.iter().any(|column| column.base_type() == "json") {
            return None;
        }
        let order = self
            .insert_order(insert, target, analysis, block)
            .filter(|order| order.is_ascii())?;
        let text = [&*excerpt(self.text, self.tokens, query), order.as_bytes()].concat();
        let lexed = Lexed::new(&text, self.ctx.mode, self.ctx.flavor).ok()?;
        let Plan::Query(plan) = PlannedStatement::of(self.ctx, &text, &lexed).plan else {
            return None;
        };
        let streams = plan
            .cross_shard
            .is_none_or(|plan| plan.read.merge.is_some());
        Some(InsertInput {
            query,
            order,
            columns,
            streams,
        })
    }

    /// False if a server would store more than it sends: a quotient has hidden digits, and a string may have
    /// bytes that are not characters. A view could compute either.
    fn has_exact_values(self, analysis: &Analysis<'_>, block: &Block<'_>) -> Option<bool> {
        let items = block.clauses?.items?.content;
        let tokens = self.tokens.get(items.start as usize..items.end as usize)?;
        let items = Planner { tokens, ..self };
        let divides =
            items.has_word(b"AVG") || tokens.iter().any(|t| t.kind == TokenKind::Op(Op::Slash));
        let is_exact = |table: &Table| {
            !table.is_view()
                && self
                    .ctx
                    .catalog
                    .placement_has(&table.placement, Capability::NativeSql)
                && !table
                    .definition
                    .columns
                    .iter()
                    .any(Column::may_change_in_utf8)
        };
        let are_tables_exact = analysis
            .instances
            .iter()
            .all(|i| i.table().is_some_and(|t| is_exact(t)));
        Some(
            are_tables_exact
                && !analysis.instances.is_empty()
                && !divides
                && !items.has_word(b"USING"),
        )
    }

    /// The SQL that makes the rows arrive in a single server's order. `None` if that order is unknown, and
    /// would show in ids or in which of two duplicates remains.
    fn insert_order(
        self,
        insert: &Insert,
        target: &Table,
        analysis: &Analysis<'_>,
        block: &Block<'_>,
    ) -> Option<String> {
        let definition = &target.definition;
        let is_grouped = !block.group_by.is_empty();
        let resolves_duplicates = insert.ignore || insert.replace || insert.on_duplicate.is_some();
        let is_visible = insert.returning
            || resolves_duplicates && !is_grouped
            || definition.lacks_primary_key()
            || !definition.triggers.is_empty()
            || definition
                .columns
                .iter()
                .any(|column| column.auto_increment)
            || definition
                .foreign_keys
                .iter()
                .any(|key| key.table == target.name);
        let has_order = !analysis.queries.first()?.order_by.is_empty();
        let combines_rows = is_grouped || block.is_distinct() || analysis.combines_rows(block);
        let ([source], false) = (&analysis.instances[..], combines_rows) else {
            // MariaDB sorts groups.
            let is_sorted = has_order || is_grouped && self.ctx.flavor.mariadb;
            let is_one_row = !is_grouped && analysis.calls.iter().any(|call| call.is_aggregate());
            return (is_sorted || is_one_row || !is_visible).then(String::new);
        };
        let scanned = &source.table()?.definition;
        let is_integer = |name: &String| {
            scanned
                .column(name)
                .is_some_and(|c| c.base_type().ends_with("int"))
        };
        let primary = scanned.unique_keys.iter().find(|key| key.name == "PRIMARY");
        // Other keys may be impossible to merge.
        let Some(key) = primary.filter(|key| is_visible || key.columns.iter().all(is_integer))
        else {
            return Some(String::new());
        };
        let columns = Vec::from_iter(
            key.columns
                .iter()
                .map(|name| quote_qualified(&source.label, name)),
        );
        let start = if has_order { "," } else { " ORDER BY" };
        Some(format!("{start} {}", columns.join(", ")))
    }
}
