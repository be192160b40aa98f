//! Properties of an expression that decide whether a shard can evaluate it row by row.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, BlockId, Body};
use crate::parse::functions::Effects;

/// The kinds of constructs that an expression contains.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExprProperties {
    /// An aggregate function, which has one value per group.
    pub has_aggregate: bool,
    /// A window function, whose value depends on other rows of the result.
    pub has_window: bool,
    /// An unknown function, about which nothing can be assumed.
    pub has_unknown_call: bool,
    /// An unrecognized kind of expression.
    pub is_unrecognized: bool,
    /// User or system variables.
    pub reads_variables: bool,
    /// The combined effects of its functions.
    pub effects: Effects,
}

impl ExprProperties {
    /// True if the value depends on a single row and is the same wherever it is evaluated.
    pub(crate) fn is_row_local(self) -> bool {
        let Self {
            has_aggregate,
            has_window,
            has_unknown_call,
            is_unrecognized,
            reads_variables,
            effects,
        } = self;
        let needs_session = reads_variables || effects.session || effects.insert_id || effects.lock;
        let depends_on_server = needs_session || effects.differs_between_shards();
        !(has_aggregate || has_window || has_unknown_call || is_unrecognized || depends_on_server)
    }
}

impl<'a> Analysis<'a> {
    /// All expressions of a block, including its query's ORDER BY and LIMIT.
    pub(super) fn block_expressions(&self, id: BlockId) -> Vec<&AnalyzedExpr<'a>> {
        let block = &self.blocks[id];
        let mut out = block.expressions();
        let query = block.query.map(|q| &self.queries[q]);
        if let Some(query) = query.filter(|q| matches!(q.body, Body::Block(b) if b == id)) {
            out.extend(query.expressions());
        }
        out
    }

    /// The properties of all expressions of a block, including its query's ORDER BY.
    pub(super) fn block_properties(&self, block: &Block<'a>) -> Vec<ExprProperties> {
        let tail = block
            .query
            .into_iter()
            .flat_map(|q| self.queries[q].expressions());
        block
            .expressions()
            .into_iter()
            .chain(tail)
            .map(|p| self.properties(p))
            .collect()
    }

    /// True if an aggregate or window function may combine rows of the block.
    pub(crate) fn combines_rows(&self, block: &Block<'a>) -> bool {
        self.may_aggregate(block) || self.block_properties(block).iter().any(|p| p.has_window)
    }

    /// True if an aggregate function may combine rows of the block.
    pub(super) fn may_aggregate(&self, block: &Block<'a>) -> bool {
        let may = |c: ExprProperties| c.has_aggregate || c.has_unknown_call || c.is_unrecognized;
        self.blocks.iter().any(|b| b.has_outer_aggregate)
            || self.block_properties(block).into_iter().any(may)
    }

    /// The properties of an expression, excluding its subqueries.
    pub fn properties(&self, expression: &AnalyzedExpr<'_>) -> ExprProperties {
        let mut out = ExprProperties {
            is_unrecognized: expression.is_unrecognized,
            reads_variables: expression.reads_variables,
            ..ExprProperties::default()
        };
        for call in self.calls_of(expression) {
            out.has_aggregate |= call.is_aggregate();
            out.has_window |= call.combines_rows() && !call.is_aggregate();
            out.has_unknown_call |= call.function.is_none();
            if let Some(f) = call.function {
                out.effects = out.effects.or(f.effects);
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use crate::analyze::Analysis;
    use crate::analyze::block::ItemKind;
    use crate::analyze::context::PlanContext;
    use catalog::Catalog;
    use sql::{Flavor, LexMode, Lexed};

    /// Runs `inspect` on the analysis of `sql` against an empty catalog.
    fn analyzed<T>(sql: &str, inspect: impl Fn(&Analysis<'_>) -> T) -> T {
        let mode = LexMode::default();
        let flavor = Flavor::default();
        let lexed = Lexed::new(sql.as_bytes(), mode, flavor).unwrap();
        let parsed = sql::parse::parse(sql.as_bytes(), &lexed.tokens, mode).unwrap();
        let catalog = Catalog::default();
        let ctx = PlanContext {
            in_virtual_database: false,
            catalog: &catalog,
            database: None,
            mode,
            flavor,
        };
        inspect(&Analysis::of(ctx, sql.as_bytes(), &lexed.tokens, &parsed))
    }

    #[test]
    fn row_local_expressions() {
        let of_one_row = |e: &str| {
            analyzed(&format!("select {e}"), |a| {
                let ItemKind::Value(expression) = &a.blocks[0].items[0].kind else {
                    panic!("{e} is a value")
                };
                a.properties(expression).is_row_local()
            })
        };
        for e in [
            "1 + 2",
            "upper('a')",
            "now()",
            "case 1 when 2 then 3 end",
            "(select rand())",
        ] {
            assert!(of_one_row(e), "{e}");
        }
        for e in [
            "sum(1)",
            "rank() over ()",
            "f(1)",
            "rand()",
            "@x",
            "found_rows()",
            "1 + uuid()",
        ] {
            assert!(!of_one_row(e), "{e}");
        }
    }

    #[test]
    fn deep_statements_fit_the_stack() {
        let deep = (0..15).fold("select 1".to_string(), |q, _| {
            format!("select ({q}) from dual")
        });
        let long = vec!["a.b = 1"; 4_000].join(" or ");
        let chain: Vec<_> = (1..2_000)
            .map(|i| format!("c{i} as (select * from c{})", i - 1))
            .collect();
        let chain = format!(
            "with c0 as (select 1 as x), {} select x from c1999",
            chain.join(", ")
        );
        let twice = "with recursive a as (select * from a x, a y) select * from a";
        for sql in [
            deep,
            format!("select 1 from dual where {long}"),
            chain,
            twice.to_string(),
        ] {
            let run = move || analyzed(&sql, |a| a.blocks.len());
            let thread = std::thread::Builder::new()
                .stack_size(2 << 20)
                .spawn(run)
                .unwrap();
            assert!(thread.join().unwrap() > 0);
        }
    }
}
