//! Refuses statements that depend on precision or type information that a view's column loses in a temporary
//! table.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, Block, Body, ColumnRef, Query, QueryPosition};
use crate::analyze::context::PlanContext;
use crate::analyze::table_references::referenced_tables;
use crate::analyze::views::{self, TypeLoss};
use crate::parse::tokens::is_word;
use crate::plan::Planner;
use catalog::{SameName, Table};
use errors::ReadError;
use sql::{LexMode, Lexed, TokenKind};

/// The destination of the values that the outermost query selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum ResultUse {
    /// Returned with their own types.
    Shown,
    /// Stored in columns, which may hold more digits.
    Stored,
}

/// The columns of a view that lose information in a temporary table, by name.
type LossyColumns<'a> = Vec<(&'a str, TypeLoss)>;

impl Planner<'_> {
    /// Refuses a statement that depends on lost information, directly or through a view that is materialized
    /// for it.
    pub(in crate::plan) fn check_view_values(
        self,
        analysis: Option<&Analysis<'_>>,
        selected: ResultUse,
        why: &str,
    ) -> Result<(), Refusal> {
        let named = self.names.tables.iter();
        let behind = named.flat_map(|t| views::read_by(self.ctx.catalog, t));
        let all = behind.chain(self.names.tables.iter().cloned());
        let mut computed = all.filter(|t| self.is_computed(t));
        let needed = self.relevant_loss(analysis, selected);
        match needed.or_else(|| computed.find_map(|t| view_loss(self, &t))) {
            Some(lost) => {
                let why = why.to_string();
                let block = lost.reason().to_string();
                Err(ReadError::CannotGather { why, block }.into())
            }
            None => Ok(()),
        }
    }

    fn relevant_loss(
        self,
        analysis: Option<&Analysis<'_>>,
        selected: ResultUse,
    ) -> Option<TypeLoss> {
        let mut tables = self.names.tables.iter();
        let any = tables.find_map(|t| Some(self.lossy_columns(t).first()?.1))?;
        if let Some(a) = analysis {
            return self.computes_with(a, selected);
        }
        let Ok(parsed) = sql::parse::parse(self.text, self.tokens, self.ctx.mode) else {
            return Some(any);
        };
        let a = Analysis::of(self.ctx, self.text, self.tokens, &parsed);
        if a.is_understood {
            self.computes_with(&a, selected)
        } else {
            Some(any)
        }
    }

    fn lossy_columns(self, table: &Table) -> LossyColumns<'_> {
        if !table.is_view() {
            return Vec::new();
        }
        let has_json = self.tokens.iter().any(|t| {
            let word = self.text[t.range()].get(..4);
            t.kind == TokenKind::Word && word.is_some_and(|w| w.eq_ignore_ascii_case(b"JSON"))
        });
        let columns = table.definition.columns.iter().enumerate();
        let lossy_columns = columns.filter_map(|(at, column)| {
            let lost = TypeLoss::by_type(column).filter(|l| *l != TypeLoss::Boolean || has_json)?;
            let is_lost = lost.is_lost(self.ctx, table, at);
            is_lost.then_some((column.name.as_str(), lost))
        });
        lossy_columns.collect()
    }

    /// The loss that matters for a column that is used in a computation rather than just returned.
    fn computes_with(self, analysis: &Analysis<'_>, selected: ResultUse) -> Option<TypeLoss> {
        let tables = analysis.instances.iter().map(|i| i.table());
        let lossy_columns: Vec<LossyColumns<'_>> = tables
            .map(|t| t.map_or(Vec::new(), |t| self.lossy_columns(t)))
            .collect();
        let uses = LossChecker {
            planner: self,
            a: analysis,
            selected,
            lossy_columns,
        };
        let mut blocks = analysis.blocks.iter();
        let in_blocks = blocks.find_map(|b| uses.by_name(b).or_else(|| uses.by_star(b)));
        in_blocks.or_else(|| analysis.queries.iter().find_map(|q| uses.in_order(q)))
    }
}

/// Finds where a statement uses columns that lose information.
struct LossChecker<'a, 'b> {
    planner: Planner<'a>,
    a: &'a Analysis<'b>,
    selected: ResultUse,
    /// The lossy columns of each instance.
    lossy_columns: Vec<LossyColumns<'a>>,
}

impl LossChecker<'_, '_> {
    /// The instance and the loss of a column, or of the select item that it refers to.
    fn column(&self, block: &Block<'_>, column_ref: &ColumnRef<'_>) -> Option<(usize, TypeLoss)> {
        let c = match column_ref.binding {
            Binding::Item(n) => block.value(n)?.plain_column()?,
            _ => column_ref,
        };
        let i = c.instance()?;
        let name = &c.name.last()?.value;
        let found = self.lossy_columns[i]
            .iter()
            .find(|(n, _)| n.is_name(name))?;
        Some((i, found.1))
    }

    /// True if a block can safely select a lossy column unchanged.
    fn may_select(&self, block: &Block<'_>, instance: usize, lost: TypeLoss) -> bool {
        let query = block.query.map(|q| &self.a.queries[q]);
        let Some(query) = query.filter(|q| q.position == QueryPosition::Statement) else {
            return false;
        };
        // UNION and INTO store the value too.
        let is_into = |t: &sql::Token| is_word(self.planner.text, *t, b"INTO");
        let is_shown = self.selected == ResultUse::Shown
            && matches!(query.body, Body::Block(_))
            && !self.planner.tokens.iter().any(is_into);
        // A view that the server materializes is rounded there too.
        let view = self.a.instances[instance].table();
        is_shown && lost != TypeLoss::Fraction
            || view.is_some_and(|v| views::is_materialized(self.planner.ctx, v))
    }

    fn by_name(&self, block: &Block<'_>) -> Option<TypeLoss> {
        block.expressions().into_iter().find_map(|p| {
            let mut items = (0..block.items.len()).filter_map(|n| block.value(n));
            let is_item = p.plain_column().is_some() && items.any(|i| std::ptr::eq(i, p));
            // HAVING and GROUP BY see the selected value.
            let own = |c: &&ColumnRef<'_>| !matches!(c.binding, Binding::Item(_));
            let mut used = p
                .columns
                .iter()
                .filter(own)
                .filter_map(|c| self.column(block, c));
            let needed = used.find(|(i, lost)| !(is_item && self.may_select(block, *i, *lost)));
            needed.map(|(_, lost)| lost)
        })
    }

    fn by_star(&self, block: &Block<'_>) -> Option<TypeLoss> {
        let mut items = block.items.iter();
        if items.all(|i| i.value().is_some()) || self.a.is_under_exists(block) {
            return None;
        }
        block.instances.iter().find_map(|i| {
            let mut lossy_columns = self.lossy_columns[*i].iter().map(|(_, lost)| *lost);
            lossy_columns.find(|lost| !self.may_select(block, *i, *lost))
        })
    }

    /// Checks ORDER BY. A server sorts a DECIMAL by its displayed digits, but evaluates expressions with all
    /// of them.
    fn in_order(&self, query: &Query<'_>) -> Option<TypeLoss> {
        let Body::Block(b) = query.body else {
            return None;
        };
        let b = &self.a.blocks[b];
        query.order_by.iter().find_map(|o| {
            let p: &AnalyzedExpr<'_> = &o.value;
            let used = p.columns.iter().filter_map(|c| self.column(b, c));
            let mut used = used.filter(|(i, _)| {
                let view = self.a.instances[*i].table();
                !view.is_some_and(|v| views::is_materialized(self.planner.ctx, v))
            });
            let is_plain = p.plain_column().is_some();
            let needed = used.find(|(_, lost)| !is_plain || *lost == TypeLoss::Fraction);
            needed.map(|(_, lost)| lost)
        })
    }
}

/// Checks a view's own query. Columns that it merely passes through are checked where the view is read.
fn view_loss(planner: Planner<'_>, view: &Table) -> Option<TypeLoss> {
    let text = view.definition.view.as_deref().unwrap_or_default();
    let text = text.as_bytes();
    let ctx = PlanContext {
        database: None,
        mode: LexMode::default(),
        ..planner.ctx
    };
    let Ok(lexed) = Lexed::new(text, ctx.mode, ctx.flavor) else {
        return Some(TypeLoss::Quotient);
    };
    let query = Planner {
        ctx,
        text,
        tokens: &lexed.tokens,
        names: &referenced_tables(ctx.catalog, None, text, &lexed.tokens),
        ..planner
    };
    query.relevant_loss(None, ResultUse::Shown)
}
