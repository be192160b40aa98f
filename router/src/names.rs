//! Which tables a statement may mean, from its names alone.
//!
//! Every name in the statement is compared with every table of the catalog. The answer is never too
//! small (routines over sharded tables are refused when they are made; see `views.rs`), and that is enough
//! to send statements on single tables, in whatever syntax, to the shard that has them all.

use crate::analyze::scope::is_system_schema;
use crate::plan::ddl::filling::is_filling;
use crate::traits::is_word;
use crate::views;
use catalog::{Catalog, Job, Placement, ShardId, Table, TableName};
use smallvec::SmallVec;
use sql::Statement;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use sql::parse::is_modifier;
use std::sync::Arc;

/// Tables that a statement names.
#[derive(Debug, Default, Clone)]
pub struct Named {
    /// The tables, each once.
    pub tables: SmallVec<[Arc<Table>; 4]>,
    /// A table that a DDL job is still making.
    pub pending: Option<TableName>,
    /// A table in a database that the catalog does not know.
    pub unknown: Option<TableName>,
    /// information_schema is named, or is the current database.
    pub information_schema: bool,
    /// A view among the tables that needs rows of several shards together.
    pub whole_view: Option<TableName>,
}

/// What the named tables have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Common {
    /// No table of the catalog is named.
    Nothing,
    /// Single tables and views, all on one shard (reference tables may be there too).
    OneShard(ShardId),
    /// Only reference tables.
    Reference,
    /// Single tables on more than one shard: the names of two.
    Apart(TableName, TableName),
    /// A sharded table is there.
    Sharded(TableName),
}

/// Names that a statement calls on, looked up in the catalog.
pub fn named(catalog: &Catalog, database: Option<&str>, text: &[u8], tokens: &[Token]) -> Named {
    let mut out = Named::default();
    let is_own = |name: &str| name.eq_ignore_ascii_case("information_schema");
    out.information_schema = database.is_some_and(is_own);
    let mut i = 0;
    while i < tokens.len() {
        let t = tokens[i];
        i += 1;
        let Some(name) = name_of(text, t) else {
            continue;
        };
        out.information_schema |= is_own(&name);
        let dot = tokens
            .get(i)
            .is_some_and(|t| t.kind == TokenKind::Op(Op::Dot));
        let second = if dot { tokens.get(i + 1) } else { None };
        if let Some(second) = second.and_then(|t| name_of(text, *t)) {
            if catalog.databases.contains_key(&name) {
                out.look_up(catalog, (&name, &second), || true);
            } else if !is_system_schema(&name) && stands_for_table(text, tokens, i - 1) {
                out.unknown.get_or_insert(TableName::new(&name, second));
            }
        }
        if let Some(d) = database.filter(|_| !is_in_database(catalog, text, tokens, i - 1)) {
            out.look_up(catalog, (d, &name), || may_be_table(text, tokens, i - 1));
        }
    }
    out
}

/// True if the name at an index stands behind that of a database: it is none of the current one.
fn is_in_database(catalog: &Catalog, text: &[u8], tokens: &[Token], at: usize) -> bool {
    let before = |n: usize| at.checked_sub(n).and_then(|i| tokens.get(i));
    let dot = before(1).is_some_and(|t| t.kind == TokenKind::Op(Op::Dot));
    let database = before(2).filter(|_| dot).and_then(|t| name_of(text, *t));
    database.is_some_and(|d| catalog.databases.contains_key(&d))
}

/// False if the name at an index is certainly no table, by the clause that it stands in.
fn may_be_table(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let is_dot = |i: usize| tokens[i].kind == TokenKind::Op(Op::Dot);
    let is = |i: usize, words: &[&[u8]]| words.iter().any(|w| is_word(text, tokens[i], w));
    if at > 1 && is_dot(at - 1) && name_of(text, tokens[at - 2]).is_some() {
        // `FROM .t` is one.
        return stands_for_table(text, tokens, at - 1);
    }
    let (mut depth, mut is_inside) = (0usize, false);
    for i in (0..at).rev() {
        match tokens[i].kind {
            TokenKind::Op(Op::RParen) => depth += 1,
            TokenKind::Op(Op::LParen) if depth == 0 => is_inside = true,
            TokenKind::Op(Op::LParen) => depth -= 1,
            // ON DUPLICATE KEY UPDATE and USE INDEX FOR ORDER BY begin no clause of their own.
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

/// True if the name at an index stands where only a table can: its first part is a database then.
/// Behind a comma it is if the list is one of tables.
pub(crate) fn stands_for_table(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let before = at.checked_sub(1).and_then(|b| tokens.get(b));
    match before.map(|t| t.kind) {
        Some(TokenKind::Op(Op::Comma)) => is_list_of_tables(text, tokens, at - 1),
        Some(TokenKind::Op(Op::LParen)) => is_group_of_tables(text, tokens, at - 1),
        _ => is_behind_word_for_table(text, tokens, at),
    }
}

/// True if the name at an index, which stands before a parenthesis, is a table with its columns. Behind any
/// other word (`FROM`, `LIKE`, `UPDATE`) a name before a parenthesis is called.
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

/// Words behind which a list holds tables, and those behind which it holds anything else. ON is among the
/// first: a condition has no comma of its own, so the list of tables goes on behind it.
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

/// True if the comma at an index divides tables.
fn is_list_of_tables(text: &[u8], tokens: &[Token], comma: usize) -> bool {
    let is = |t: &Token, words: &[&[u8]]| words.iter().any(|w| is_word(text, *t, w));
    let mut depth = 0usize;
    for i in (0..comma).rev() {
        let t = &tokens[i];
        match t.kind {
            TokenKind::Op(Op::RParen) => depth += 1,
            TokenKind::Op(Op::LParen) if depth == 0 => return is_group_of_tables(text, tokens, i),
            TokenKind::Op(Op::LParen) => depth -= 1,
            TokenKind::Word if depth == 0 => {
                let before = i.checked_sub(1).and_then(|b| tokens.get(b));
                // ON DUPLICATE KEY UPDATE assigns; a name of a column behind a dot is no word.
                let plain = !before
                    .is_some_and(|b| b.kind == TokenKind::Op(Op::Dot) || is(b, &[b"KEY", b"FOR"]));
                if plain && is(t, &LISTS_OF_TABLES) && !is_modifier(text, tokens, i) {
                    return true;
                }
                if plain && is(t, &OTHER_LISTS) {
                    return false;
                }
            }
            _ => {}
        }
    }
    false
}

/// True if the parenthesis at an index groups tables: `FROM (a, b)`, `JOIN ((a JOIN b) ...`.
fn is_group_of_tables(text: &[u8], tokens: &[Token], open: usize) -> bool {
    let Some(before) = open.checked_sub(1) else {
        return false;
    };
    let is = |words: &[&[u8]]| words.iter().any(|w| is_word(text, tokens[before], w));
    match tokens[before].kind {
        TokenKind::Op(Op::Comma) => is_list_of_tables(text, tokens, before),
        TokenKind::Op(Op::LParen) => is_group_of_tables(text, tokens, before),
        _ => {
            is(&[b"FROM", b"JOIN", b"STRAIGHT_JOIN"])
                && !is_argument(text, tokens, before)
                && !is_modifier(text, tokens, before)
        }
    }
}

/// True if the FROM at an index stands in a call: EXTRACT(YEAR FROM x).
fn is_argument(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let call = enclosing(tokens, at).and_then(|open| open.checked_sub(1));
    let reads = [&b"EXTRACT"[..], b"TRIM", b"SUBSTRING", b"SUBSTR", b"MID"];
    call.is_some_and(|i| reads.iter().any(|w| is_word(text, tokens[i], w)))
}

fn is_behind_word_for_table(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let word = |i: Option<usize>, list: &[&[u8]]| {
        let t = i.and_then(|i| tokens.get(i));
        t.is_some_and(|t| list.iter().any(|w| is_word(text, *t, w)))
    };
    let before = at.checked_sub(1);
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
        return !is_argument(text, tokens, at);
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

/// Index of the parenthesis that is open at an index.
pub(crate) fn enclosing(tokens: &[Token], at: usize) -> Option<usize> {
    let mut depth = 0usize;
    for i in (0..at).rev() {
        match tokens.get(i)?.kind {
            TokenKind::Op(Op::RParen) => depth += 1,
            TokenKind::Op(Op::LParen) if depth == 0 => return Some(i),
            TokenKind::Op(Op::LParen) => depth -= 1,
            _ => {}
        }
    }
    None
}

impl Named {
    /// True if names that could not be decoded may matter: where one could be an object of the catalog or a
    /// sharding key, or comes into the catalog. Else they are aliases and columns, which a shard reads.
    pub(crate) fn may_mean_others(&self, catalog: &Catalog, statement: &Statement) -> bool {
        let on_rows = matches!(
            statement,
            Statement::Query
                | Statement::Insert(_)
                | Statement::Update
                | Statement::Delete
                | Statement::Do
                | Statement::Explain(_)
        );
        let on_one_shard = matches!(self.common(), Common::Nothing | Common::OneShard(_));
        let is_ascii = |t: &TableName| t.database.is_ascii() && t.table.is_ascii();
        !on_rows
            || !on_one_shard
            || !catalog.databases.keys().all(|d| d.is_ascii())
            || !catalog.tables.values().all(|t| is_ascii(&t.name))
    }

    /// The same with some of its tables.
    pub(crate) fn only(&self, catalog: &Catalog, keeps: impl Fn(&Table) -> bool) -> Self {
        let mut out = Self {
            tables: SmallVec::new(),
            whole_view: None,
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
            // Filling may take hours: columns and aliases of that name must go on working.
            let makes = |j: &Job| j.objects.contains(&wanted) && (!is_filling(j) || may_be_table());
            if catalog.jobs.values().any(makes) {
                self.pending = Some(wanted);
            }
        }
    }

    fn add(&mut self, catalog: &Catalog, table: &Arc<Table>) {
        if !self.tables.iter().any(|t| t.id == table.id) {
            self.tables.push(table.clone());
            if self.whole_view.is_none() && views::is_of_several(catalog, table) {
                self.whole_view = Some(table.name.clone());
            }
        }
    }

    /// What the tables have in common.
    pub fn common(&self) -> Common {
        if let Some(view) = &self.whole_view {
            return Common::Sharded(view.clone());
        }
        let mut home: Option<(ShardId, &TableName)> = None;
        let mut reference = false;
        for t in &self.tables {
            match &t.placement {
                Placement::Sharded(_) => return Common::Sharded(t.name.clone()),
                Placement::Reference => reference = true,
                Placement::Single(s) | Placement::View(s) => match home {
                    Some((other, name)) if other != *s => {
                        return Common::Apart(name.clone(), t.name.clone());
                    }
                    _ => home = Some((*s, &t.name)),
                },
            }
        }
        match home {
            Some((s, _)) => Common::OneShard(s),
            None if reference => Common::Reference,
            None => Common::Nothing,
        }
    }
}
