//! How the values of an expression compare, as far as that is known without querying a server.

use crate::analyze::expr_children::{builtin_name, column_of, plain_arguments};
use catalog::definition::TableDefinition;
use sql::ident::is_one_of;
use sqlparser::ast::*;

/// How the proxy compares the values of an expression that servers return.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Comparison {
    /// Numbers, dates and times: compared as received.
    Value,
    /// FLOAT, whose text form has too few digits.
    Float,
    /// ENUM, SET and BIT: compared by numeric value.
    Number,
    /// TIMESTAMP, whose text form repeats an hour when daylight saving time ends.
    Timestamp,
    /// A character string with the given collation.
    Text(String),
    /// A binary string.
    Bytes,
    /// A number or time computed for ORDER BY: compared as received, if its type shows all its digits.
    Computed,
    /// DATE_FORMAT with the format string at this token: compared as bytes, if the format yields digits at
    /// fixed positions.
    Formatted(u32),
}

impl Comparison {
    /// The SQL expression to select as a sort key for the expression text `of`; `None` if the expression
    /// itself is comparable.
    pub fn selected(&self, of: &str) -> Option<String> {
        match self {
            Self::Value | Self::Bytes | Self::Computed | Self::Formatted(_) => None,
            Self::Float => Some(format!("({of}) + 0e0")),
            Self::Number => Some(format!("({of}) + 0")),
            Self::Timestamp => Some(format!("UNIX_TIMESTAMP({of})")),
            Self::Text(_) => Some(format!("WEIGHT_STRING({of})")),
        }
    }
}

/// Functions that return numbers.
const NUMERIC: [&str; 34] = [
    "YEAR",
    "MONTH",
    "DAY",
    "DAYOFMONTH",
    "DAYOFWEEK",
    "DAYOFYEAR",
    "WEEKDAY",
    "WEEK",
    "YEARWEEK",
    "QUARTER",
    "HOUR",
    "MINUTE",
    "SECOND",
    "LENGTH",
    "OCTET_LENGTH",
    "CHAR_LENGTH",
    "ASCII",
    "ROUND",
    "FLOOR",
    "CEIL",
    "CEILING",
    "ABS",
    "SIGN",
    "DATEDIFF",
    "TO_DAYS",
    "FIELD",
    "FIND_IN_SET",
    "INSTR",
    "LOCATE",
    "CRC32",
    "ISNULL",
    "TIMESTAMPDIFF",
    "MOD",
    "BIT_COUNT",
];

/// How the values of `expr` compare; `None` if uncertain. `definition` returns the table of a column.
pub fn comparison<'d>(
    expr: &Expr,
    definition: &impl Fn(&Expr) -> Option<&'d TableDefinition>,
) -> Option<Comparison> {
    match expr {
        Expr::Nested(e) => comparison(e, definition),
        Expr::Identifier(name) => of_column(definition(expr)?, &name.value),
        Expr::CompoundIdentifier(parts) => of_column(definition(expr)?, &parts.last()?.value),
        Expr::BinaryOp { left, op, right } => {
            is_numeric(left, op, right).then_some(Comparison::Value)
        }
        Expr::UnaryOp {
            op: UnaryOperator::Minus | UnaryOperator::Not,
            ..
        } => Some(Comparison::Value),
        Expr::IsNull(_)
        | Expr::IsNotNull(_)
        | Expr::IsTrue(_)
        | Expr::IsNotTrue(_)
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_)
        | Expr::Between { .. }
        | Expr::InList { .. }
        | Expr::Like { .. }
        | Expr::Ceil { .. }
        | Expr::Floor { .. }
        | Expr::Extract {
            field: DateTimeField::Year | DateTimeField::Month | DateTimeField::Day,
            ..
        } => Some(Comparison::Value),
        Expr::Function(f) => of_call(f, definition),
        _ => None,
    }
}

/// True if evaluating `expression` again cannot raise an error or warning that the first evaluation did not.
pub fn is_quiet<'d>(
    expression: &Expr,
    definition: &impl Fn(&Expr) -> Option<&'d TableDefinition>,
) -> bool {
    let quiet = |e: &Expr| is_quiet(e, definition);
    let is_number = |e: &Expr| match e {
        Expr::Value(v) => matches!(v.value, Value::Number(..)),
        e => matches!(comparison(e, definition), Some(Comparison::Value)),
    };
    match expression {
        Expr::Nested(e) | Expr::IsNull(e) | Expr::IsNotNull(e) => quiet(e),
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
            comparison(expression, definition).is_some()
        }
        Expr::Value(v) => matches!(v.value, Value::Number(..)),
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Multiply,
            right,
        } => [left, right].into_iter().all(|e| quiet(e) && is_number(e)),
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => quiet(expr) && is_number(expr),
        Expr::Function(f) => plain_arguments(f).is_some_and(|[argument]| {
            let functions: &[&str] = match comparison(argument, definition) {
                Some(Comparison::Text(_)) => {
                    &["LENGTH", "CHAR_LENGTH", "OCTET_LENGTH", "LOWER", "UPPER"]
                }
                Some(Comparison::Value) => {
                    &["YEAR", "MONTH", "DAY", "DAYOFMONTH", "QUARTER", "DATE"]
                }
                _ => &[],
            };
            is_one_of(&f.name.to_string(), functions) && quiet(argument)
        }),
        _ => false,
    }
}

fn is_numeric(left: &Expr, op: &BinaryOperator, right: &Expr) -> bool {
    use BinaryOperator::*;
    let interval = |e: &Expr| matches!(e, Expr::Interval(_));
    match op {
        Plus | Minus => !interval(left) && !interval(right),
        Multiply | Divide | Modulo | MyIntegerDivide => true,
        Eq | NotEq | Lt | LtEq | Gt | GtEq | Spaceship | And | Or => true,
        BitwiseAnd | BitwiseOr | BitwiseXor => true,
        _ => false,
    }
}

fn of_call<'d>(
    function: &Function,
    definition: &impl Fn(&Expr) -> Option<&'d TableDefinition>,
) -> Option<Comparison> {
    let name = builtin_name(function)?;
    let is = |list: &[&str]| is_one_of(&name.value, list);
    if is(&NUMERIC) {
        return Some(Comparison::Value);
    }
    let [argument] = plain_arguments(function)?;
    match of_column(definition(argument)?, column_of(argument)?)? {
        text @ Comparison::Text(_) => is(&["LOWER", "UPPER", "LCASE", "UCASE"]).then_some(text),
        Comparison::Value => is(&["DATE"]).then_some(Comparison::Value),
        _ => None,
    }
}

pub(crate) fn of_column(definition: &TableDefinition, name: &str) -> Option<Comparison> {
    let column = definition.column(name)?;
    Some(match column.base_type() {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "double" | "date"
        | "datetime" | "time" | "year" => Comparison::Value,
        "float" => Comparison::Float,
        "enum" | "set" | "bit" => Comparison::Number,
        "timestamp" => Comparison::Timestamp,
        // MariaDB sorts these with their padding spaces but computes their weights without.
        "char" if column.collation.contains("nopad") => return None,
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext"
            if !column.collation.is_empty() =>
        {
            Comparison::Text(column.collation.clone())
        }
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => {
            Comparison::Bytes
        }
        _ => return None,
    })
}
