//! Finds the tables that a statement may reference from its identifiers alone, without parsing.
//!
//! Every identifier is looked up in the catalog. The result may contain too many tables but never too few
//! (the tables of routines are added by `plan/routing/routine_call.rs`). That is enough to route
//! statements on unsharded tables, in any syntax, to the shard that has them all.

use crate::analyze::scope::is_system_schema;
use crate::plan::ddl::create_select::is_filling;
use crate::statement_flags::is_word;
use crate::views;
use catalog::{Catalog, Job, Placement, ShardId, Table, TableName};
use smallvec::SmallVec;
use sql::Statement;
use sql::budget;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use sql::parse::is_modifier;
use std::cell::OnceCell;
use std::sync::Arc;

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
        let dot = tokens
            .get(i)
            .is_some_and(|t| t.kind == TokenKind::Op(Op::Dot));
        let second = if dot { tokens.get(i + 1) } else { None };
        if let Some(second) = second.and_then(|t| name_of(text, *t)) {
            if catalog.databases.contains_key(&name) {
                out.look_up(catalog, (&name, &second), || true);
            } else if !is_system_schema(&name) && positions.contains(i - 1) {
                out.unknown.get_or_insert(TableName::new(&name, second));
            }
        }
        if let Some(d) = database.filter(|_| !is_in_database(catalog, text, tokens, i - 1)) {
            out.look_up(catalog, (d, &name), || may_be_table(&positions, i - 1));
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

/// False if the clause that contains the name at `at` rules out that it is a table.
fn may_be_table(positions: &TablePositions<'_>, at: usize) -> bool {
    let TablePositions { text, tokens, .. } = *positions;
    let is_dot = |i: usize| tokens[i].kind == TokenKind::Op(Op::Dot);
    let is = |i: usize, words: &[&[u8]]| words.iter().any(|w| is_word(text, tokens[i], w));
    if at > 1 && is_dot(at - 1) && name_of(text, tokens[at - 2]).is_some() {
        // `FROM .t` is a table reference.
        return positions.contains(at - 1);
    }
    let (mut depth, mut is_inside) = (0usize, false);
    for i in (0..at).rev() {
        match tokens[i].kind {
            TokenKind::Op(Op::RParen) => depth += 1,
            TokenKind::Op(Op::LParen) if depth == 0 => is_inside = true,
            TokenKind::Op(Op::LParen) => depth -= 1,
            // ON DUPLICATE KEY UPDATE and USE INDEX FOR ORDER BY do not start a new clause.
            _ if depth > 0 || i > 0 && (is_dot(i - 1) || is(i - 1, &[b"KEY", b"FOR"])) => {}
            _ if is(i, &[b"FROM", b"UPDATE", b"TABLE", b"TABLES", b"DELETE"]) => return true,
            _ if is(i, &[b"INSERT", b"REPLACE", b"INTO"]) => return !is_inside,
            _ if is(
                i,
                &[
                    b"SELECT", b"WHERE", b"SET", b"VALUES", b"HAVING", b"GROUP", b"ORDER",
                ],
            ) =>
            {
                return false;
            }
            _ => {}
        }
    }
    true
}

/// The positions in a statement at which only a table can appear.
pub(crate) struct TablePositions<'a> {
    text: &'a [u8],
    tokens: &'a [Token],
    /// The context after each token, computed in one pass on first use.
    contexts: OnceCell<Vec<ListContext>>,
}

/// The state of the innermost parentheses at some token.
#[derive(Clone, Copy, Default)]
struct ListContext {
    /// A comma here separates tables.
    is_table_list: bool,
    /// A FROM here belongs to a function call, as in `EXTRACT(YEAR FROM x)`.
    is_argument: bool,
}

impl<'a> TablePositions<'a> {
    pub(crate) fn new(text: &'a [u8], tokens: &'a [Token]) -> Self {
        Self {
            text,
            tokens,
            contexts: OnceCell::new(),
        }
    }

    /// True if only a table can appear at `at`, so that the first part of a qualified name there is a
    /// database. After a comma, this holds if the list is a table list.
    pub(crate) fn contains(&self, at: usize) -> bool {
        let Some(before) = at.checked_sub(1).and_then(|b| self.tokens.get(b)) else {
            return false;
        };
        let contexts = self
            .contexts
            .get_or_init(|| list_contexts(self.text, self.tokens));
        let context = contexts[at - 1];
        match before.kind {
            TokenKind::Op(Op::Comma | Op::LParen) => context.is_table_list,
            _ => follows_table_keyword(self.text, self.tokens, at, context),
        }
    }
}

/// True if the name at `at`, which precedes a parenthesis, is a table followed by its column list. After any
/// other keyword (`FROM`, `LIKE`, `UPDATE`) such a name is a function call.
pub fn has_column_list(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let is = |i: usize, words: &[&[u8]]| {
        let t = tokens.get(i);
        t.is_some_and(|t| words.iter().any(|w| is_word(text, *t, w)))
    };
    let Some(mut before) = at.checked_sub(1) else {
        return false;
    };
    if is(before, &[b"INTO", b"TABLE", b"REFERENCES"]) {
        return true;
    }
    // INSERT IGNORE t (a).
    let modifiers = [
        &b"LOW_PRIORITY"[..],
        b"HIGH_PRIORITY",
        b"DELAYED",
        b"IGNORE",
    ];
    while before > 0 && is(before, &modifiers) {
        before -= 1;
    }
    is(before, &[b"INSERT", b"REPLACE"])
}

/// Keywords that start a table list; `OTHER_LISTS` start any other list. ON belongs here: a join condition
/// has no top-level comma, so the table list continues after it.
const LISTS_OF_TABLES: [&[u8]; 10] = [
    b"FROM",
    b"JOIN",
    b"STRAIGHT_JOIN",
    b"ON",
    b"USING",
    b"UPDATE",
    b"TABLE",
    b"TABLES",
    b"DELETE",
    b"VIEW",
];
const OTHER_LISTS: [&[u8]; 16] = [
    b"SELECT",
    b"BY",
    b"SET",
    b"VALUES",
    b"VALUE",
    b"WHERE",
    b"HAVING",
    b"RETURNING",
    b"INTO",
    b"LIMIT",
    b"WINDOW",
    b"CALL",
    b"DO",
    b"WITH",
    b"IN",
    b"OVER",
];

/// Returns the context after each token.
fn list_contexts(text: &[u8], tokens: &[Token]) -> Vec<ListContext> {
    let is = |at: usize, words: &[&[u8]]| {
        let word = tokens.get(at).filter(|t| t.kind == TokenKind::Word);
        let word = word.map(|t| &text[t.range()]);
        word.is_some_and(|word| words.iter().any(|w| word.eq_ignore_ascii_case(w)))
    };
    let is_op = |at: usize, op| tokens.get(at).map(|t| t.kind) == Some(TokenKind::Op(op));
    budget::spend(4 * tokens.len());
    let mut contexts = Vec::with_capacity(tokens.len());
    let mut context = ListContext::default();
    let mut outer = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let before = at.wrapping_sub(1);
        match token.kind {
            TokenKind::Op(Op::LParen) => {
                outer.push(context);
                // Parentheses can group tables: `FROM (a, b)`, `JOIN ((a JOIN b) ...`.
                if !is_op(before, Op::Comma) && !is_op(before, Op::LParen) {
                    context.is_table_list = is(before, &[b"FROM", b"JOIN", b"STRAIGHT_JOIN"])
                        && !context.is_argument
                        && !is_modifier(text, tokens, before);
                }
                context.is_argument = is(
                    before,
                    &[b"EXTRACT", b"TRIM", b"SUBSTRING", b"SUBSTR", b"MID"],
                );
            }
            TokenKind::Op(Op::RParen) => context = outer.pop().unwrap_or_default(),
            // ON DUPLICATE KEY UPDATE starts assignments; a name after a dot is not a keyword.
            TokenKind::Word if is_op(before, Op::Dot) || is(before, &[b"KEY", b"FOR"]) => {}
            TokenKind::Word if is(at, &LISTS_OF_TABLES) => {
                context.is_table_list |= !is_modifier(text, tokens, at)
            }
            TokenKind::Word if is(at, &OTHER_LISTS) => context.is_table_list = false,
            _ => {}
        }
        contexts.push(context);
    }
    contexts
}

fn follows_table_keyword(text: &[u8], tokens: &[Token], at: usize, context: ListContext) -> bool {
    let word = |i: Option<usize>, list: &[&[u8]]| {
        let t = i.and_then(|i| tokens.get(i));
        t.is_some_and(|t| list.iter().any(|w| is_word(text, *t, w)))
    };
    let before = at.checked_sub(1);
    // A name after a dot, as in `information_schema.TABLES`, is not a keyword.
    if at >= 2
        && tokens
            .get(at - 2)
            .is_some_and(|t| t.kind == TokenKind::Op(Op::Dot))
    {
        return false;
    }
    if word(
        before,
        &[
            b"JOIN",
            b"STRAIGHT_JOIN",
            b"INTO",
            b"TABLE",
            b"TABLES",
            b"REFERENCES",
        ],
    ) {
        return !before.is_some_and(|b| is_modifier(text, tokens, b));
    }
    if word(before, &[b"FROM"]) {
        return !context.is_argument;
    }
    if word(before, &[b"UPDATE"]) {
        return !word(at.checked_sub(2), &[b"KEY", b"FOR"]);
    }
    let modifiers = [
        &b"LOW_PRIORITY"[..],
        b"HIGH_PRIORITY",
        b"DELAYED",
        b"IGNORE",
        b"INSERT",
        b"REPLACE",
    ];
    let changes = word(Some(0), &[b"INSERT", b"REPLACE", b"UPDATE"]);
    changes && word(before, &modifiers) || word(before, &[b"LIKE"]) && word(Some(0), &[b"CREATE"])
}

/// Index of the innermost opening parenthesis that encloses `at`.
pub(crate) fn enclosing(tokens: &[Token], at: usize) -> Option<usize> {
    let mut depth = 0usize;
    for i in (0..at).rev() {
        budget::spend(1);
        match tokens.get(i)?.kind {
            TokenKind::Op(Op::RParen) => depth += 1,
            TokenKind::Op(Op::LParen) if depth == 0 => return Some(i),
            TokenKind::Op(Op::LParen) => depth -= 1,
            _ => {}
        }
    }
    None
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
        (database, name): (&str, &str),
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
