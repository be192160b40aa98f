//! Selects the rows that an untranslated statement needs on the dialect shard. Every condition that can be
//! translated is pushed down, so the result is a superset of the rows that matter.

use crate::apply::row_items;
use crate::argument::Invocation;
use crate::names::quote_table;
use crate::syntax::{Expr, Lock, Parser, Part, Select, SyntaxTree, TableFactor};
use crate::translate::{PgQuery, Scope, Translator};
use crate::{Obstacle, PgTable};
use catalog::TableName;
use sql::{ObjectName, Op};
use std::ops::Range;
use std::rc::Rc;

/// Functions that are no aggregates, and so do not keep a LIMIT from being pushed down.
const SCALAR_FUNCTIONS: &str = "ABS AS BINARY CAST CHAR COALESCE COLLATION CONCAT CONCAT_WS CONVERT DATE \
    DATE_FORMAT HEX IF IFNULL JSON_EXTRACT JSON_UNQUOTE LEFT LENGTH LOWER NOW ROUND RTRIM SUBSTRING TRIM \
    UPPER WEIGHT_STRING";

/// The rows to copy for a statement.
#[derive(Debug)]
pub struct PgGather {
    /// Each table, with true if the statement may change it.
    pub tables: Vec<(Rc<PgTable>, bool)>,
    /// Reads all rows in one snapshot. Its columns are the position in `tables`, the ctid, and an array of
    /// the values in stored text.
    pub query: PgQuery,
    /// Takes the locks of `query` beforehand, so that its snapshot includes what their holders commit.
    /// Returns a NULL if it has to be repeated, because a row that it has waited for may have been replaced.
    pub locking: Option<PgQuery>,
}

/// Which conditions PostgreSQL evaluates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pushdown {
    /// All that can be translated.
    All,
    /// Only comparisons of columns and values. Others can fail, even on rows that a server would skip.
    Infallible,
}

impl Pushdown {
    fn allows(self, expr: &Expr) -> bool {
        let computes = matches!(
            expr,
            Expr::Negative(_)
                | Expr::Arithmetic(..)
                | Expr::Call { .. }
                | Expr::Case(..)
                | Expr::Like(_)
                | Expr::InQuery(..)
                | Expr::Exists(_)
                | Expr::Subquery(_)
        );
        self == Self::All || !computes && expr.operands().into_iter().all(|e| self.allows(e))
    }
}

/// A table name in a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mention {
    /// The table.
    pub name: TableName,
    /// False for an identifier in unknown syntax, which may be anything else.
    pub is_certain: bool,
}

fn qualified(execution: &Invocation<'_>, name: &ObjectName) -> Option<TableName> {
    let database = name
        .database
        .as_ref()
        .or(execution.settings.database.as_ref())?;
    Some(TableName::new(database, &name.name))
}

/// Returns the names in unknown syntax that may be tables.
fn possible_tables(execution: &Invocation<'_>, tokens: Range<usize>) -> Vec<TableName> {
    let p = Parser::new(execution.text, execution.tokens).within(tokens.clone());
    if tokens.start > 0 && !p.contains("SELECT TABLE") {
        return Vec::new();
    }
    let name = |at: usize| sql::ident::name_of(execution.text, execution.tokens[at]);
    let is_dot = |at: usize| p.within(at..execution.tokens.len()).is_op(Op::Dot);
    let table = |at: usize| {
        let database = if at >= 2 && is_dot(at - 1) {
            Some(name(at - 2)?)
        } else {
            None
        };
        qualified(
            execution,
            &ObjectName {
                database,
                name: name(at).filter(|_| !is_dot(at + 1))?,
            },
        )
    };
    tokens.filter_map(table).collect()
}

/// Returns every table that the statement may name.
pub fn mentions(execution: &Invocation<'_>, statement: &SyntaxTree) -> Vec<Mention> {
    let mut certain = Vec::new();
    let mut possible = Vec::new();
    if let SyntaxTree::Insert(insert) = statement {
        certain.extend(qualified(execution, &insert.table));
    }
    for part in statement.parts() {
        match part {
            Part::Unknown(tokens) => possible.extend(possible_tables(execution, tokens)),
            Part::Block(block) => {
                certain.extend(
                    block
                        .sources
                        .iter()
                        .filter_map(|source| match &source.relation {
                            TableFactor::Table(name) => qualified(execution, name),
                            TableFactor::Derived(_) => None,
                        }),
                )
            }
        }
    }
    let mut all = Vec::from_iter(certain.iter().chain(&possible).cloned());
    all.sort();
    all.dedup();
    all.into_iter()
        .map(|name| Mention {
            is_certain: certain.contains(&name),
            name,
        })
        .collect()
}

/// Returns true if the statement may lock rows.
pub fn takes_locks(execution: &Invocation<'_>, statement: &SyntaxTree) -> bool {
    let locks = |part: &Part<'_>| match part {
        Part::Block(block) => block.lock.is_some(),
        Part::Unknown(tokens) => unknown_lock(execution, tokens.clone()).is_some(),
    };
    statement.is_write() || statement.parts().iter().any(locks)
}

fn unknown_lock(execution: &Invocation<'_>, tokens: Range<usize>) -> Option<Lock> {
    let p = Parser::new(execution.text, execution.tokens);
    let has = |words: &str| tokens.clone().any(|at| p.within(at..tokens.end).eat(words));
    let wait = [" NOWAIT", " SKIP LOCKED"]
        .into_iter()
        .find(|words| has(words.trim_start()));
    let locks = has("FOR UPDATE") || has("FOR SHARE") || has("SHARE MODE");
    locks.then(|| Lock {
        wait: wait.unwrap_or_default(),
        ..Lock::EXCLUSIVE
    })
}

/// The rows of a table that one of its occurrences needs.
struct Need {
    condition: String,
    /// ORDER BY and LIMIT, if they can be pushed down.
    limit: Option<String>,
    /// True if the condition is the block's whole condition.
    is_exact: bool,
    lock: Option<Lock>,
    is_target: bool,
}

impl Translator<'_> {
    /// Returns the source `own`, with the alias `r`, joined to the tables that no outer join can leave out:
    /// their scope, the others' FROM items, and the conditions, each with true if it is from `own`'s ON
    /// clause.
    fn inner_join<'b>(
        &mut self,
        block: &'b Select,
        own: usize,
    ) -> (Scope, Vec<String>, Vec<(&'b Expr, bool)>) {
        let mut scope = Scope::default();
        let mut others = Vec::new();
        let mut conjuncts = Vec::new();
        for (n, source) in block
            .sources
            .iter()
            .enumerate()
            .filter(|(n, s)| *n == own || !s.is_left_join)
        {
            let table = match &source.relation {
                TableFactor::Table(name) => self.table(name).ok(),
                TableFactor::Derived(_) => None,
            };
            let alias = if n == own {
                "r".to_string()
            } else {
                self.new_alias()
            };
            scope.relations.extend(
                table
                    .iter()
                    .map(|table| self.visible(table, source.alias.as_ref(), &alias)),
            );
            others.extend(
                table
                    .filter(|_| n != own)
                    .map(|table| format!("{} {alias}", quote_table(&table.name))),
            );
            conjuncts.extend(
                source
                    .on
                    .iter()
                    .flat_map(Expr::conjuncts)
                    .map(|c| (c, n == own)),
            );
        }
        conjuncts.extend(
            block
                .filter
                .iter()
                .flat_map(Expr::conjuncts)
                .map(|c| (c, false)),
        );
        (scope, others, conjuncts)
    }

    /// Returns the rows that the block needs of its source `own`.
    fn need(&mut self, block: &Select, own: usize, pushdown: Pushdown) -> Need {
        let (scope, others, conjuncts) = self.inner_join(block, own);
        // Only its own ON clause may remove rows of an outer-joined table: without them it would be NULL.
        let mut preserved = scope.clone();
        let position = block.sources[..own]
            .iter()
            .filter(|s| !s.is_left_join && self.is_stored(&s.relation))
            .count();
        if block.sources[own].is_left_join {
            preserved.relations.remove(position);
        }
        let mut conditions = Vec::new();
        for (conjunct, is_own_join) in conjuncts.iter().filter(|(c, _)| pushdown.allows(c)) {
            let bound = self.bindings.len();
            self.scopes = vec![if *is_own_join { &scope } else { &preserved }.clone()];
            match self.condition(conjunct) {
                Ok(condition) => conditions.push(condition),
                Err(_) => self.bindings.truncate(bound),
            }
        }
        let is_exact = block.sources.len() == 1 && conditions.len() == conjuncts.len();
        let mut condition = if conditions.is_empty() {
            "true".to_string()
        } else {
            conditions.join(" AND ")
        };
        if !others.is_empty() {
            condition = format!(
                "EXISTS (SELECT FROM {} WHERE {condition})",
                others.join(", ")
            );
        }
        self.scopes = vec![scope];
        let bound = self.bindings.len();
        let limit = (is_exact && pushdown == Pushdown::All)
            .then(|| self.pushed_limit(block))
            .flatten();
        if limit.is_none() {
            self.bindings.truncate(bound);
        }
        Need {
            condition,
            limit,
            is_exact,
            lock: block.lock,
            is_target: false,
        }
    }

    fn names(&self, name: &ObjectName, table: &Rc<PgTable>) -> bool {
        self.table(name).is_ok_and(|t| Rc::ptr_eq(&t, table))
    }

    fn is_stored(&self, relation: &TableFactor) -> bool {
        matches!(relation, TableFactor::Table(name) if self.table(name).is_ok())
    }

    /// Returns the ORDER BY and LIMIT of a block whose result has one row per row of its table.
    fn pushed_limit(&mut self, block: &Select) -> Option<String> {
        let p = Parser::new(self.execution.text, self.execution.tokens);
        let items = &block.item_tokens;
        let is_scalar = |at: usize| {
            let p = p.within(at..items.end);
            let opens = p.kind(1) == Some(sql::TokenKind::Op(Op::LParen));
            !p.is_any("OVER")
                && (!opens
                    || p.is_any(SCALAR_FUNCTIONS)
                    || matches!(p.kind(0), Some(sql::TokenKind::Op(_))))
        };
        let is_plain = !(block.is_distinct || block.counts_rows || block.is_operand)
            && block.group.is_empty()
            && block.having.is_none();
        (is_plain && items.clone().all(is_scalar)).then_some(())?;
        let count = self.count(block.limit?).ok()?;
        let offset = block
            .offset
            .map_or(Ok("0".to_string()), |offset| self.count(offset))
            .ok()?;
        Some(format!(
            "{} LIMIT {count} + {offset}",
            self.row_order_by(block).ok()?
        ))
    }

    fn needs(
        &mut self,
        statement: &SyntaxTree,
        table: &Rc<PgTable>,
        pushdown: Pushdown,
    ) -> Vec<Need> {
        let execution = self.execution;
        let mut needs = Vec::new();
        if matches!(statement, SyntaxTree::Insert(insert) if self.names(&insert.table, table)) {
            needs.push(Need {
                condition: "false".to_string(),
                limit: None,
                is_exact: false,
                lock: None,
                is_target: true,
            });
        }
        for (n, part) in statement.parts().into_iter().enumerate() {
            let is_target =
                n == 0 && statement.is_write() && !matches!(statement, SyntaxTree::Insert(_));
            match part {
                Part::Unknown(tokens)
                    if possible_tables(execution, tokens.clone()).contains(&table.name) =>
                {
                    needs.push(Need {
                        condition: "true".to_string(),
                        limit: None,
                        is_exact: false,
                        lock: unknown_lock(execution, tokens),
                        is_target,
                    });
                }
                Part::Unknown(_) => {}
                Part::Block(block) => {
                    for (own, source) in block.sources.iter().enumerate() {
                        if matches!(&source.relation, TableFactor::Table(name) if self.names(name, table))
                        {
                            needs.push(Need {
                                is_target,
                                ..self.need(block, own, pushdown)
                            });
                        }
                    }
                }
            }
        }
        needs
    }
}

/// Plans the copy of `tables`, which are those of [`mentions`] that PostgreSQL holds.
///
/// # Errors
/// The statement has SKIP LOCKED, and more rows would be locked than it asks for.
pub fn plan(
    execution: &Invocation<'_>,
    statement: &SyntaxTree,
    tables: &[Rc<PgTable>],
    pushdown: Pushdown,
) -> Result<PgGather, Obstacle> {
    let mut t = Translator::new(execution, tables).for_one_execution();
    let mut reads = Vec::new();
    let mut copied = Vec::new();
    let mut locks = Vec::new();
    for (n, table) in tables.iter().enumerate() {
        let needs = t.needs(statement, table, pushdown);
        let is_target = needs.iter().any(|need| need.is_target);
        // "FOR UPDATE" sorts after "FOR SHARE".
        let lock = needs
            .iter()
            .filter_map(|need| need.lock)
            .max_by_key(|lock| lock.mode);
        let lock = if is_target {
            Some(Lock::EXCLUSIVE)
        } else {
            lock
        };
        let only = needs.first().filter(|_| needs.len() == 1);
        if lock.is_some_and(|lock| lock.wait.contains("SKIP"))
            && !only.is_some_and(|need| need.is_exact)
        {
            return Err("SKIP LOCKED in a statement that is not translated".into());
        }
        let key = table.primary_key_of("r");
        let order = match only.and_then(|need| need.limit.clone()) {
            Some(limit) => limit,
            None if key.is_empty() => String::new(),
            None => format!(" ORDER BY {}", key.join(", ")),
        };
        let conditions = Vec::from_iter(
            needs
                .iter()
                .map(|need| need.condition.as_str())
                .chain(["false"]),
        );
        let name = quote_table(&table.name);
        let version = table.version_check();
        let rows = format!(
            "FROM {name} r WHERE {version} AND ({}){order}",
            conditions.join(" OR ")
        );
        let clause = lock.map_or(String::new(), |lock| {
            format!(" {} OF r{}", lock.mode, lock.wait)
        });
        reads.push(format!(
            "SELECT * FROM (SELECT '{n}'::text, {} {rows}{clause}) g",
            row_items(table)
        ));
        let may_wait = lock.is_some_and(|lock| !lock.wait.contains("SKIP"));
        if may_wait && conditions.iter().any(|condition| *condition != "false") {
            let count = |clause: &str| format!("(SELECT count(*) FROM (SELECT {rows}{clause}) l)");
            locks.push(format!("{} >= {}", count(&clause), count("")));
        }
        copied.push((table.clone(), is_target));
    }
    Ok(PgGather {
        tables: copied,
        locking: (!locks.is_empty()).then(|| {
            t.query(format!(
                "SELECT NULL::text WHERE NOT ({})",
                locks.join(" AND ")
            ))
        }),
        query: t.query(reads.join(" UNION ALL ")),
    })
}
