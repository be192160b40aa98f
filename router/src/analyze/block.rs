//! Query blocks: a statement as a tree of queries and blocks with their clauses.
//!
//! Nodes refer to each other by index. They retain the parser's expressions and their token ranges, because a
//! statement is never printed from its tree: rewrites are spliced into the original text.

use crate::analyze::calls::CallId;
use crate::analyze::expr_children::is_name;
use crate::analyze::instance::TableInstanceId;
use sql::outline::{Clause, SelectClauses, TailClauses};
use sql::{TokenRange, budget};
use sqlparser::ast::{self, Expr, Ident};

/// The index of a query in its statement. Inner queries have larger indexes.
pub type QueryId = usize;
/// The index of a block in its statement.
pub type BlockId = usize;

/// The position of a query in its statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueryPosition {
    /// The statement itself, or the source of an INSERT.
    Statement,
    /// A CTE of the given query.
    With(QueryId),
    /// A derived table: the given instance.
    From(TableInstanceId),
    /// A parenthesized operand of the given query.
    Operand(QueryId),
    /// A subquery in an expression of the given block; `None` if the expression belongs to a whole UNION.
    Expression(Option<BlockId>),
}

/// A SELECT or a set operation, with its WITH, ORDER BY and LIMIT.
#[derive(Debug)]
pub struct Query<'a> {
    /// The AST node.
    pub ast: &'a ast::Query,
    /// The position of the query in the statement.
    pub position: QueryPosition,
    /// The CTEs of its WITH clause, in order.
    pub ctes: Vec<Cte<'a>>,
    /// The query body.
    pub body: Body<'a>,
    /// The ORDER BY items.
    pub order_by: Vec<OrderItem<'a>>,
    /// The row count of LIMIT or FETCH.
    pub limit: Option<AnalyzedExpr<'a>>,
    /// The number of rows to skip.
    pub offset: Option<AnalyzedExpr<'a>>,
    /// The token range without enclosing parentheses; `None` if uncertain.
    pub tokens: Option<TokenRange>,
    /// The token ranges of the query's own ORDER BY and LIMIT.
    pub clauses: TailClauses,
    /// The instances of outer blocks that the query references; empty if it is uncorrelated.
    pub outer: Vec<TableInstanceId>,
    /// Some name in the query could not be resolved with certainty.
    pub has_unresolved: bool,
}

/// A common table expression.
#[derive(Debug)]
pub struct Cte<'a> {
    /// The name and the optional column list.
    pub alias: &'a ast::TableAlias,
    /// The query, once it has been analyzed.
    pub query: Option<QueryId>,
    /// The name is visible to the queries that are analyzed from now on.
    pub(super) is_visible: bool,
}

/// The body of a query.
#[derive(Debug)]
pub enum Body<'a> {
    /// A single SELECT.
    Block(BlockId),
    /// A parenthesized query.
    Query(QueryId),
    /// A set operation.
    Set {
        /// UNION, EXCEPT or INTERSECT.
        operator: ast::SetOperator,
        /// Duplicates are retained (ALL).
        all: bool,
        /// The left operand.
        left: Box<Body<'a>>,
        /// The right operand.
        right: Box<Body<'a>>,
    },
    /// The expressions of a VALUES list.
    Rows(Vec<AnalyzedExpr<'a>>),
    /// An unsupported construct; the analysis then has a refusal.
    Unknown,
}

/// A query block: a SELECT, UPDATE or DELETE with its own tables.
#[derive(Debug)]
pub struct Block<'a> {
    /// The AST node.
    pub kind: BlockKind<'a>,
    /// The query that contains the block; `None` for UPDATE and DELETE.
    pub query: Option<QueryId>,
    /// The outer block whose columns this block may reference.
    pub outer_block: Option<BlockId>,
    /// The block's tables, in order.
    pub instances: Vec<TableInstanceId>,
    /// The comma-separated items of FROM.
    pub from: Vec<FromItem<'a>>,
    /// The select list, or the RETURNING list of an UPDATE or DELETE.
    pub items: Vec<SelectedItem<'a>>,
    /// The SET list of an UPDATE.
    pub assignments: Vec<ColumnAssignment<'a>>,
    /// The conjuncts of WHERE.
    pub conditions: Vec<AnalyzedExpr<'a>>,
    /// The GROUP BY expressions.
    pub group_by: Vec<AnalyzedExpr<'a>>,
    /// GROUP BY has WITH ROLLUP or a similar modifier.
    pub has_rollup: bool,
    /// The conjuncts of HAVING.
    pub having: Vec<AnalyzedExpr<'a>>,
    /// The expressions of the named windows in the WINDOW clause.
    pub windows: Vec<AnalyzedExpr<'a>>,
    /// ORDER BY of an UPDATE or DELETE; that of a SELECT belongs to its query.
    pub order_by: Vec<OrderItem<'a>>,
    /// LIMIT of an UPDATE or DELETE.
    pub limit: Option<AnalyzedExpr<'a>>,
    /// The token ranges of the clauses; `None` if uncertain.
    pub clauses: Option<SelectClauses>,
    /// An aggregate function in this block may belong to an outer block, because all its columns do.
    pub has_outer_aggregate: bool,
}

/// The AST node of a block.
#[derive(Debug, Clone, Copy)]
pub enum BlockKind<'a> {
    /// SELECT.
    Select(&'a ast::Select),
    /// UPDATE.
    Update(&'a ast::Update),
    /// DELETE.
    Delete(&'a ast::Delete),
}

/// An item of FROM: a table or a join.
#[derive(Debug)]
pub enum FromItem<'a> {
    /// A single table instance.
    Instance(TableInstanceId),
    /// A join of two items.
    Join(Box<Join<'a>>),
    /// An unsupported construct; the analysis then has a refusal.
    Unknown,
}

/// An explicit join in FROM. Comma-separated items are joined only by WHERE and have no `Join` node.
#[derive(Debug)]
pub struct Join<'a> {
    /// The join type.
    pub kind: JoinKind,
    /// The join is NATURAL: all columns with the same name are compared.
    pub is_natural: bool,
    /// The left side.
    pub left: FromItem<'a>,
    /// The right side.
    pub right: FromItem<'a>,
    /// The conjuncts of ON.
    pub on: Vec<AnalyzedExpr<'a>>,
    /// The tables of the block that ON can reference.
    pub visible: Vec<TableInstanceId>,
    /// The AST node of ON.
    pub(super) condition: Option<&'a Expr>,
    /// The token range of ON.
    pub(super) condition_tokens: Option<TokenRange>,
    /// The columns of USING.
    pub using: Vec<&'a Ident>,
}

/// The type of a join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinKind {
    /// An inner or cross join.
    Inner,
    /// STRAIGHT_JOIN: an inner join that reads the left table first.
    Straight,
    /// A left outer join.
    Left,
    /// A right outer join.
    Right,
}

/// An item of a select list.
#[derive(Debug)]
pub struct SelectedItem<'a> {
    /// The selected expression or wildcard.
    pub kind: ItemKind<'a>,
    /// The alias, if any.
    pub alias: Option<&'a Ident>,
    /// The token range, including the alias.
    pub tokens: Option<TokenRange>,
}

/// The content of a select list item.
#[derive(Debug)]
pub enum ItemKind<'a> {
    /// An expression.
    Value(AnalyzedExpr<'a>),
    /// `*`
    All,
    /// `t.*`, with the parts of the qualifier.
    AllOf(Vec<&'a Ident>),
}

/// An item of ORDER BY.
#[derive(Debug)]
pub struct OrderItem<'a> {
    /// The sort expression.
    pub value: AnalyzedExpr<'a>,
    /// The order is DESC.
    pub is_descending: bool,
    /// The token range, including ASC or DESC.
    pub tokens: Option<TokenRange>,
}

/// An assignment `column = value` of an UPDATE.
#[derive(Debug)]
pub struct ColumnAssignment<'a> {
    /// The parts of the column name.
    pub column: Vec<&'a Ident>,
    /// The assigned expression.
    pub value: AnalyzedExpr<'a>,
    /// The token range of the whole assignment.
    pub tokens: Option<TokenRange>,
}

/// An expression with the columns, calls and subqueries that it references. Its token range excludes
/// enclosing parentheses, so add them when splicing it into another expression.
#[derive(Debug)]
pub struct AnalyzedExpr<'a> {
    /// The AST node.
    pub expr: &'a Expr,
    /// The token range; `None` if uncertain.
    pub tokens: Option<TokenRange>,
    /// The column references outside subqueries, in order.
    pub columns: Vec<ColumnRef<'a>>,
    /// The function calls outside subqueries.
    pub calls: Vec<CallId>,
    /// The subqueries.
    pub queries: Vec<QueryId>,
    /// The expression reads user or system variables.
    pub reads_variables: bool,
    /// The expression contains unrecognized syntax.
    pub is_unrecognized: bool,
    /// The instances of its own and of outer blocks that it references, directly or in subqueries.
    pub instances: Vec<TableInstanceId>,
    /// Some name in the expression or its subqueries could not be resolved with certainty.
    pub has_unresolved: bool,
    /// In GROUP BY and ORDER BY: the index of the select list item that the whole expression stands for, as
    /// an alias or an ordinal.
    pub item: Option<usize>,
}

/// A column reference in an expression.
#[derive(Debug)]
pub struct ColumnRef<'a> {
    /// The parts of the name.
    pub name: Vec<&'a Ident>,
    /// The token range; `None` if uncertain.
    pub tokens: Option<TokenRange>,
    /// The target that the name resolves to.
    pub binding: Binding,
}

/// The target that a column name resolves to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Binding {
    /// A column of the given instance.
    Instance(TableInstanceId),
    /// The select list item with this index, referenced by its alias.
    Item(usize),
    /// The name could not be resolved with certainty.
    Unknown,
}

impl<'a> Query<'a> {
    /// True if the query has LIMIT, OFFSET or FETCH.
    pub(super) fn has_limit(&self) -> bool {
        self.ast.limit_clause.is_some() || self.ast.fetch.is_some()
    }

    /// The expressions of ORDER BY, LIMIT and OFFSET.
    pub fn expressions(&self) -> Vec<&AnalyzedExpr<'a>> {
        let order_by = self.order_by.iter().map(|o| &o.value);
        order_by.chain(&self.limit).chain(&self.offset).collect()
    }
}

impl<'a> AnalyzedExpr<'a> {
    /// The column reference, if the expression consists of nothing else.
    pub fn plain_column(&self) -> Option<&ColumnRef<'a>> {
        budget::spend(1);
        self.columns.first().filter(|_| is_name(self.expr))
    }
}

impl ColumnRef<'_> {
    /// The table instance that has the column, if certain.
    pub(crate) fn instance(&self) -> Option<TableInstanceId> {
        match self.binding {
            Binding::Instance(i) => Some(i),
            _ => None,
        }
    }
}

impl<'a> SelectedItem<'a> {
    /// The selected expression; `None` for a wildcard.
    pub(crate) fn value(&self) -> Option<&AnalyzedExpr<'a>> {
        match &self.kind {
            ItemKind::Value(expression) => Some(expression),
            _ => None,
        }
    }

    /// The alias, or else the name of the selected column.
    pub(crate) fn name(&self) -> Option<&'a str> {
        let column = || self.value()?.plain_column()?.name.last().copied();
        Some(&self.alias.or_else(column)?.value)
    }
}

impl<'a> FromItem<'a> {
    /// True if the item has a USING or NATURAL join, whose columns are compared without being referenced.
    pub(crate) fn has_implicit_columns(&self) -> bool {
        match self {
            FromItem::Join(j) => {
                j.is_natural
                    || !j.using.is_empty()
                    || j.left.has_implicit_columns()
                    || j.right.has_implicit_columns()
            }
            FromItem::Instance(_) => false,
            FromItem::Unknown => true,
        }
    }

    /// Appends the ON conditions of the item's joins to `out`.
    fn expressions<'s>(&'s self, out: &mut Vec<&'s AnalyzedExpr<'a>>) {
        if let FromItem::Join(join) = self {
            join.left.expressions(out);
            join.right.expressions(out);
            out.extend(&join.on);
        }
    }

    /// True if the item contains an outer join, or may contain one.
    pub(super) fn has_outer_join(&self) -> bool {
        match self {
            FromItem::Instance(_) => false,
            FromItem::Join(j) => {
                matches!(j.kind, JoinKind::Left | JoinKind::Right)
                    || j.left.has_outer_join()
                    || j.right.has_outer_join()
            }
            FromItem::Unknown => true,
        }
    }

    /// The item's table instances, in order.
    pub fn instances(&self) -> Vec<TableInstanceId> {
        match self {
            FromItem::Instance(i) => vec![*i],
            FromItem::Join(j) => [j.left.instances(), j.right.instances()].concat(),
            FromItem::Unknown => Vec::new(),
        }
    }
}

impl Join<'_> {
    /// The tables whose rows the join condition filters: all for an inner join, the nullable side for an
    /// outer join.
    pub(super) fn filtered_tables(&self) -> Vec<TableInstanceId> {
        let left = self.left.instances();
        let right = self.right.instances();
        match self.kind {
            JoinKind::Inner | JoinKind::Straight => [left, right].concat(),
            JoinKind::Left => right,
            JoinKind::Right => left,
        }
    }
}

impl<'a> Block<'a> {
    /// Creates an empty block.
    pub(super) fn new(
        kind: BlockKind<'a>,
        query: Option<QueryId>,
        outer_block: Option<BlockId>,
    ) -> Self {
        Self {
            kind,
            query,
            outer_block,
            instances: Vec::new(),
            from: Vec::new(),
            items: Vec::new(),
            assignments: Vec::new(),
            conditions: Vec::new(),
            group_by: Vec::new(),
            has_rollup: false,
            having: Vec::new(),
            windows: Vec::new(),
            order_by: Vec::new(),
            limit: None,
            clauses: None,
            has_outer_aggregate: false,
        }
    }

    /// True for SELECT DISTINCT.
    pub fn is_distinct(&self) -> bool {
        match self.kind {
            BlockKind::Select(s) => s
                .distinct
                .as_ref()
                .is_some_and(|d| *d != ast::Distinct::All),
            _ => false,
        }
    }

    /// The expression of a select list item; `None` for a wildcard.
    pub fn value(&self, item: usize) -> Option<&AnalyzedExpr<'a>> {
        budget::spend(1);
        self.items.get(item)?.value()
    }

    /// Resolves an alias or ordinal to its select list item, and any other expression to itself. `None` for
    /// an ordinal that is out of range or counts the columns of a wildcard.
    pub fn resolved<'s>(
        &'s self,
        expression: &'s AnalyzedExpr<'a>,
    ) -> Option<&'s AnalyzedExpr<'a>> {
        let Some(item) = expression.item else {
            return Some(expression);
        };
        let is_alias = !expression.columns.is_empty();
        let follows_wildcard = || (0..item).any(|n| self.value(n).is_none());
        self.value(item).filter(|_| is_alias || !follows_wildcard())
    }

    /// The conjuncts of WHERE and of all ON conditions.
    pub fn source_conditions(&self) -> Vec<&AnalyzedExpr<'a>> {
        let mut out = Vec::new();
        self.from.iter().for_each(|f| f.expressions(&mut out));
        out.extend(&self.conditions);
        out
    }

    /// All expressions of the block.
    pub fn expressions(&self) -> Vec<&AnalyzedExpr<'a>> {
        let mut out = Vec::from_iter(self.items.iter().filter_map(SelectedItem::value));
        self.from.iter().for_each(|f| f.expressions(&mut out));
        out.extend(self.assignments.iter().map(|a| &a.value));
        for list in [
            &self.conditions,
            &self.group_by,
            &self.having,
            &self.windows,
        ] {
            out.extend(list);
        }
        out.extend(self.order_by.iter().map(|o| &o.value));
        out.extend(&self.limit);
        budget::spend(out.len());
        out
    }

    /// The token range from the block's first keyword to its last clause. ORDER BY and LIMIT of a SELECT
    /// belong to its query.
    pub fn tokens(&self) -> Option<TokenRange> {
        let clauses = self.clauses.as_ref()?;
        Some(TokenRange::new(clauses.items?.whole.start, clauses.end))
    }

    /// The location of the clause selected by `which`, if certain.
    pub fn clause(&self, which: impl Fn(&SelectClauses) -> Option<Clause>) -> Option<Clause> {
        self.clauses.as_ref().and_then(which)
    }
}
