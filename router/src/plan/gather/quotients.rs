//! Quotients in views. A server that merges a view into a statement computes with more digits than the view's
//! columns show, and copies have only those.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{Block, ItemKind, Meaning, NamedColumn, Piece, Place};
use crate::analyze::instance::TableInstance;
use crate::names::named;
use crate::plan::{PlanContext, Read};
use crate::traits::is_word;
use crate::views;
use catalog::Table;
use catalog::definition::Column;
use errors::ReadError;
use sql::{LexMode, Lexed};

/// What becomes of the values that the outermost query selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum Selected {
    /// They keep their types.
    Shown,
    /// They go into columns, which may have room for more digits.
    Stored,
}

impl Read<'_> {
    /// Refuses a statement that needs digits which copies lack, itself or in a view that is computed for it.
    pub(in crate::plan) fn check_quotients(
        self,
        analysis: Option<&Analysis<'_>>,
        selected: Selected,
        why: &str,
    ) -> Result<(), Refusal> {
        let named = self.names.tables.iter();
        let behind = named.flat_map(|t| views::read_by(self.ctx.catalog, t));
        let mut all = behind.chain(self.names.tables.iter().cloned());
        if self.needs_digits(analysis, selected)
            || all.any(|t| self.is_computed(&t) && view_needs_digits(self, &t))
        {
            let block =
                "it computes with a quotient of a view, which has more digits than copies of it";
            let (why, block) = (why.to_string(), block.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        Ok(())
    }

    fn needs_digits(self, analysis: Option<&Analysis<'_>>, selected: Selected) -> bool {
        if !self.names.tables.iter().any(|t| self.has_quotients(t)) {
            return false;
        }
        if let Some(a) = analysis {
            return self.computes_with_quotients(a, selected);
        }
        let Ok(parsed) = sql::parse::parse(self.text, self.tokens, self.ctx.mode) else {
            return true;
        };
        let a = Analysis::of(self.ctx, self.text, self.tokens, &parsed);
        !a.is_understood || self.computes_with_quotients(&a, selected)
    }

    fn has_quotients(self, table: &Table) -> bool {
        table.is_view()
            && table.definition.columns.iter().any(is_decimal)
            && views::divides(self.ctx.catalog, table)
    }

    /// True if a column that a view divides for is more than shown.
    fn computes_with_quotients(self, a: &Analysis<'_>, selected: Selected) -> bool {
        let place = |b: &Block<'_>| b.query.map(|q| a.queries[q].place);
        // Rows that a server computes first are rounded there too.
        let is_harmless = |b: &Block<'_>, view: &Table| {
            place(b) == Some(Place::Statement)
                && (selected == Selected::Shown || views::is_materialized(self.ctx, view))
        };
        let dividing = |i: usize| {
            let instance: &TableInstance = &a.instances[i];
            instance.table().filter(|t| self.has_quotients(t))
        };
        let view_of = |c: &NamedColumn<'_>| {
            let Meaning::Instance(i) = c.meaning else {
                return None;
            };
            let view = dividing(i)?;
            is_decimal(view.definition.column(&c.name.last()?.value)?).then_some(view)
        };
        let is_item = |b: &Block<'_>, p: &Piece<'_>| {
            let mut items = (0..b.items.len()).filter_map(|n| b.value(n));
            p.plain_column().is_some() && items.any(|i| std::ptr::eq(i, p))
        };
        let by_name = |b: &Block<'_>| {
            b.pieces().into_iter().any(|p| {
                let mut views = p.columns.iter().filter_map(view_of);
                views.any(|v| !(is_item(b, p) && is_harmless(b, v)))
            })
        };
        let by_star = |b: &Block<'_>| {
            let mut views = b.instances.iter().filter_map(|i| dividing(*i));
            let mut items = b.items.iter();
            items.any(|i| !matches!(i.kind, ItemKind::Value(_)))
                && !self.is_behind_exists(a, b)
                && views.any(|v| !is_harmless(b, v))
        };
        a.blocks.iter().any(|b| by_name(b) || by_star(b))
    }

    fn is_behind_exists(self, a: &Analysis<'_>, block: &Block<'_>) -> bool {
        let query = block.query.and_then(|q| a.queries[q].tokens);
        let before = query.and_then(|q| self.tokens.get((q.start as usize).checked_sub(2)?));
        before.is_some_and(|t| is_word(self.text, *t, b"EXISTS"))
    }
}

fn is_decimal(column: &Column) -> bool {
    column.data_type.starts_with("decimal")
}

/// What a view only shows of another's quotients is judged where it is read.
fn view_needs_digits(read: Read<'_>, view: &Table) -> bool {
    let text = view.definition.view.as_deref().unwrap_or_default();
    let text = text.as_bytes();
    let ctx = PlanContext {
        database: None,
        mode: LexMode::default(),
        ..read.ctx
    };
    let Ok(lexed) = Lexed::new(text, ctx.mode, ctx.flavor) else {
        return true;
    };
    let query = Read {
        ctx,
        text,
        tokens: &lexed.tokens,
        names: &named(ctx.catalog, None, text, &lexed.tokens),
        ..read
    };
    query.needs_digits(None, Selected::Shown)
}
