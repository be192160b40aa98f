//! The tables that one statement of a routine accesses, and the parameters that give their sharding keys.
//!
//! Variables are turned into `?` placeholders, so that the analysis of ordinary statements applies.

use crate::analyze::Analysis;
use crate::analyze::context::PlanContext;
use crate::analyze::dml::changed_instances;
use crate::analyze::program::{
    Parameter, Program, ProgramBody, into_list, starts_statement, statement_end,
};
use crate::analyze::routine::obstacle::RoutineObstacle;
use crate::analyze::table_references::{ReferencedTables, referenced_tables};
use crate::parse::tokens::enclosing;
use crate::parse::trailing_clauses;
use crate::parse::value_source::ValueSource;
use catalog::definition::ROW_ID;
use catalog::{SameName, Table};
use sql::cursor::Cursor;
use sql::insert::{Insert, InsertSource, Value};
use sql::parse::top_level;
use sql::{Op, Token, TokenKind};
use std::ops::Range;
use std::sync::Arc;

/// Keywords that can precede an operand of a condition from which a key is derived.
const BEFORE_OPERAND: [&str; 5] = ["WHERE", "ON", "AND", "OR", "HAVING"];

/// How a statement uses a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AccessKind {
    Reads,
    Changes,
    Inserts,
}

/// One use of a table.
#[derive(Debug)]
pub(super) struct TableAccess {
    pub table: Arc<Table>,
    pub kind: AccessKind,
    /// For a sharded table, the position of the parameter that equals each sharding key column.
    pub key: Vec<usize>,
}

/// The routine whose statements are analyzed.
#[derive(Clone, Copy)]
pub(super) struct RoutineScope<'a> {
    pub ctx: PlanContext<'a>,
    pub text: &'a [u8],
    pub parameters: &'a [Parameter],
    pub body: &'a ProgramBody,
}

type Accesses = Result<Vec<TableAccess>, RoutineObstacle>;

impl RoutineScope<'_> {
    /// Lists the accesses of a statement. Fails if one of a sharded table may leave the key in the
    /// parameters.
    pub(super) fn accesses(self, tokens: &[Token]) -> Accesses {
        let names = referenced_tables(self.ctx.catalog, self.ctx.database, self.text, tokens);
        if let Some(table) = &names.pending {
            let why = format!("the table {table} is being created");
            return Err(RoutineObstacle::Unsupported(why));
        }
        if names.tables.is_empty() {
            return Ok(Vec::new());
        }
        let start = Cursor::new(self.text, tokens, self.ctx.mode);
        match sql::insert::parse(start) {
            Some(insert) => self.of_insert(&insert, tokens),
            None if start.is_word("INSERT") || start.is_word("REPLACE") => {
                self.by_names(&names, tokens, "an INSERT of an unknown form")
            }
            None => self.of_query(&names, tokens),
        }
    }

    /// The position of the parameter if it is all that the tokens contain.
    pub(super) fn parameter(self, tokens: &[Token]) -> Option<usize> {
        let [token] = tokens else { return None };
        let name = sql::ident::name_of(self.text, *token)?;
        self.parameters.iter().position(|p| p.name.is_name(&name))
    }

    /// The accesses of a statement that cannot be analyzed, which must not name a sharded table.
    fn by_names(self, names: &ReferencedTables, tokens: &[Token], why: &str) -> Accesses {
        let access = |table: &Arc<Table>| {
            if table.sharding().is_some() {
                let why = format!("a statement on {} is not understood ({why})", table.name);
                return Err(RoutineObstacle::Unsupported(why));
            }
            let changes = Program::new(self.text, tokens).may_modify(&table.name.table);
            Ok(TableAccess {
                table: table.clone(),
                kind: if changes {
                    AccessKind::Changes
                } else {
                    AccessKind::Reads
                },
                key: Vec::new(),
            })
        };
        names.tables.iter().map(access).collect()
    }

    /// The accesses of a SELECT, UPDATE or DELETE.
    fn of_query(self, names: &ReferencedTables, original: &[Token]) -> Accesses {
        let (tokens, placeholders) = self.with_placeholders(original);
        let tokens = trailing_clauses::body(self.text, &tokens);
        let parsed = match sql::parse::parse(self.text, tokens, self.ctx.mode) {
            Ok(parsed) => parsed,
            Err(error) => return self.by_names(names, original, &error.to_string()),
        };
        let a = Analysis::of(self.ctx, self.text, tokens, &parsed);
        let c = Cursor::new(self.text, tokens, self.ctx.mode);
        let is_verb = |at: usize| c.is_word_at(at, "UPDATE") || c.is_word_at(at, "DELETE");
        let changed = if top_level(tokens).any(is_verb) {
            changed_instances(&a)
        } else {
            Some(Vec::new())
        };
        let is_record = |alias: &str| self.body.records.iter().any(|r| r.is_name(alias));
        let is_clear = a.is_understood && a.refusal.is_none() && a.doubt.is_none();
        let is_clear = is_clear && !a.instances.iter().any(|i| is_record(&i.alias));
        let Some(changed) = changed.filter(|_| is_clear) else {
            let why = a.refusal.as_ref().map(ToString::to_string);
            return self.by_names(names, original, why.as_deref().unwrap_or("it is ambiguous"));
        };
        if a.calls.iter().any(|call| call.is_full_text()) && !a.sharded().is_empty() {
            return self.by_names(names, original, "full-text relevance depends on all rows");
        }
        let mut out = Vec::new();
        for (i, instance) in a.instances.iter().enumerate() {
            let Some(table) = instance.table().cloned() else {
                continue;
            };
            let mut kind = AccessKind::Reads;
            if changed.iter().any(|c| std::ptr::eq(*c, instance)) {
                kind = AccessKind::Changes;
                let assignments = a.blocks.iter().flat_map(|b| &b.assignments);
                let mut columns = assignments.filter_map(|a| a.column.last());
                columns.try_for_each(|column| check_assignment(&table, &column.value))?;
            }
            let key = key_parameters(&a, i, &placeholders);
            let key = key.ok_or_else(|| RoutineObstacle::NoKey(table.name.clone()))?;
            out.push(TableAccess { table, kind, key });
        }
        Ok(out)
    }

    /// Removes the INTO list, and turns variables into placeholders wherever a key could be derived from
    /// them: a variable hides a column of its name. Also returns the parameter of each placeholder.
    fn with_placeholders(self, tokens: &[Token]) -> (Vec<Token>, Vec<Option<usize>>) {
        let c = Cursor::new(self.text, tokens, self.ctx.mode);
        let into = (0..tokens.len()).find_map(|at| into_list(c.at(at)));
        let into = into.unwrap_or_default();
        let mut out = Vec::new();
        let mut placeholders = Vec::new();
        for (at, token) in tokens
            .iter()
            .enumerate()
            .filter(|(at, _)| !into.contains(at))
        {
            let parameter = self.parameter(&tokens[at..=at]);
            let is_local = |name: String| self.body.declared.iter().any(|d| d.is_name(&name));
            let is_variable = parameter.is_some() || c.at(at).name().is_some_and(is_local);
            let mut token = *token;
            if is_variable && is_operand(c, tokens, at) {
                token.kind = TokenKind::Param;
            }
            if token.kind == TokenKind::Param {
                placeholders.push(parameter);
            }
            out.push(token);
        }
        (out, placeholders)
    }

    /// The accesses of an INSERT or REPLACE and of its queries.
    fn of_insert(self, insert: &Insert, tokens: &[Token]) -> Accesses {
        let mut out = Vec::new();
        let mut c = Cursor::new(self.text, tokens, self.ctx.mode).at(1);
        if let InsertSource::Select(start) = insert.source {
            out = self.accesses(&tokens[start as usize..insert.tail as usize])?;
            c.index = insert.tail as usize;
        }
        while c.peek().is_some() {
            if starts_statement(c) && !c.is_word("UPDATE") || c.is_word("TABLE") {
                let end = statement_end(c);
                out.extend(self.accesses(&tokens[c.index..end])?);
                c.index = end;
            }
            c.next();
        }
        let Some(table) = self.ctx.table(&insert.table) else {
            return Ok(out);
        };
        let needs_proxy = table.auto_increment.is_some() || table.indexed_keys().next().is_some();
        if needs_proxy && table.sharding().is_some() {
            return Err(RoutineObstacle::Inserts(table.name.clone()));
        }
        let mut assigned = insert.on_duplicate.iter().flatten();
        assigned.try_for_each(|column| check_assignment(table, column))?;
        let key = self.inserted_key(insert, table, tokens);
        out.push(TableAccess {
            table: table.clone(),
            kind: AccessKind::Inserts,
            key: key.ok_or_else(|| RoutineObstacle::NoKey(table.name.clone()))?,
        });
        Ok(out)
    }

    /// The parameters that every new row has in its sharding key columns.
    fn inserted_key(self, insert: &Insert, table: &Table, tokens: &[Token]) -> Option<Vec<usize>> {
        let Some(sharding) = table.sharding() else {
            return Some(Vec::new());
        };
        let ranges = |values: &[Value]| -> Vec<Range<usize>> {
            let range = |v: &Value| v.tokens.start as usize..v.tokens.end as usize;
            values.iter().map(range).collect()
        };
        let rows = match &insert.source {
            InsertSource::Values(rows) => rows.iter().map(|row| ranges(&row.values)).collect(),
            InsertSource::Set(values) => vec![ranges(values)],
            InsertSource::Select(start) => {
                let query = Cursor::new(
                    self.text,
                    tokens.get(..insert.tail as usize)?,
                    self.ctx.mode,
                );
                vec![select_list(query.at(*start as usize))?]
            }
        };
        let columns = insert.columns.clone();
        let columns = columns.unwrap_or_else(|| table.definition.visible_names());
        let is_complete = rows.iter().all(|row| row.len() == columns.len());
        (is_complete && !columns.iter().any(|c| c.is_name(ROW_ID))).then_some(())?;
        let of_column = |name: &str| {
            let at = columns.iter().position(|c| c.is_name(name))?;
            let mut values = rows
                .iter()
                .map(|row| self.parameter(&tokens[row[at].clone()]));
            let first = values.next()?;
            first.filter(|_| values.all(|other| other == first))
        };
        sharding.key.iter().map(|k| of_column(&k.name)).collect()
    }
}

/// True if the name at `at` stands where a condition can have an operand.
fn is_operand(cursor: Cursor<'_>, tokens: &[Token], at: usize) -> bool {
    let (Some(before), after) = (at.checked_sub(1), cursor.at(at + 1)) else {
        return false;
    };
    if after.is_op(Op::Dot) || after.is_op(Op::LParen) || after.is_word("FROM") {
        return false;
    }
    match tokens[before].kind {
        TokenKind::Op(Op::Dot | Op::RParen) => false,
        // Outside parentheses, commas separate select items, tables and assignments.
        TokenKind::Op(Op::Comma | Op::LParen) => enclosing(tokens, at)
            .is_some_and(|open| !cursor.is_word_at(open.saturating_sub(1), "USING")),
        TokenKind::Op(_) => true,
        _ => BEFORE_OPERAND
            .iter()
            .any(|word| cursor.is_word_at(before, word)),
    }
}

/// The parameters that equal the sharding key columns of a table instance; empty if it is not sharded.
fn key_parameters(
    analysis: &Analysis<'_>,
    instance: usize,
    placeholders: &[Option<usize>],
) -> Option<Vec<usize>> {
    let points = analysis
        .constraints
        .points(instance, analysis.key_width(instance))?;
    let parameter = |source: &ValueSource| match source {
        ValueSource::Param(n) => *placeholders.get(usize::from(*n))?,
        _ => None,
    };
    let mut keys = points
        .iter()
        .map(|point| point.iter().map(parameter).collect::<Option<Vec<usize>>>());
    let first = keys.next()??;
    keys.all(|other| other.as_ref() == Some(&first))
        .then_some(first)
}

/// The items of a query that is one SELECT whose rows have exactly these values.
fn select_list(mut cursor: Cursor<'_>) -> Option<Vec<Range<usize>>> {
    cursor.expect_word("SELECT")?;
    cursor.eat("DISTINCT");
    let has_more_rows = |c: &Cursor<'_>| c.is_any(&["UNION", "EXCEPT", "INTERSECT", "ROLLUP"]);
    let items = cursor.list(|c| {
        let start = c.index;
        c.skip_until(|c| c.is_op(Op::Comma) || c.is_word("FROM") || has_more_rows(c))?;
        let is_wildcard = c.at(c.index - 1).is_op(Op::Star);
        (!is_wildcard).then_some(start..c.index)
    })?;
    cursor.skip_until(has_more_rows)?;
    cursor.at_end().then_some(items)
}

/// Refuses an assignment that would move a row, or need a check on other shards.
fn check_assignment(table: &Table, column: &str) -> Result<(), RoutineObstacle> {
    let Some(sharding) = table.sharding() else {
        return Ok(());
    };
    let is_id = table
        .auto_increment
        .as_ref()
        .is_some_and(|id| id.column.is_name(column));
    let is_key = sharding.key_index(column).is_some() || column.is_name(ROW_ID);
    if is_id || is_key || table.is_globally_unique_column(column) {
        Err(RoutineObstacle::Assigns(
            column.to_string(),
            table.name.clone(),
        ))
    } else {
        Ok(())
    }
}
