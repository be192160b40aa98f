//! The state of a translation: the visible tables, and the parameters.

use super::types::Typed;
use crate::argument::{Argument, Constant, Invocation};
use crate::conversion::{ClockZone, PgConversion, now};
use crate::names::array;
use crate::syntax::Expr;
use crate::{Obstacle, PgTable};
use catalog::SameName;
use sql::ObjectName;
use std::ops::Range;
use std::rc::Rc;

/// The protocol's limit.
const PARAMETERS_MAX: usize = 30_000;

/// The source of a parameter's value.
#[derive(Debug, Clone, PartialEq)]
pub enum PgBinding {
    /// A literal or parameter of the MySQL statement.
    Value(Constant, PgConversion),
    /// An array of them.
    List(Vec<Constant>, PgConversion),
    /// NOW() with this precision.
    Now(u32, ClockZone),
}

/// A statement for PostgreSQL.
#[derive(Debug, Clone)]
pub struct PgQuery {
    /// The text, with parameters from `$1`. All are cast explicitly.
    pub sql: String,
    /// The parameters.
    pub bindings: Vec<PgBinding>,
}

impl PgBinding {
    /// Returns the name of the parameter's PostgreSQL type, with `[]` for an array.
    pub fn type_name(&self) -> String {
        match self {
            PgBinding::Value(_, conversion) => conversion.target().to_string(),
            PgBinding::List(_, conversion) => format!("{}[]", conversion.target()),
            PgBinding::Now(..) => "timestamp".to_string(),
        }
    }

    fn value(&self, execution: &Invocation<'_>) -> Option<Option<String>> {
        let convert = |value: &Constant, conversion: &PgConversion| match execution.argument(*value)
        {
            Argument::Null => Some(None),
            argument => conversion.apply(&argument, execution).map(Some),
        };
        match self {
            PgBinding::Value(value, conversion) => convert(value, conversion),
            PgBinding::List(values, conversion) => {
                let all: Option<Vec<_>> = values
                    .iter()
                    .map(|value| convert(value, conversion))
                    .collect();
                Some(Some(array(all?)))
            }
            PgBinding::Now(fraction, zone) => now(execution, *fraction, *zone).map(Some),
        }
    }
}

fn inexact() -> Obstacle {
    "a value that the server would convert".into()
}

impl PgQuery {
    /// Returns the parameters of an execution in PostgreSQL's text form.
    ///
    /// # Errors
    /// A value needs a conversion that only a MySQL server performs exactly.
    pub fn parameters(&self, execution: &Invocation<'_>) -> Result<Vec<Option<String>>, Obstacle> {
        self.bindings
            .iter()
            .map(|binding| binding.value(execution).ok_or_else(inexact))
            .collect()
    }
}

/// A table of a FROM clause.
#[derive(Debug, Clone)]
pub(crate) struct Visible {
    /// The name in the MySQL statement.
    pub name: ObjectName,
    /// Each column's name, expression, and whether `*` includes it.
    pub columns: Vec<(String, Typed, bool)>,
    /// The expressions of the primary key.
    pub primary_key: Vec<String>,
    /// The primary key's columns, if rows that are equal in them are the same row.
    pub key_columns: Vec<String>,
}

/// The GROUP BY clause of a block, once the clauses that follow it are translated.
#[derive(Debug, Clone, Default)]
pub(crate) struct Grouping {
    pub keys: Vec<Expr>,
    /// The translations of the keys.
    pub translated: Vec<String>,
}

/// The names that a query block defines.
#[derive(Debug, Clone, Default)]
pub(crate) struct Scope {
    pub relations: Vec<Visible>,
    /// `None` in a block without groups, and inside an aggregate function.
    pub grouping: Option<Grouping>,
    /// The select list, in the clauses that can refer to its aliases.
    pub aliases: Vec<(String, Expr)>,
}

/// Translates one statement.
pub(crate) struct Translator<'a> {
    pub execution: &'a Invocation<'a>,
    tables: &'a [Rc<PgTable>],
    /// True if the translation is for this execution only.
    checks_values: bool,
    pub bindings: Vec<PgBinding>,
    /// The enclosing blocks, the innermost last.
    pub scopes: Vec<Scope>,
    /// The token ranges that the translation depends on.
    pub pinned: Vec<Range<usize>>,
    aliases: u32,
}

impl<'a> Translator<'a> {
    pub(crate) fn new(execution: &'a Invocation<'a>, tables: &'a [Rc<PgTable>]) -> Self {
        Self {
            execution,
            tables,
            checks_values: false,
            bindings: Vec::new(),
            scopes: Vec::new(),
            pinned: Vec::new(),
            aliases: 0,
        }
    }

    /// Makes the translation one for this execution only, which checks each value when it is bound.
    pub(crate) fn for_one_execution(mut self) -> Self {
        self.checks_values = true;
        self
    }

    pub(crate) fn query(&self, sql: String) -> PgQuery {
        PgQuery {
            sql,
            bindings: self.bindings.clone(),
        }
    }

    pub(crate) fn table(&self, name: &ObjectName) -> Result<Rc<PgTable>, Obstacle> {
        let database = name
            .database
            .as_ref()
            .or(self.execution.settings.database.as_ref());
        let mut tables = self.tables.iter();
        let found =
            tables.find(|t| t.name.table == name.name && Some(&t.name.database) == database);
        found.cloned().ok_or_else(|| {
            Obstacle(format!(
                "the table {}, which is not in PostgreSQL",
                name.name
            ))
        })
    }

    pub(crate) fn new_alias(&mut self) -> String {
        self.aliases += 1;
        format!("t{}", self.aliases)
    }

    /// Returns the reference to a parameter.
    pub(super) fn bind(&mut self, binding: PgBinding) -> Result<String, Obstacle> {
        if self.checks_values && binding.value(self.execution).is_none() {
            return Err(inexact());
        }
        // PostgreSQL recognizes a grouped expression only by the same parameters.
        let known = self.bindings.iter().position(|b| *b == binding);
        let number = known.unwrap_or(self.bindings.len()) + 1;
        let kind = binding.type_name();
        if number > PARAMETERS_MAX {
            return Err("so many values".into());
        }
        self.bindings.extend(known.is_none().then_some(binding));
        let collate = if kind.starts_with("text") {
            " COLLATE \"C\""
        } else {
            ""
        };
        Ok(format!("(${number}::{kind}{collate})"))
    }

    /// Describes a base table that has the name `shown` in the MySQL statement, and `alias` in the
    /// translation.
    pub(crate) fn visible(&self, table: &PgTable, shown: Option<&String>, alias: &str) -> Visible {
        let offset_s = self.execution.settings.utc_offset_s;
        let columns = table.columns.iter();
        let columns = Vec::from_iter(columns.map(|c| {
            (
                c.name.clone(),
                Typed::of_column(alias, c, offset_s),
                !c.is_invisible,
            )
        }));
        let parts = table.primary_key().into_iter().flat_map(|key| &key.parts);
        Visible {
            name: ObjectName {
                database: Some(table.name.database.clone()),
                name: shown.unwrap_or(&table.name.table).clone(),
            },
            primary_key: table.primary_key_of(alias),
            key_columns: parts
                .map(|part| columns[part.column].1.sql.clone())
                .collect(),
            columns,
        }
    }

    pub(super) fn scope(&mut self) -> &mut Scope {
        if self.scopes.is_empty() {
            self.scopes.push(Scope::default());
        }
        let last = self.scopes.len() - 1;
        &mut self.scopes[last]
    }
}

impl Visible {
    pub(super) fn has_name(&self, name: &ObjectName) -> bool {
        name.name == self.name.name
            && (name.database.is_none() || name.database == self.name.database)
    }
}

impl Scope {
    /// Finds a column among this block's tables.
    pub(super) fn column(
        &self,
        table: Option<&ObjectName>,
        name: &str,
    ) -> Result<Option<(&Visible, &Typed)>, Obstacle> {
        let relations = self
            .relations
            .iter()
            .filter(|r| table.is_none_or(|table| r.has_name(table)));
        let mut found =
            relations.filter_map(|r| Some((r, &r.columns.iter().find(|c| c.0.is_name(name))?.1)));
        match (found.next(), found.next()) {
            (first, None) => Ok(first),
            _ => Err(Obstacle(format!("the ambiguous column {name}"))),
        }
    }

    /// Returns the expression of the select list that has this alias.
    pub(super) fn alias(&self, name: &str) -> Option<&Expr> {
        self.aliases
            .iter()
            .find(|(alias, _)| alias.is_name(name))
            .map(|(_, expr)| expr)
    }

    /// Returns the sort keys that put the rows of this block into primary key order.
    pub(super) fn row_order(&self) -> Vec<String> {
        self.relations
            .iter()
            .flat_map(|r| r.primary_key.clone())
            .collect()
    }
}
