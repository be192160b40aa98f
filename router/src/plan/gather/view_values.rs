//! Refuses statements that need more of a view's column than its copies have.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{Block, Body, ItemKind, Meaning, NamedColumn, Piece, Place, Query};
use crate::names::named;
use crate::plan::{PlanContext, Read};
use crate::traits::is_word;
use crate::views::{self, Lost};
use catalog::{SameName, Table};
use errors::ReadError;
use sql::{LexMode, Lexed, TokenKind};

/// What becomes of the values that the outermost query selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum Selected {
    /// They keep their types.
    Shown,
    /// They go into columns, which may have room for more digits.
    Stored,
}

/// The columns of a view whose copies lack something, by name.
type Lacking<'a> = Vec<(&'a str, Lost)>;

impl Read<'_> {
    /// Refuses a statement that needs what copies lack, itself or in a view that is computed for it.
    pub(in crate::plan) fn check_view_values(
        self,
        analysis: Option<&Analysis<'_>>,
        selected: Selected,
        why: &str,
    ) -> Result<(), Refusal> {
        let named = self.names.tables.iter();
        let behind = named.flat_map(|t| views::read_by(self.ctx.catalog, t));
        let all = behind.chain(self.names.tables.iter().cloned());
        let mut computed = all.filter(|t| self.is_computed(t));
        let needed = self.needs(analysis, selected);
        match needed.or_else(|| computed.find_map(|t| view_needs(self, &t))) {
            Some(lost) => {
                let (why, block) = (why.to_string(), lost.reason().to_string());
                Err(ReadError::CannotGather { why, block }.into())
            }
            None => Ok(()),
        }
    }

    fn needs(self, analysis: Option<&Analysis<'_>>, selected: Selected) -> Option<Lost> {
        let mut tables = self.names.tables.iter();
        let any = tables.find_map(|t| Some(self.lacking(t).first()?.1))?;
        if let Some(a) = analysis {
            return self.computes_with(a, selected);
        }
        let Ok(parsed) = sql::parse::parse(self.text, self.tokens, self.ctx.mode) else {
            return Some(any);
        };
        let a = Analysis::of(self.ctx, self.text, self.tokens, &parsed);
        match a.is_understood {
            true => self.computes_with(&a, selected),
            false => Some(any),
        }
    }

    fn lacking(self, table: &Table) -> Lacking<'_> {
        if !table.is_view() {
            return Vec::new();
        }
        let has_json = self.tokens.iter().any(|t| {
            let word = self.text[t.range()].get(..4);
            t.kind == TokenKind::Word && word.is_some_and(|w| w.eq_ignore_ascii_case(b"JSON"))
        });
        let columns = table.definition.columns.iter().enumerate();
        let lacking = columns.filter_map(|(at, column)| {
            let lost = Lost::by_type(column).filter(|l| *l != Lost::Truth || has_json)?;
            let is_lost = lost.is_lost(self.ctx, table, at);
            is_lost.then_some((column.name.as_str(), lost))
        });
        lacking.collect()
    }

    /// What is needed of a column that is more than shown.
    fn computes_with(self, a: &Analysis<'_>, selected: Selected) -> Option<Lost> {
        let tables = a.instances.iter().map(|i| i.table());
        let lacking: Vec<Lacking<'_>> = tables
            .map(|t| t.map_or(Vec::new(), |t| self.lacking(t)))
            .collect();
        let uses = Uses {
            read: self,
            a,
            selected,
            lacking,
        };
        let mut blocks = a.blocks.iter();
        let in_blocks = blocks.find_map(|b| uses.by_name(b).or_else(|| uses.by_star(b)));
        in_blocks.or_else(|| a.queries.iter().find_map(|q| uses.in_order(q)))
    }

    fn is_behind_exists(self, a: &Analysis<'_>, block: &Block<'_>) -> bool {
        let query = block.query.and_then(|q| a.queries[q].tokens);
        let before = query.and_then(|q| self.tokens.get((q.start as usize).checked_sub(2)?));
        before.is_some_and(|t| is_word(self.text, *t, b"EXISTS"))
    }
}

/// Where a statement uses columns whose copies lack something.
struct Uses<'a, 'b> {
    read: Read<'a>,
    a: &'a Analysis<'b>,
    selected: Selected,
    /// By instance.
    lacking: Vec<Lacking<'a>>,
}

impl Uses<'_, '_> {
    /// The instance of a column, or of the item that it names, and what its copies lack.
    fn column(&self, b: &Block<'_>, c: &NamedColumn<'_>) -> Option<(usize, Lost)> {
        let c = match c.meaning {
            Meaning::Item(n) => b.value(n)?.plain_column()?,
            _ => c,
        };
        let Meaning::Instance(i) = c.meaning else {
            return None;
        };
        let name = &c.name.last()?.value;
        let found = self.lacking[i].iter().find(|(n, _)| n.is_name(name))?;
        Some((i, found.1))
    }

    /// True if it does no harm that a block selects such a column as it is.
    fn may_select(&self, b: &Block<'_>, instance: usize, lost: Lost) -> bool {
        let query = b.query.map(|q| &self.a.queries[q]);
        let Some(query) = query.filter(|q| q.place == Place::Statement) else {
            return false;
        };
        // A UNION and INTO store it, too.
        let is_into = |t: &sql::Token| is_word(self.read.text, *t, b"INTO");
        let is_shown = self.selected == Selected::Shown
            && matches!(query.body, Body::Block(_))
            && !self.read.tokens.iter().any(is_into);
        // Rows that a server computes first are rounded there too.
        let view = self.a.instances[instance].table();
        is_shown && lost != Lost::Fraction
            || view.is_some_and(|v| views::is_materialized(self.read.ctx, v))
    }

    fn by_name(&self, b: &Block<'_>) -> Option<Lost> {
        b.pieces().into_iter().find_map(|p| {
            let mut items = (0..b.items.len()).filter_map(|n| b.value(n));
            let is_item = p.plain_column().is_some() && items.any(|i| std::ptr::eq(i, p));
            // HAVING and GROUP BY see what is selected.
            let own = |c: &&NamedColumn<'_>| !matches!(c.meaning, Meaning::Item(_));
            let mut used = p
                .columns
                .iter()
                .filter(own)
                .filter_map(|c| self.column(b, c));
            let needed = used.find(|(i, lost)| !(is_item && self.may_select(b, *i, *lost)));
            needed.map(|(_, lost)| lost)
        })
    }

    fn by_star(&self, b: &Block<'_>) -> Option<Lost> {
        let mut items = b.items.iter();
        if items.all(|i| matches!(i.kind, ItemKind::Value(_)))
            || self.read.is_behind_exists(self.a, b)
        {
            return None;
        }
        b.instances.iter().find_map(|i| {
            let mut lacking = self.lacking[*i].iter().map(|(_, lost)| *lost);
            lacking.find(|lost| !self.may_select(b, *i, *lost))
        })
    }

    /// A server sorts by the digits of a DECIMAL that it shows, but computes with all in ORDER BY too.
    fn in_order(&self, q: &Query<'_>) -> Option<Lost> {
        let Body::Block(b) = q.body else {
            return None;
        };
        let b = &self.a.blocks[b];
        q.order_by.iter().find_map(|o| {
            let p: &Piece<'_> = &o.value;
            let used = p.columns.iter().filter_map(|c| self.column(b, c));
            let mut used = used.filter(|(i, _)| {
                let view = self.a.instances[*i].table();
                !view.is_some_and(|v| views::is_materialized(self.read.ctx, v))
            });
            let is_plain = p.plain_column().is_some();
            let needed = used.find(|(_, lost)| !is_plain || *lost == Lost::Fraction);
            needed.map(|(_, lost)| lost)
        })
    }
}

/// What a view only shows of another's columns is judged where it is read.
fn view_needs(read: Read<'_>, view: &Table) -> Option<Lost> {
    let text = view.definition.view.as_deref().unwrap_or_default();
    let text = text.as_bytes();
    let ctx = PlanContext {
        database: None,
        mode: LexMode::default(),
        ..read.ctx
    };
    let Ok(lexed) = Lexed::new(text, ctx.mode, ctx.flavor) else {
        return Some(Lost::Quotient);
    };
    let query = Read {
        ctx,
        text,
        tokens: &lexed.tokens,
        names: &named(ctx.catalog, None, text, &lexed.tokens),
        ..read
    };
    query.needs(None, Selected::Shown)
}
