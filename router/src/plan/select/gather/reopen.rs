//! Works around MySQL's "Can't reopen table": a statement may open a temporary table only once, so each
//! further reference to a table is rewritten to use a duplicate of it.

mod cte;

use crate::analyze::Analysis;
use crate::analyze::block::BlockKind;
use crate::analyze::context::PlanContext;
use crate::analyze::dml::may_change;
use crate::analyze::instance::TableInstance;
use crate::parse::trailing_clauses;
use catalog::TableName;
use sql::cursor::is_op_at;
use sql::ident::{is_one_of, name_of, quote_name, quote_qualified, spelling_of};
use sql::splice::Splices;
use sql::{Lexed, Op, Token, TokenKind, TokenRange};

/// The maximum number of duplicate temporary tables for one statement.
const COPIES_MAX: usize = 32;

/// The column name length, in bytes, that every server accepts.
const NAME_BYTES_MAX: usize = 250;

/// A statement rewritten to open each temporary table once. Its parameters are unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReopenRewrite {
    /// The rewritten SQL text.
    pub text: Vec<u8>,
    /// The source table of each duplicate. The duplicate at index `n` is named by [`copy_name`].
    pub copies: Vec<TableName>,
}

/// The name of duplicate `n`, which is in the database of its source table.
pub fn copy_name(n: usize) -> String {
    format!("__shardwright_copy_{n}")
}

/// Rewrites a statement to open each of `tables` only once; `None` if it already does. `added` is the target
/// of an INSERT. The error says why no rewrite is possible, or what MySQL would reject too.
pub fn avoid_reopen(
    ctx: PlanContext<'_>,
    text: &[u8],
    tokens: &[Token],
    tables: &[TableName],
    added: Option<&TableName>,
) -> Result<Option<ReopenRewrite>, &'static str> {
    let body = trailing_clauses::body(text, tokens);
    let parsed = sql::parse::parse(text, body, ctx.mode).ok();
    let analysis = parsed.as_ref().map(|p| Analysis::of(ctx, text, body, p));
    let known = |a: &&Analysis<'_>| a.is_understood && a.doubt.is_none();
    match analysis.as_ref().filter(known) {
        Some(a) => {
            let uses = ReopenRewriter { a, text, tables };
            let Some(text) = uses.split_shared_cte()? else {
                return uses.rewrite(added);
            };
            let lexed = Lexed::new(&text, ctx.mode, ctx.flavor).map_err(|_| cte::TWICE)?;
            let once = avoid_reopen(ctx, &text, &lexed.tokens, tables, added)?;
            Ok(once.or(Some(ReopenRewrite {
                text,
                copies: Vec::new(),
            })))
        }
        None if is_named_once(text, tokens, tables) => Ok(None),
        None => Err(
            "the proxy cannot analyze its syntax well enough to tell which tables it reads twice",
        ),
    }
}

/// True if the tokens alone show that no table is read twice.
fn is_named_once(text: &[u8], tokens: &[Token], tables: &[TableName]) -> bool {
    let names = |i: usize| tokens.get(i).and_then(|t| name_of(text, *t));
    let is_dot = |i: usize| is_op_at(tokens, i, Op::Dot);
    let mut seen = vec![false; tables.len()];
    let mut again = false;
    for i in 0..tokens.len() {
        let Some(name) = names(i).filter(|_| !is_dot(i + 1)) else {
            continue;
        };
        again |= name.eq_ignore_ascii_case("WITH");
        for (table, seen) in tables.iter().zip(&mut seen) {
            let is_it = table.table.eq_ignore_ascii_case(&name);
            again |= is_it && std::mem::replace(seen, *seen || is_it);
        }
    }
    !again
}

struct ReopenRewriter<'s, 'a> {
    a: &'s Analysis<'a>,
    text: &'s [u8],
    tables: &'s [TableName],
}

impl ReopenRewriter<'_, '_> {
    fn rewrite(&self, added: Option<&TableName>) -> Result<Option<ReopenRewrite>, &'static str> {
        let mut is_open: Vec<bool> = self.tables.iter().map(|t| Some(t) == added).collect();
        let mut splices = Splices::default();
        let mut copies = Vec::new();
        let mut renamed = Vec::new();
        // The target of an UPDATE or DELETE must keep its name, and a second target gets the first duplicate.
        let mut instances = Vec::from_iter(&self.a.instances);
        instances.sort_by_key(|instance| (!self.is_changed(instance), instance.block != 0));
        for instance in instances {
            let Some(n) = self.number(instance) else {
                continue;
            };
            if !std::mem::replace(&mut is_open[n], true) {
                continue;
            }

            if copies.len() >= COPIES_MAX {
                return Err("it has too many repeated table references");
            }
            let of = &self.tables[n];
            let copy = quote_qualified(&of.database, &copy_name(copies.len()));
            renamed.push(self.rename(instance, &of.table, &copy, &mut splices)?);
            copies.push(of.clone());
        }
        self.keep_names(&renamed, &mut splices)?;
        Ok((!copies.is_empty()).then(|| ReopenRewrite {
            text: splices.apply(self.text),
            copies,
        }))
    }

    fn is_changed(&self, instance: &TableInstance) -> bool {
        let block = &self.a.blocks[instance.block];
        matches!(block.kind, BlockKind::Update(_) | BlockKind::Delete(_))
            && may_change(block, instance)
    }

    /// The index of the instance's table in `tables`.
    fn number(&self, instance: &TableInstance) -> Option<usize> {
        let table = instance.table()?;
        self.tables.iter().position(|t| *t == table.name)
    }

    /// Replaces a table reference with `copy`, aliased to the original name.
    fn rename(
        &self,
        instance: &TableInstance,
        table: &str,
        copy: &str,
        splices: &mut Splices,
    ) -> Result<TokenRange, &'static str> {
        const LOST: &str = "the proxy cannot locate the references to a table that it reads twice";
        let place = instance.tokens.ok_or(LOST)?;
        let token = |at: u32| self.a.tokens.get(at as usize).filter(|_| at < place.end);
        let is_dot = |at: u32| token(at).map(|t| t.kind) == Some(TokenKind::Op(Op::Dot));
        let at = place.start + if is_dot(place.start + 1) { 2 } else { 0 };
        let name = token(at)
            .and_then(|t| spelling_of(self.text, *t))
            .ok_or(LOST)?;
        if !name.eq_ignore_ascii_case(table) || !name.is_ascii() {
            return Err(LOST);
        }
        let word = token(at + 1).and_then(|t| self.text.get(t.range()));
        let hints = ["USE", "FORCE", "IGNORE", "PARTITION"];
        let alias = match word {
            Some(word) if !is_one_of(word, &hints) => String::new(),
            _ => format!(" AS {}", quote_name(&name)),
        };
        let range = TokenRange::new(place.start, at + 1).bytes(self.a.tokens);
        splices.replace(range, format!("{copy}{alias}"));
        Ok(place)
    }

    /// Preserves column names: a select item without an alias is named after its original text.
    fn keep_names(
        &self,
        renamed: &[TokenRange],
        splices: &mut Splices,
    ) -> Result<(), &'static str> {
        let items = self.a.blocks.iter().flat_map(|b| &b.items);
        for item in items.filter(|i| i.alias.is_none()) {
            let Some(place) = item.tokens else { continue };
            if !renamed.iter().any(|r| place.holds(*r)) {
                continue;
            }
            let range = place.bytes(self.a.tokens);
            let name = self.text.get(range.clone()).unwrap_or_default();
            let name = std::str::from_utf8(name)
                .ok()
                .filter(|n| n.len() <= NAME_BYTES_MAX);
            let name = name.ok_or(
                "a column without an alias reads a table for the second time; add an \
                alias",
            )?;
            splices.replace(range.end..range.end, format!(" AS {}", quote_name(name)));
        }
        Ok(())
    }
}

/// True if MySQL rejects a write to one of `changed` because a subquery reads it (error 1093). Reading it
/// through a derived table or a CTE is allowed.
pub(in crate::plan) fn subquery_reads_target(
    analysis: &Analysis<'_>,
    changed: &[&TableName],
) -> bool {
    let is_changed = |i: &&TableInstance| i.table().is_some_and(|t| changed.contains(&&t.name));
    let mut uses = analysis.instances.iter().filter(is_changed);
    uses.any(|i| i.block != 0 && !analysis.is_in_derived_table(&analysis.blocks[i.block]))
}

#[cfg(test)]
mod tests;
