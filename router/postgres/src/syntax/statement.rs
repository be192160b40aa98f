//! Parses statements.

use super::parser::Parser;
use super::tree::{Cell, Expr, InsertTree, Item, Select, SimpleRows, SyntaxTree};
use crate::argument::Invocation;
use sql::Op;

/// Parses a query or DML statement. Anything else, or unknown syntax between the clauses, is
/// [`SyntaxTree::Unknown`].
pub fn parse(execution: &Invocation<'_>) -> SyntaxTree {
    let whole = Parser::new(execution.text, execution.tokens);
    let mut p = whole;
    let parsed = if p.is_any("INSERT REPLACE") {
        p.insert(execution.settings.is_unusual)
            .map(SyntaxTree::Insert)
    } else if execution.settings.is_unusual {
        None
    } else if p.eat("UPDATE") {
        p.update()
    } else if p.eat("DELETE") {
        p.delete()
    } else {
        p.query().map(SyntaxTree::Select)
    };
    parsed.unwrap_or_else(|| {
        // The verb may follow WITH or SET STATEMENT.
        let mut verb = whole;
        verb.until(|p| {
            p.is_any("SELECT CREATE DO") || p.is_any("INSERT REPLACE UPDATE DELETE") && !p.is_call()
        });
        let is_write = verb.is_any("INSERT REPLACE UPDATE DELETE");
        SyntaxTree::Unknown {
            tokens: whole.end,
            is_write,
        }
    })
}

/// Returns the rows of an `INSERT ... VALUES` if they consist only of constants.
pub fn simple_rows(execution: &Invocation<'_>) -> Option<SimpleRows> {
    let mut p = Parser::new(execution.text, execution.tokens);
    p.is_any("INSERT REPLACE").then_some(())?;
    p.insert_head()?;
    (p.eat("VALUES") || p.eat("VALUE")).then_some(())?;
    let start = p.at;
    let mut rows = Vec::new();
    loop {
        rows.push(
            p.group()?
                .list()
                .into_iter()
                .map(Parser::cell)
                .collect::<Option<_>>()?,
        );
        if !p.eat_op(Op::Comma) {
            return Some(SimpleRows {
                rows,
                tokens: start..p.at,
            });
        }
    }
}

impl Parser<'_> {
    fn cell(mut self) -> Option<Cell> {
        let words = [
            ("NULL", Cell::Null),
            ("DEFAULT", Cell::Default),
            ("TRUE", Cell::Bool(true)),
            ("FALSE", Cell::Bool(false)),
        ];
        let cell = if let Some(value) = self.value() {
            Cell::Value(value)
        } else if let Some((_, cell)) = words.into_iter().find(|(word, _)| self.eat(word)) {
            cell
        } else if self.is_any("NOW SYSDATE CURRENT_TIMESTAMP") && self.is_call() {
            self.at += 1;
            let precision = self.group()?;
            Cell::Now(if precision.is_done() {
                0
            } else {
                precision.integer()?
            })
        } else {
            self.expect("CURRENT_TIMESTAMP")?;
            Cell::Now(0)
        };
        self.is_done().then_some(cell)
    }

    /// Parses an INSERT or REPLACE up to the end of its column list.
    fn insert_head(&mut self) -> Option<InsertTree> {
        let is_upsert = self.is_any("REPLACE");
        self.at += 1;
        while self.is_any("LOW_PRIORITY HIGH_PRIORITY IGNORE INTO") {
            self.at += 1;
        }
        (!self.is_any("DELAYED")).then_some(())?;
        let table = self.object_name()?;
        let mut columns = None;
        let mut after = *self;
        if let Some(group) = after.group().filter(|group| !group.contains("SELECT")) {
            let name = |mut p: Self| p.column_name().filter(|_| p.is_done());
            columns = Some(group.list().into_iter().map(name).collect::<Option<_>>()?);
            *self = after;
        }
        Some(InsertTree {
            table,
            columns,
            query: None,
            is_upsert,
            is_plain: true,
            rest: self.at..self.end,
        })
    }

    fn insert(mut self, is_unusual: bool) -> Option<InsertTree> {
        let mut insert = self.insert_head()?;
        let is_tail = |p: &Self| p.is_any("RETURNING") || { *p }.eat("ON DUPLICATE KEY UPDATE");
        let source = self.until(is_tail);
        insert.is_upsert |= self.is_any("ON");
        insert.query = self.within(source).query().filter(|_| !is_unusual);
        if insert.query.is_some() {
            insert.rest = self.at..self.end;
        }
        insert.is_plain = !is_unusual
            && !self
                .within(insert.rest.clone())
                .contains("RETURNING SELECT TABLE");
        Some(insert)
    }

    fn update(mut self) -> Option<SyntaxTree> {
        self.eat("LOW_PRIORITY");
        self.eat("IGNORE");
        let mut block = Select {
            sources: self.sources()?,
            ..Select::default()
        };
        self.expect("SET")?;
        let assignments = self.clause();
        let mut columns = Vec::new();
        for mut assignment in assignments.list() {
            columns.push(assignment.primary()?);
            assignment.eat_op(Op::Eq).then_some(())?;
            block.items.push(Item::Expr(assignment.expression(), None));
        }
        self.trailing_clauses(&mut block)?;
        self.is_done().then_some(SyntaxTree::Update(block, columns))
    }

    fn delete(mut self) -> Option<SyntaxTree> {
        let has_targets = !self.until(|p| p.is_any("FROM")).is_empty();
        self.expect("FROM")?;
        let mut block = Select {
            sources: self.sources()?,
            ..Select::default()
        };
        let has_using = self.eat("USING");
        if has_using {
            block.sources = self.sources()?;
        }
        self.trailing_clauses(&mut block)?;
        let has_returning = self.eat("RETURNING");
        if has_returning {
            block
                .items
                .push(Item::Expr(Expr::Unknown(self.at..self.end), None));
            self.at = self.end;
        }
        self.is_done().then_some(SyntaxTree::Delete(
            block,
            has_targets || has_using || has_returning,
        ))
    }
}
