//! Type-checks predicates that cannot fail or warn because they only compare values of the same type.

use crate::analyze::condition::source;
use crate::analyze::expr_children::{builtin_name, chain_operands, column_of, plain_arguments};
use crate::parse::value_source::ValueSource;
use ComparedKind::{DateTime, Number, Text};
use catalog::definition::{Column, TableDefinition};
use sql::Token;
use sqlparser::ast::*;

/// A family of types that compare without a conversion that could warn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ComparedKind {
    /// Numbers.
    Number,
    /// Character and binary strings.
    Text,
    /// Dates and datetimes. A string value must be a valid calendar date.
    DateTime,
}

/// An operand of a comparison.
enum Operand {
    /// An operand whose type is known at planning time.
    Known(ComparedKind),
    /// A literal or parameter, whose type is checked at execution.
    Value(ValueSource),
}

/// Type-checks one condition.
pub(super) struct TypeChecker<'s> {
    definition: &'s TableDefinition,
    tokens: &'s [Token],
    /// The types that the condition's literals and parameters must have.
    pub values: Vec<(ValueSource, ComparedKind)>,
}

impl<'s> TypeChecker<'s> {
    pub(super) fn new(definition: &'s TableDefinition, tokens: &'s [Token]) -> Self {
        Self {
            definition,
            tokens,
            values: Vec::new(),
        }
    }

    /// Checks a predicate; `None` if it may fail or warn.
    pub(super) fn predicate(&mut self, expression: &Expr) -> Option<()> {
        use BinaryOperator::*;
        match expression {
            Expr::Nested(e)
            | Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr: e,
            } => self.predicate(e),
            Expr::BinaryOp { left, op, right } => match op {
                And | Or => chain_operands(expression, op)
                    .into_iter()
                    .try_for_each(|operand| self.predicate(operand)),
                Eq | NotEq | Lt | LtEq | Gt | GtEq | Spaceship => self.same_type(left, [&**right]),
                _ => None,
            },
            Expr::InList { expr, list, .. } => self.same_type(expr, list),
            Expr::Between {
                expr, low, high, ..
            } => self.same_type(expr, [low.as_ref(), high.as_ref()]),
            Expr::Like {
                expr,
                pattern,
                escape_char: None,
                any: false,
                ..
            } => match self.operand(expr)? {
                Operand::Known(Text) => self.same_type(expr, [pattern.as_ref()]),
                _ => None,
            },
            Expr::IsNull(e) | Expr::IsNotNull(e) => {
                let column = self.column(e)?;
                (kind(column).is_some() && !has_special_is_null(column)).then_some(())
            }
            Expr::IsTrue(e) | Expr::IsNotTrue(e) | Expr::IsFalse(e) | Expr::IsNotFalse(e) => {
                self.flag(e)
            }
            Expr::MatchAgainst {
                match_value,
                opt_search_modifier: Some(SearchModifier::InBooleanMode),
                ..
            } => {
                let words = source(self.tokens, &Expr::Value(match_value.clone()))?;
                self.values.push((words, Text));
                Some(())
            }
            e => self.flag(e),
        }
    }

    /// Checks a numeric column that is used as a condition.
    fn flag(&self, e: &Expr) -> Option<()> {
        (kind(self.column(e)?)? == Number).then_some(())
    }

    /// Checks that all operands have the same type, which at least one of them must have at planning time.
    fn same_type<'e>(
        &mut self,
        first: &Expr,
        others: impl IntoIterator<Item = &'e Expr>,
    ) -> Option<()> {
        let mut operands = vec![self.operand(first)?];
        for other in others {
            operands.push(self.operand(other)?);
        }
        let known = operands.iter().find_map(|o| match o {
            Operand::Known(kind) => Some(*kind),
            Operand::Value(_) => None,
        })?;
        for operand in operands {
            match operand {
                Operand::Known(kind) if kind == known => {}
                Operand::Known(_) => return None,
                Operand::Value(source) => self.values.push((source, known)),
            }
        }
        Some(())
    }

    fn operand(&mut self, expression: &Expr) -> Option<Operand> {
        if let Some(source) = source(self.tokens, expression) {
            return (source != ValueSource::Database).then_some(Operand::Value(source));
        }
        let known = match expression {
            Expr::Nested(e) => return self.operand(e),
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => kind(self.column(expression)?)?,
            Expr::Extract { field, expr, .. } => {
                let is_datetime = kind(self.column(expr)?)? == DateTime;
                let date = matches!(
                    field,
                    DateTimeField::Year | DateTimeField::Month | DateTimeField::Day
                );
                (is_datetime && date).then_some(Number)?
            }
            Expr::Function(f) => self.call(f)?,
            _ => self.constant(expression)?,
        };
        Some(Operand::Known(known))
    }

    /// The type of constant arithmetic on numbers, or on dates and intervals. Such an expression warns at
    /// most once.
    fn constant(&mut self, expr: &Expr) -> Option<ComparedKind> {
        match expr {
            Expr::Nested(e) => self.constant(e),
            Expr::TypedString(t) => {
                let moment = matches!(t.data_type, DataType::Date);
                let text = matches!(t.value.value, Value::SingleQuotedString(_));
                (moment && text).then_some(DateTime)
            }
            Expr::Value(v) if matches!(v.value, Value::Number(..) | Value::Boolean(_)) => {
                Some(Number)
            }
            Expr::BinaryOp {
                left,
                op: BinaryOperator::Plus | BinaryOperator::Minus,
                right,
            } => match (self.constant(left)?, right.as_ref()) {
                (DateTime, Expr::Interval(i)) => {
                    let simple = i.last_field.is_none() && source(self.tokens, &i.value).is_some();
                    simple.then_some(DateTime)
                }
                (Number, right) => self.constant(right).filter(|k| *k == Number),
                _ => None,
            },
            _ => None,
        }
    }

    fn call(&mut self, function: &Function) -> Option<ComparedKind> {
        let name = builtin_name(function)?;
        let FunctionArguments::List(list) = &function.args else {
            return None;
        };
        let plain = function.over.is_none()
            && function.filter.is_none()
            && list.clauses.is_empty()
            && list.duplicate_treatment.is_none();
        let [argument] = plain_arguments(function)?;
        let of = kind(self.column(argument)?)?;
        let is = |names: &[&str]| names.iter().any(|n| name.value.eq_ignore_ascii_case(n));
        match of {
            _ if !plain => None,
            Text if is(&["LOWER", "UPPER", "LCASE", "UCASE"]) => Some(Text),
            Text if is(&["LENGTH", "CHAR_LENGTH", "OCTET_LENGTH"]) => Some(Number),
            DateTime if is(&["YEAR", "MONTH", "DAY", "DAYOFMONTH", "QUARTER"]) => Some(Number),
            DateTime if is(&["DATE"]) => Some(DateTime),
            _ => None,
        }
    }

    fn column(&self, e: &Expr) -> Option<&'s Column> {
        self.definition.column(column_of(e)?)
    }
}

/// True if IS NULL can also match the last insert ID or the date 0000-00-00, depending on its position in a
/// condition.
pub(super) fn has_special_is_null(column: &Column) -> bool {
    let is_date = matches!(column.base_type(), "date" | "datetime" | "timestamp");
    column.auto_increment || is_date && !column.nullable
}

/// The type family of a column. `None` for TIMESTAMP, which depends on the time zone, and for types that
/// convert the other operand.
fn kind(column: &Column) -> Option<ComparedKind> {
    Some(match column.base_type() {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "float"
        | "double" | "year" => Number,
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => Text,
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => Text,
        "enum" => Text,
        "date" | "datetime" => DateTime,
        _ => return None,
    })
}
