//! Translates expressions.

use super::scope::{PgBinding, Translator};
use super::types::{INTEGER_DIGITS, Type, Typed};
use crate::Obstacle;
use crate::argument::{Argument, Constant, Prefix};
use crate::collation::PgCollation;
use crate::conversion::{DECIMAL_DIGITS, DECIMAL_SCALE, DOUBLE_DIGITS, PgConversion};
use crate::syntax::{Expr, Select};
use sql::ObjectName;

/// The limits of DECIMAL, beyond which a server rounds.
const DIGITS_MAX: u32 = 65;
const SCALE_MAX: u32 = 30;
const DECIMAL: Type = Type::Decimal {
    digits: DECIMAL_DIGITS,
    scale: DECIMAL_SCALE,
};

type Translated = Result<Typed, Obstacle>;

fn boolean(sql: String) -> Translated {
    Ok(Typed::new(format!("({sql})"), Type::Bool))
}

/// Returns the literal or parameter that `expr` is, and its explicit collation.
fn value_of(expr: &Expr) -> Option<(Constant, Option<&str>)> {
    match expr {
        Expr::Value(value) => Some((*value, None)),
        Expr::Collate(inner, collation) => Some((value_of(inner)?.0, Some(collation))),
        _ => None,
    }
}

impl Translator<'_> {
    pub(crate) fn condition(&mut self, expr: &Expr) -> Result<String, Obstacle> {
        self.expression(expr)?.into_condition()
    }

    pub(super) fn value(&mut self, expr: &Expr) -> Translated {
        self.expression(expr).map(Typed::into_value)
    }

    fn expression(&mut self, expr: &Expr) -> Translated {
        let is_key = self
            .scope()
            .grouping
            .as_ref()
            .is_some_and(|g| g.keys.contains(expr));
        if is_key && !matches!(expr, Expr::Column(..)) {
            let key = self.ungrouped(|t| t.value(expr))?;
            return Ok(self.group_value(key));
        }
        match expr {
            Expr::Value(value) => self.constant(*value),
            Expr::Null => Ok(Typed::new("NULL".to_string(), Type::Null)),
            Expr::Bool(value) => boolean(value.to_string()),
            Expr::Column(table, name) => self.column(table.as_ref(), name),
            Expr::Negative(operand) => self.negative(operand),
            Expr::Not(operand) => boolean(format!("NOT {}", self.condition(operand)?)),
            Expr::Logical(operator, all) => {
                let all: Result<Vec<_>, _> =
                    all.iter().map(|operand| self.condition(operand)).collect();
                boolean(all?.join(&format!(" {operator} ")))
            }
            Expr::Arithmetic(operator, both) => self.arithmetic(operator, both),
            Expr::Comparison(operator, both) => self.comparison(operator, &both[0], &both[1]),
            Expr::IsNull(operand) => boolean(format!("{} IS NULL", self.expression(operand)?.sql)),
            Expr::Between(all) => {
                let all = self.compared(&Vec::from_iter(all.iter()))?;
                let all = all
                    .iter()
                    .map(Typed::comparable)
                    .collect::<Result<Vec<_>, _>>()?;
                boolean(format!("{} BETWEEN {} AND {}", all[0], all[1], all[2]))
            }
            Expr::Like(both) => self.like(both),
            Expr::In(operand, list) => self.in_list(operand, list),
            Expr::InQuery(operand, query) => self.in_query(operand, query),
            Expr::Exists(query) => boolean(format!("EXISTS ({})", self.block(query)?.0)),
            Expr::Subquery(query) => match self.subquery(query)? {
                (_, column) if !column.members.is_empty() => {
                    Err("an ENUM column in a subquery".into())
                }
                (sql, column) => Ok(Typed::new(format!("({sql})"), column.kind)),
            },
            Expr::Case(conditions, results) => self.case(conditions, results),
            Expr::Call {
                name,
                is_distinct,
                arguments,
            } => self.call(name, *is_distinct, arguments),
            Expr::Row(_) | Expr::Collate(..) => Err("a row constructor or COLLATE".into()),
            Expr::Interval(..) => Err("INTERVAL in this position".into()),
            Expr::Unknown(tokens) => {
                let text = String::from_utf8_lossy(super::text_of(self.execution, tokens));
                let word = text
                    .split(|c: char| !c.is_alphanumeric() && c != '_')
                    .find(|w| w.starts_with(char::is_alphabetic));
                Err(Obstacle(format!(
                    "the syntax of the expression with {}",
                    word.unwrap_or("constants")
                )))
            }
        }
    }

    fn in_query(&mut self, operand: &Expr, query: &Select) -> Translated {
        let (sql, mut column) = self.subquery(query)?;
        column.sql = "q.c0".to_string();
        let operand = self.beside(operand, &column.kind)?;
        operand.kind.common(&column.kind)?;
        boolean(format!(
            "{} IN (SELECT {} FROM ({sql}) q)",
            operand.identity()?,
            column.identity()?
        ))
    }

    fn negative(&mut self, operand: &Expr) -> Translated {
        match self.value(operand)? {
            Typed {
                sql,
                kind: kind @ Type::Decimal { .. },
                ..
            } => Ok(Typed::new(format!("(- {sql})"), kind)),
            Typed {
                sql,
                kind: Type::Integer { is_wide: false, .. },
                ..
            } => Ok(Typed::new(format!("(- {sql}::bigint)"), Type::SIGNED)),
            _ => Err("a minus sign before this type".into()),
        }
    }

    /// Runs `translate` for the single rows of a group.
    pub(super) fn ungrouped<T>(&mut self, translate: impl FnOnce(&mut Self) -> T) -> T {
        let grouping = self.scope().grouping.take();
        let done = translate(self);
        self.scope().grouping = grouping;
        done
    }

    /// Returns the value that represents a grouping key. Equal strings may be spelled differently, and a
    /// server usually returns the first one.
    fn group_value(&mut self, mut key: Typed) -> Typed {
        if matches!(key.kind, Type::Text(_)) {
            let mut order = self.scope().row_order();
            order.push(key.sql.clone());
            key.sql = format!(
                "shardwright_sys.first({} ORDER BY {})",
                key.sql,
                order.join(", ")
            );
        }
        key
    }

    fn column(&mut self, table: Option<&ObjectName>, name: &str) -> Translated {
        let scope = self.scope();
        let found = scope
            .column(table, name)?
            .map(|(relation, c)| (relation.key_columns.clone(), c.clone()));
        if let Some(aliased) = scope.alias(name).filter(|_| table.is_none()).cloned() {
            let aliases = std::mem::take(&mut scope.aliases);
            let both = self.expression(&aliased).and_then(|aliased| match found {
                Some(_) if self.column(table, name)?.sql != aliased.sql => {
                    Err(Obstacle(format!("the ambiguous alias {name}")))
                }
                _ => Ok(aliased),
            });
            self.scope().aliases = aliases;
            return both;
        }
        let Some((key_columns, mut column)) = found else {
            return self.outer_column(table, name);
        };
        let Some(grouping) = &scope.grouping else {
            return Ok(column);
        };
        if grouping.translated.contains(&column.sql) {
            return Ok(self.group_value(column));
        }
        if key_columns.is_empty()
            || !key_columns
                .iter()
                .all(|key| grouping.translated.contains(key))
        {
            return Err(Obstacle(format!(
                "the column {name}, which is neither grouped nor aggregated"
            )));
        }
        column.sql = format!("shardwright_sys.first({})", column.sql);
        Ok(column)
    }

    fn outer_column(&self, table: Option<&ObjectName>, name: &str) -> Translated {
        for scope in self.scopes.iter().rev().skip(1) {
            let is_alias = table.is_none() && scope.alias(name).is_some();
            match scope.column(table, name)? {
                Some((_, column)) if scope.grouping.is_none() && !is_alias => {
                    return Ok(column.clone());
                }
                None if !is_alias => {}
                _ => break,
            }
        }
        Err(Obstacle(format!("the reference to {name}")))
    }

    pub(super) fn parameter(
        &mut self,
        value: Constant,
        conversion: PgConversion,
        kind: Type,
    ) -> Translated {
        Ok(Typed::new(
            self.bind(PgBinding::Value(value, conversion))?,
            kind,
        ))
    }

    /// Translates a literal or parameter with its own type.
    fn constant(&mut self, value: Constant) -> Translated {
        let collation = self
            .execution
            .settings
            .collation
            .clone()
            .filter(|_| value.prefix == Prefix::None);
        match (self.execution.argument(value), collation) {
            (Argument::Null, _) => Ok(Typed::new("NULL".to_string(), Type::Null)),
            (Argument::Integer(_), _) => self.parameter(value, PgConversion::Integer, Type::SIGNED),
            (Argument::Unsigned(_), _) => self.parameter(
                value,
                PgConversion::Number,
                Type::Integer {
                    is_unsigned: true,
                    is_wide: true,
                },
            ),
            (Argument::Decimal(_), _) => self.parameter(value, PgConversion::Number, DECIMAL),
            (Argument::Double(_), _) => self.parameter(value, PgConversion::Double, Type::Double),
            (Argument::Text(_), Some(collation)) => self.parameter(
                value,
                PgConversion::Text(collation.charset),
                Type::Text(collation),
            ),
            _ => Err("a constant of this type".into()),
        }
    }

    /// Returns how a constant is compared with a value of type `other`.
    fn conversion(&self, expr: &Expr, other: &Type) -> Option<(Constant, PgConversion, Type)> {
        use Argument::{Decimal, Integer, Null, Text, Unsigned};
        let (value, collation) = value_of(expr)?;
        let is_own = |name| PgCollation::of(name).is_some_and(|c| *other == Type::Text(c));
        collation.is_none_or(is_own).then_some(())?;
        let conversion = match (other, self.execution.argument(value)) {
            (Type::Integer { is_wide: false, .. }, Integer(_) | Unsigned(_) | Text(_) | Null) => {
                PgConversion::Integer
            }
            (
                Type::Integer { .. } | Type::Decimal { .. },
                Integer(_) | Unsigned(_) | Decimal(_) | Null,
            ) => PgConversion::Number,
            (Type::Decimal { digits, scale }, Text(_)) if digits + scale <= DOUBLE_DIGITS => {
                PgConversion::Number
            }
            (Type::Double, _) => PgConversion::Double,
            (Type::Text(collation), _) => PgConversion::Text(collation.charset),
            (Type::Bytes, _) => PgConversion::Bytes,
            (Type::Date | Type::DateTime { .. }, _) => PgConversion::DateTime,
            (Type::Time, _) => PgConversion::Time,
            (Type::Uuid, _) => PgConversion::Uuid,
            _ => return None,
        };
        Some((value, conversion, other.clone()))
    }

    /// Translates an expression that is compared with a value of type `other`.
    fn beside(&mut self, expr: &Expr, other: &Type) -> Translated {
        match self.conversion(expr, other) {
            Some((value, conversion, kind)) => self.parameter(value, conversion, kind),
            None => self.value(expr),
        }
    }

    /// Translates operands that are compared with each other. Constants take the type of the others.
    fn compared(&mut self, operands: &[&Expr]) -> Result<Vec<Typed>, Obstacle> {
        let mut kind = Type::Null;
        let mut all = Vec::new();
        // A date compares as its midnight on both servers.
        let widened = |kind: &Type| {
            if *kind == Type::Date {
                Type::DateTime { fraction: 0 }
            } else {
                kind.clone()
            }
        };
        for operand in operands {
            let typed = value_of(operand)
                .is_none()
                .then(|| self.value(operand))
                .transpose()?;
            kind = typed
                .as_ref()
                .map_or(Ok(kind.clone()), |typed| kind.common(&widened(&typed.kind)))?;
            all.push(typed);
        }
        let mut out = Vec::new();
        for (typed, operand) in all.into_iter().zip(operands) {
            let typed = typed.map_or_else(|| self.beside(operand, &kind), Ok)?;
            kind = kind.common(&widened(&typed.kind))?;
            out.push(typed);
        }
        Ok(out)
    }

    fn comparison(&mut self, operator: &str, left: &Expr, right: &Expr) -> Translated {
        if let (Expr::Row(left), Expr::Row(right), "=") = (left, right, operator) {
            let pairs = left
                .iter()
                .zip(right)
                .map(|(a, b)| Ok(self.comparison("=", a, b)?.sql));
            return boolean(pairs.collect::<Result<Vec<_>, Obstacle>>()?.join(" AND "));
        }
        let key = if operator.starts_with(['<', '>']) && operator != "<>" {
            Typed::comparable
        } else {
            Typed::identity
        };
        let both = self.compared(&[left, right])?;
        let left = key(&both[0])?;
        let right = key(&both[1])?;
        if operator.starts_with("IS") {
            // Unlike IS NOT DISTINCT FROM, this can use an index.
            return boolean(format!(
                "{left} = {right} AND {left} IS NOT NULL AND {right} IS NOT NULL OR {left} IS NULL AND \
                 {right} IS NULL"
            ));
        }
        boolean(format!("{left} {operator} {right}"))
    }

    fn like(&mut self, [text, pattern]: &[Expr; 2]) -> Translated {
        let both = self.compared(&[text, pattern])?;
        match &both[0].kind {
            Type::Text(c)
                if c.has_key()
                    && value_of(pattern).is_some()
                    && !self.execution.settings.mode.no_backslash_escapes =>
            {
                boolean(format!(
                    "{} LIKE {}",
                    c.fold(&both[0].sql),
                    c.fold_pattern(&both[1].sql)
                ))
            }
            _ => Err("LIKE with these types or this collation".into()),
        }
    }

    fn in_list(&mut self, operand: &Expr, list: &[Expr]) -> Translated {
        if matches!(operand, Expr::Row(_)) {
            let all = list
                .iter()
                .map(|row| Ok(self.comparison("=", operand, row)?.sql));
            return boolean(all.collect::<Result<Vec<_>, Obstacle>>()?.join(" OR "));
        }
        let typed = self.value(operand)?;
        let constants: Option<Vec<_>> = list
            .iter()
            .map(|expr| self.conversion(expr, &typed.kind))
            .collect();
        let constants = constants
            .filter(|all| value_of(operand).is_none() && all.iter().all(|c| c.1 == all[0].1));
        if let Some(all @ [(_, conversion, _), ..]) = constants.as_deref() {
            let array = self.bind(PgBinding::List(
                all.iter().map(|c| c.0).collect(),
                conversion.clone(),
            ))?;
            let array = match &typed.kind {
                Type::Text(collation) => format!(
                    "ARRAY(SELECT {} FROM unnest({array}) v)",
                    collation.key("v")
                ),
                _ => array,
            };
            return boolean(format!("{} = ANY({array})", typed.identity()?));
        }
        let all = self.compared(&Vec::from_iter([operand].into_iter().chain(list)))?;
        let all = all
            .iter()
            .map(Typed::identity)
            .collect::<Result<Vec<_>, _>>()?;
        boolean(format!("{} IN ({})", all[0], all[1..].join(", ")))
    }

    fn arithmetic(&mut self, operator: &str, [left, right]: &[Expr; 2]) -> Translated {
        if matches!((operator, right), ("+" | "-", Expr::Interval(..))) {
            return self.date_add(left, operator, right);
        }
        let left = self.value(left)?;
        let right = self.value(right)?;
        let sql = |kind: &str| format!("({}::{kind} {operator} {}::{kind})", left.sql, right.sql);
        let is_double = |kind: &Type| matches!(*kind, Type::Double | Type::SIGNED);
        match (
            &left.kind,
            &right.kind,
            left.kind.digits().zip(right.kind.digits()),
        ) {
            _ if operator == "/" => Err("a division, whose digits differ".into()),
            (&Type::SIGNED, &Type::SIGNED, _) => Ok(Typed::new(sql("bigint"), Type::SIGNED)),
            _ if operator == "%" => Err("a remainder of this type".into()),
            (Type::Integer { is_unsigned: a, .. }, Type::Integer { is_unsigned: b, .. }, _)
                if *a || *b =>
            {
                let sql = format!(
                    "shardwright_sys.within({}, 0, {})",
                    sql("numeric"),
                    u64::MAX
                );
                Ok(Typed::new(
                    sql,
                    Type::Integer {
                        is_unsigned: true,
                        is_wide: true,
                    },
                ))
            }
            (Type::Integer { .. }, Type::Integer { .. }, _) => {
                Err("arithmetic on these types".into())
            }
            (.., Some(((a, x), (b, y)))) => {
                let (digits, scale) = if operator == "*" {
                    (a + b, x + y)
                } else {
                    (a.max(b) + 1, x.max(y))
                };
                if digits + scale > DIGITS_MAX || scale > SCALE_MAX {
                    return Err("a DECIMAL result that may be rounded".into());
                }
                Ok(Typed::new(sql("numeric"), Type::Decimal { digits, scale }))
            }
            (a, b, _) if is_double(a) && is_double(b) => {
                Ok(Typed::new(sql("float8"), Type::Double))
            }
            _ => Err("arithmetic on these types".into()),
        }
    }

    /// Translates the possible results of an expression, and returns their common type.
    pub(super) fn alternatives(
        &mut self,
        results: &[Expr],
    ) -> Result<(Vec<String>, Type), Obstacle> {
        let mut kind = Type::Null;
        let mut all = vec![String::new(); results.len()];
        // String constants come last, because they take the collation of a column.
        for takes_constants in [false, true] {
            let results = results.iter().zip(&mut all);
            for (result, sql) in
                results.filter(|(result, _)| value_of(result).is_some() == takes_constants)
            {
                let typed = match kind {
                    Type::Text(_) => self.beside(result, &kind)?,
                    _ => self.value(result)?,
                };
                kind = kind.common(&typed.kind)?;
                *sql = typed.sql;
            }
        }
        match kind {
            Type::Decimal { digits, scale } if digits + scale > DIGITS_MAX => {
                Err("a DECIMAL result that may be rounded".into())
            }
            // Integers of both signs can become a DECIMAL.
            Type::Integer {
                is_wide: true,
                is_unsigned: false,
            } => Ok((
                all,
                Type::Decimal {
                    digits: INTEGER_DIGITS,
                    scale: 0,
                },
            )),
            Type::Stored(_) | Type::Null => Err("a choice between values of this type".into()),
            kind => Ok((all, kind)),
        }
    }

    pub(super) fn case(&mut self, conditions: &[Expr], results: &[Expr]) -> Translated {
        let (results, kind) = self.alternatives(results)?;
        let mut sql = String::from("(CASE");
        for (condition, result) in conditions.iter().zip(&results) {
            sql += &format!(" WHEN {} THEN {result}", self.condition(condition)?);
        }
        let otherwise = results.last().map_or("NULL", String::as_str);
        Ok(Typed::new(format!("{sql} ELSE {otherwise} END)"), kind))
    }
}
