//! Syntax trees, and the tables that they name.
#![allow(missing_docs)] // The names are those of the SQL clauses.

use crate::argument::Constant;
use sql::ObjectName;
use std::ops::Range;

#[derive(Debug, Clone, PartialEq)]
pub enum Expr {
    Value(Constant),
    Null,
    Bool(bool),
    Column(Option<ObjectName>, String),
    Negative(Box<Expr>),
    Not(Box<Expr>),
    /// The operands of AND or OR.
    Logical(&'static str, Vec<Expr>),
    Arithmetic(&'static str, Box<[Expr; 2]>),
    Comparison(&'static str, Box<[Expr; 2]>),
    IsNull(Box<Expr>),
    Between(Box<[Expr; 3]>),
    Like(Box<[Expr; 2]>),
    In(Box<Expr>, Vec<Expr>),
    InQuery(Box<Expr>, Box<Select>),
    Exists(Box<Select>),
    Subquery(Box<Select>),
    Row(Vec<Expr>),
    Collate(Box<Expr>, String),
    /// The amount and the unit.
    Interval(Box<Expr>, &'static str),
    /// The conditions, and the results with that of ELSE last.
    Case(Vec<Expr>, Vec<Expr>),
    /// A function, with its name in upper case. `COUNT(*)` has no arguments.
    Call {
        name: String,
        is_distinct: bool,
        arguments: Vec<Expr>,
    },
    /// Tokens of unknown syntax.
    Unknown(Range<usize>),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Item {
    Star(Option<ObjectName>),
    Expr(Expr, Option<String>),
}

#[derive(Debug, Clone, PartialEq)]
pub enum TableFactor {
    Table(ObjectName),
    Derived(Box<Select>),
}

/// A table of a FROM clause, joined to all before it.
#[derive(Debug, Clone, PartialEq)]
pub struct Source {
    pub relation: TableFactor,
    pub alias: Option<String>,
    pub is_left_join: bool,
    pub on: Option<Expr>,
}

/// A locking clause, in PostgreSQL's syntax.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lock {
    /// `FOR UPDATE` or `FOR SHARE`.
    pub mode: &'static str,
    /// Empty, or ` NOWAIT` or ` SKIP LOCKED` with a leading space.
    pub wait: &'static str,
}

impl Lock {
    pub const EXCLUSIVE: Lock = Lock {
        mode: "FOR UPDATE",
        wait: "",
    };
}

/// A query block. UPDATE and DELETE have one for the rows that they change.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Select {
    pub is_distinct: bool,
    /// SQL_CALC_FOUND_ROWS.
    pub counts_rows: bool,
    pub items: Vec<Item>,
    /// The tokens of the select list.
    pub item_tokens: Range<usize>,
    pub sources: Vec<Source>,
    pub filter: Option<Expr>,
    pub group: Vec<Expr>,
    pub having: Option<Expr>,
    /// Each expression with true for DESC.
    pub order: Vec<(Expr, bool)>,
    pub limit: Option<Constant>,
    pub offset: Option<Constant>,
    pub lock: Option<Lock>,
    /// The other operands of UNION, EXCEPT and INTERSECT.
    pub operands: Vec<Select>,
    /// True if the rows go elsewhere: to INTO, or to one of those, which may own the ORDER BY and LIMIT.
    pub is_operand: bool,
}

/// What a row in `INSERT ... VALUES` may consist of to be inserted directly.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Cell {
    Value(Constant),
    Null,
    Bool(bool),
    Default,
    /// NOW() with this precision.
    Now(u32),
}

/// Rows that consist only of [`Cell`]s.
#[derive(Debug, Clone, PartialEq)]
pub struct SimpleRows {
    pub rows: Vec<Vec<Cell>>,
    pub tokens: Range<usize>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct InsertTree {
    pub table: ObjectName,
    pub columns: Option<Vec<String>>,
    pub query: Option<Select>,
    /// True for REPLACE and ON DUPLICATE KEY UPDATE.
    pub is_upsert: bool,
    /// False if the statement has RETURNING or a subquery outside `query`.
    pub is_plain: bool,
    /// The tokens that are not parsed.
    pub rest: Range<usize>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum SyntaxTree {
    Select(Select),
    /// The items of the block are the assigned values, in the order of the columns.
    Update(Select, Vec<Expr>),
    /// With true if the statement has modifiers, RETURNING, or the syntax for several tables.
    Delete(Select, bool),
    Insert(InsertTree),
    /// Any other statement, with its number of tokens.
    Unknown {
        tokens: usize,
        is_write: bool,
    },
}

/// A part of a tree in which tables are named.
#[derive(Debug, Clone)]
pub enum Part<'t> {
    Block(&'t Select),
    Unknown(Range<usize>),
}

impl Expr {
    /// Returns the direct operands, without subqueries.
    pub fn operands(&self) -> Vec<&Expr> {
        match self {
            Expr::Negative(a)
            | Expr::Not(a)
            | Expr::IsNull(a)
            | Expr::InQuery(a, _)
            | Expr::Interval(a, _)
            | Expr::Collate(a, _) => {
                vec![a]
            }
            Expr::Logical(_, all) | Expr::Row(all) | Expr::Call { arguments: all, .. } => {
                all.iter().collect()
            }
            Expr::Arithmetic(_, both) | Expr::Comparison(_, both) | Expr::Like(both) => {
                both.iter().collect()
            }
            Expr::Between(all) => all.iter().collect(),
            Expr::In(a, list) => list.iter().chain([&**a]).collect(),
            Expr::Case(conditions, results) => conditions.iter().chain(results).collect(),
            Expr::Value(_)
            | Expr::Null
            | Expr::Bool(_)
            | Expr::Column(..)
            | Expr::Exists(_)
            | Expr::Subquery(_)
            | Expr::Unknown(_) => Vec::new(),
        }
    }

    /// Returns the operands of a top-level AND.
    pub fn conjuncts(&self) -> Vec<&Expr> {
        match self {
            Expr::Logical("AND", all) => all.iter().flat_map(Expr::conjuncts).collect(),
            other => vec![other],
        }
    }

    fn add_parts<'t>(&'t self, out: &mut Vec<Part<'t>>) {
        match self {
            Expr::InQuery(_, query) | Expr::Exists(query) | Expr::Subquery(query) => {
                query.add_parts(out)
            }
            Expr::Unknown(tokens) => out.push(Part::Unknown(tokens.clone())),
            _ => {}
        }
        self.operands()
            .into_iter()
            .for_each(|operand| operand.add_parts(out));
    }
}

impl Select {
    /// Returns the expressions of the select list.
    pub fn item_expressions(&self) -> impl Iterator<Item = &Expr> {
        self.items.iter().filter_map(|item| match item {
            Item::Expr(expr, _) => Some(expr),
            Item::Star(_) => None,
        })
    }

    fn add_parts<'t>(&'t self, out: &mut Vec<Part<'t>>) {
        out.push(Part::Block(self));
        for source in &self.sources {
            if let TableFactor::Derived(query) = &source.relation {
                query.add_parts(out);
            }
        }
        let joins = self.sources.iter().filter_map(|source| source.on.as_ref());
        let clauses = self.filter.iter().chain(&self.group).chain(&self.having);
        let all = self.item_expressions().chain(joins).chain(clauses);
        all.chain(self.order.iter().map(|(expr, _)| expr))
            .for_each(|expr| expr.add_parts(out));
        self.operands
            .iter()
            .for_each(|operand| operand.add_parts(out));
    }
}

impl SyntaxTree {
    /// Returns all query blocks, the outermost first, and all tokens of unknown syntax.
    pub fn parts(&self) -> Vec<Part<'_>> {
        let mut out = Vec::new();
        match self {
            SyntaxTree::Select(block)
            | SyntaxTree::Update(block, _)
            | SyntaxTree::Delete(block, _) => {
                block.add_parts(&mut out);
            }
            SyntaxTree::Insert(insert) => {
                insert
                    .query
                    .iter()
                    .for_each(|query| query.add_parts(&mut out));
                out.push(Part::Unknown(insert.rest.clone()));
            }
            SyntaxTree::Unknown { tokens, .. } => out.push(Part::Unknown(0..*tokens)),
        }
        out
    }

    /// Returns true if the statement may change rows.
    pub fn is_write(&self) -> bool {
        !matches!(
            self,
            SyntaxTree::Select(_)
                | SyntaxTree::Unknown {
                    is_write: false,
                    ..
                }
        )
    }
}
