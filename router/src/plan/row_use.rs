//! Classifies how a statement reads and locks rows, which decides how it is isolated from distributed
//! commits (docs/decisions/read-validation.md). The classification is conservative.

use super::{Plan, PlannedStatement, Target};
use crate::analyze::read_dependencies::required_key::matches_one_row;
use crate::parse::tokens::{enclosing, is_any_word};
use crate::plan::locking::subquery_locks::with_shared_subqueries;
use catalog::definition::{RowAccess, Trigger};
use catalog::{Catalog, Table};
use sql::ddl::Ddl;
use sql::insert::InsertSource;
use sql::set::Set;
use sql::{Op, Statement, Token, TokenKind};

/// How a statement reads and locks the rows of catalog tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowLocking {
    /// A plain read, which locks only under SERIALIZABLE.
    Unlocked,
    /// A write that depends on no other rows than those that it writes, if it finds them.
    ByKey,
    /// Every row is read under a lock.
    Locked,
    /// A write that searches for rows. Under READ COMMITTED, it reads some without a lock.
    Searched,
    /// Some rows may be locked, and others read without a lock.
    Mixed,
}

/// A statement's use of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowUse {
    /// How the rows are locked.
    pub locking: RowLocking,
    /// The statement is known to have a plain read, which starts the snapshot of a transaction.
    pub starts_snapshot: bool,
    /// A plain read may follow a lock within the statement, so its snapshot must not start before it.
    pub reads_after_locking: bool,
    /// A routine or trigger may read tables that the statement does not name.
    pub reads_other_tables: bool,
}

struct Classifier<'a> {
    planned: &'a PlannedStatement,
    tables: Vec<&'a Table>,
    text: &'a [u8],
    tokens: &'a [Token],
}

impl RowUse {
    /// Returns `None` for a statement that uses no rows, or only through another statement that it runs.
    pub fn of(
        planned: &PlannedStatement,
        catalog: &Catalog,
        text: &[u8],
        tokens: &[Token],
    ) -> Option<Self> {
        let uses_tables = !planned.tables.is_empty() || planned.flags.stored_code;
        if !uses_tables || matches!(planned.plan, Plan::Refuse(_)) {
            return None;
        }
        let tables = planned
            .tables
            .iter()
            .filter_map(|name| catalog.tables.get(name));
        let classifier = Classifier {
            planned,
            tables: tables.map(|table| &**table).collect(),
            text,
            tokens,
        };
        let locking = classifier.locking()?;
        let reads_other_tables = classifier.reads_other_tables();
        Some(Self {
            locking: if reads_other_tables {
                RowLocking::Mixed
            } else {
                locking
            },
            starts_snapshot: classifier.starts_snapshot(),
            reads_after_locking: classifier.reads_after_locking(),
            reads_other_tables,
        })
    }
}

impl Classifier<'_> {
    fn count(&self, words: &[&str]) -> usize {
        let tokens = self.tokens.iter();
        tokens
            .filter(|token| is_any_word(self.text, **token, words))
            .count()
    }

    fn has(&self, words: &[&str]) -> bool {
        self.count(words) > 0
    }

    fn has_view(&self) -> bool {
        self.tables.iter().any(|table| table.is_view())
    }

    /// Returns the locking of the statement's own text.
    fn locking(&self) -> Option<RowLocking> {
        let flags = self.planned.flags;
        Some(match &self.planned.statement {
            Statement::Query if !flags.locking => RowLocking::Unlocked,
            Statement::Query if self.locks_every_table() => RowLocking::Locked,
            Statement::Insert(Some(insert)) if !self.has(&["SELECT", "TABLE"]) => {
                let has_one_row =
                    !matches!(&insert.source, InsertSource::Values(rows) if rows.len() > 1);
                // The other rows can commit although one is skipped.
                if insert.ignore && (!has_one_row || insert.returning) {
                    RowLocking::Locked
                } else {
                    RowLocking::ByKey
                }
            }
            Statement::Update | Statement::Delete if self.is_by_key() => RowLocking::ByKey,
            Statement::Insert(_) | Statement::Update | Statement::Delete | Statement::Load(_) => {
                RowLocking::Searched
            }
            Statement::Ddl(ddl) if matches!(&**ddl, Ddl::CreateTable(table) if table.query.is_some()) => {
                RowLocking::Searched
            }
            Statement::Explain(_) | Statement::Other if flags.stored_code || flags.analyzes_dml => {
                RowLocking::Mixed
            }
            Statement::Query
            | Statement::Call
            | Statement::Do
            | Statement::Handler
            | Statement::Set(Set::Session(_)) => RowLocking::Mixed,
            _ if self.inspects_rows() => RowLocking::Unlocked,
            _ => return None,
        })
    }

    /// True for CHECKSUM TABLE, and for the EXPLAIN of a plain read, which reads its constant rows.
    fn inspects_rows(&self) -> bool {
        let has_verb = |at: usize, verbs: &[&str]| {
            self.tokens
                .get(at)
                .is_some_and(|token| is_any_word(self.text, *token, verbs))
        };
        match self.planned.statement {
            Statement::Explain(at) => {
                has_verb(at, &["SELECT", "WITH"]) && !self.planned.flags.locking
            }
            _ => has_verb(0, &["CHECKSUM"]),
        }
    }

    fn reads_after_locking(&self) -> bool {
        if self.starts_snapshot() {
            return self.planned.flags.locking && self.selects_subquery();
        }
        let events: &[&str] = match self.planned.statement {
            Statement::Update => &["UPDATE"],
            Statement::Delete => &["DELETE"],
            Statement::Insert(_) | Statement::Load(_) if !self.has(&["REPLACE", "DUPLICATE"]) => {
                &["INSERT"]
            }
            Statement::Insert(_) | Statement::Load(_) => &["INSERT", "UPDATE", "DELETE"],
            _ => &[],
        };
        let triggers = self
            .tables
            .iter()
            .flat_map(|table| &table.definition.triggers);
        let mut fired =
            triggers.filter(|trigger| events.iter().any(|event| trigger.event.ends_with(event)));
        self.planned.routines.may_read_plainly || fired.any(may_select)
    }

    /// True if the select list has a subquery, which a server evaluates once the row is locked.
    fn selects_subquery(&self) -> bool {
        let is = |at: usize, word: &str| is_any_word(self.text, self.tokens[at], &[word]);
        let is_outermost =
            |at: usize, word: &str| is(at, word) && enclosing(self.tokens, at).is_none();
        (0..self.tokens.len())
            .skip_while(|at| !is_outermost(*at, "SELECT"))
            .skip(1)
            .take_while(|at| !is_outermost(*at, "FROM"))
            .any(|at| is(at, "SELECT"))
    }

    fn locks_every_table(&self) -> bool {
        self.count(&["SELECT", "OF"]) == 1 && !self.planned.flags.skips_locked && !self.has_view()
    }

    fn is_by_key(&self) -> bool {
        let mut targets = self
            .tokens
            .iter()
            .take_while(|token| !is_any_word(self.text, **token, &["SET", "WHERE"]));
        let is_simple = !self.has(&[
            "SELECT",
            "TABLE",
            "JOIN",
            "STRAIGHT_JOIN",
            "IGNORE",
            "RETURNING",
        ]) && !targets.any(|token| token.kind == TokenKind::Op(Op::Comma));
        is_simple
            && matches!(self.tables[..], [table] if matches_one_row(table, self.text, self.tokens))
    }

    fn reads_other_tables(&self) -> bool {
        let flags = self.planned.flags;
        let writes = flags.changes_rows || flags.loads;
        let mut triggers = self
            .tables
            .iter()
            .flat_map(|table| &table.definition.triggers);
        flags.stored_code || writes && (self.has_view() || !triggers.all(only_inserts))
    }

    fn starts_snapshot(&self) -> bool {
        let planned = self.planned;
        let only_calls = matches!(planned.statement, Statement::Call | Statement::Query)
            && !planned.flags.locking;
        if only_calls && planned.routines.has_only_plain_reads || self.inspects_rows() {
            return true;
        }
        // The tables of a routed call are those of its routine, which may begin with a lock.
        let is_call = match &planned.plan {
            Plan::Query(query) => matches!(query.target, Target::Routine(_)),
            _ => false,
        };
        planned.statement == Statement::Query
            && !is_call
            && self
                .tables
                .iter()
                .any(|table| !table.definition.non_transactional)
            && (!planned.flags.locking
                || with_shared_subqueries(self.text, self.tokens) != self.text)
    }
}

/// True for a trigger that may have a plain read. The subqueries of its other statements lock their rows.
fn may_select(trigger: &Trigger) -> bool {
    trigger.analysis.as_ref().is_none_or(|analysis| {
        let mut statements = analysis.statements.iter();
        statements.any(|statement| statement.access == RowAccess::Reads)
            && analysis.body.to_uppercase().contains("INTO")
    })
}

/// True for a trigger that reads no table, such as one that writes an audit row.
fn only_inserts(trigger: &Trigger) -> bool {
    let mut statements = trigger.statements().iter();
    trigger.analysis.is_some() && statements.all(|statement| statement.access == RowAccess::Adds)
}
