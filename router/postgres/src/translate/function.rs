//! Translates functions. Each is listed with the types for which its result is known to be MySQL's.

use super::scope::{PgBinding, Translator};
use super::types::{INTEGER_DIGITS, Type, Typed};
use crate::Obstacle;
use crate::argument::Argument;
use crate::conversion::ClockZone;
use crate::syntax::Expr;

/// The aggregate functions that are translated.
const AGGREGATES: [&str; 4] = ["COUNT", "MAX", "MIN", "SUM"];

/// Returns true if the expression has an aggregate function of its own block.
pub(super) fn has_aggregate(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { name, .. } if AGGREGATES.contains(&name.as_str()))
        || expr.operands().into_iter().any(has_aggregate)
}

fn unsupported(name: &str) -> Obstacle {
    Obstacle(format!("the function {name} with these arguments"))
}

impl Translator<'_> {
    pub(super) fn call(
        &mut self,
        name: &str,
        is_distinct: bool,
        arguments: &[Expr],
    ) -> Result<Typed, Obstacle> {
        match (name, arguments) {
            _ if AGGREGATES.contains(&name) => {
                // An aggregate of outer columns belongs to the outer block.
                let own = self.scopes.pop().filter(|scope| scope.grouping.is_some());
                let outer = std::mem::replace(&mut self.scopes, Vec::from_iter(own));
                let done = if self.scopes.is_empty() {
                    Err(unsupported(name))
                } else {
                    self.ungrouped(|t| t.aggregate(name, is_distinct, arguments))
                };
                let own = std::mem::replace(&mut self.scopes, outer).pop();
                self.scopes.push(own.unwrap_or_default());
                done
            }
            ("COALESCE" | "IFNULL", _) => {
                let (all, kind) = self.alternatives(arguments)?;
                Ok(Typed::new(format!("COALESCE({})", all.join(", ")), kind))
            }
            ("IF", [_, _, _]) => self.case(&arguments[..1], &arguments[1..]),
            ("CONCAT", _) => match self.alternatives(arguments)? {
                (all, kind @ Type::Text(_)) => {
                    Ok(Typed::new(format!("({})", all.join(" || ")), kind))
                }
                _ => Err(unsupported(name)),
            },
            ("NOW" | "CURRENT_TIMESTAMP", _) => self.session_now(arguments),
            ("CURDATE", []) => {
                let now = self.session_now(&[])?;
                Ok(Typed::new(format!("({}::date)", now.sql), Type::Date))
            }
            ("DATE_ADD", [date, interval]) => self.date_add(date, "+", interval),
            ("DATE_SUB", [date, interval]) => self.date_add(date, "-", interval),
            (_, [argument]) if !is_distinct && !matches!(argument, Expr::Value(_)) => {
                self.unary(name, argument)
            }
            _ => Err(unsupported(name)),
        }
    }

    fn session_now(&mut self, arguments: &[Expr]) -> Result<Typed, Obstacle> {
        let fraction = self.precision(arguments)?;
        self.execution
            .settings
            .utc_offset_s
            .ok_or("NOW() in a named time zone")?;
        let sql = self.bind(PgBinding::Now(fraction, ClockZone::Session))?;
        Ok(Typed::new(sql, Type::DateTime { fraction }))
    }

    /// Translates `date + INTERVAL ...` or `date - INTERVAL ...`.
    pub(super) fn date_add(
        &mut self,
        date: &Expr,
        sign: &str,
        interval: &Expr,
    ) -> Result<Typed, Obstacle> {
        let refused = || Obstacle::from("date arithmetic on these types");
        let Expr::Interval(amount, unit) = interval else {
            return Err(refused());
        };
        let date = self.value(date)?;
        let amount = self.value(amount)?;
        let sql = format!(
            "shardwright_sys.in_calendar({} {sign} {}::int * interval '1 {unit}')",
            date.sql, amount.sql
        );
        match (date.kind, amount.kind, *unit) {
            (Type::Date, Type::SIGNED, "HOUR" | "MINUTE" | "SECOND") => {
                Ok(Typed::new(sql, Type::DateTime { fraction: 0 }))
            }
            (Type::Date, Type::SIGNED, _) => Ok(Typed::new(format!("({sql}::date)"), Type::Date)),
            (kind @ Type::DateTime { .. }, Type::SIGNED, _) => Ok(Typed::new(sql, kind)),
            _ => Err(refused()),
        }
    }

    /// Returns the argument of NOW().
    pub(super) fn precision(&mut self, arguments: &[Expr]) -> Result<u32, Obstacle> {
        let [Expr::Value(value)] = arguments else {
            return arguments
                .is_empty()
                .then_some(0)
                .ok_or_else(|| unsupported("NOW"));
        };
        self.pin(value.token..value.token + 1)?;
        match self.execution.argument(*value) {
            Argument::Integer(fraction @ 0..=6) => Ok(fraction as u32),
            _ => Err(unsupported("NOW")),
        }
    }

    fn unary(&mut self, name: &str, argument: &Expr) -> Result<Typed, Obstacle> {
        let Typed { sql, kind, .. } = self.value(argument)?;
        let offset_s = self.execution.settings.utc_offset_s;
        let (sql, kind) = match (name, kind, offset_s) {
            ("ABS", Type::SIGNED, _) => (format!("abs({sql}::bigint)"), Type::SIGNED),
            ("ABS", kind @ (Type::Decimal { .. } | Type::Double), _) => {
                (format!("abs({sql})"), kind)
            }
            ("HEX", kind @ (Type::Bytes | Type::Text(_)), _) => {
                let bytes = match kind {
                    Type::Text(own) if own.name.starts_with("utf8") => {
                        format!("convert_to({sql}, 'UTF8')")
                    }
                    Type::Bytes => sql,
                    _ => return Err(unsupported(name)),
                };
                let collation = self
                    .execution
                    .settings
                    .collation
                    .clone()
                    .ok_or_else(|| unsupported(name))?;
                (
                    format!("(upper(encode({bytes}, 'hex') COLLATE \"C\"))"),
                    Type::Text(collation),
                )
            }
            ("CHAR_LENGTH", Type::Text(_), _) => (format!("char_length({sql})"), Type::SIGNED),
            ("DATE", Type::Date | Type::DateTime { .. }, _) => {
                (format!("({sql}::date)"), Type::Date)
            }
            ("YEAR" | "MONTH" | "DAY", Type::Date | Type::DateTime { .. }, _) => {
                (format!("(EXTRACT({name} FROM {sql})::int)"), Type::SIGNED)
            }
            ("UNIX_TIMESTAMP", Type::DateTime { fraction: 0 }, Some(offset_s)) => {
                let seconds = format!("EXTRACT(EPOCH FROM {sql}) - ({offset_s})");
                (
                    format!(
                        "(shardwright_sys.within({seconds}, 1, {})::bigint)",
                        i32::MAX
                    ),
                    Type::SIGNED,
                )
            }
            _ => return Err(unsupported(name)),
        };
        Ok(Typed::new(sql, kind))
    }

    fn aggregate(
        &mut self,
        name: &str,
        is_distinct: bool,
        arguments: &[Expr],
    ) -> Result<Typed, Obstacle> {
        let argument = match arguments {
            [] => return Ok(Typed::new("count(*)".to_string(), Type::SIGNED)),
            [argument] => self.value(argument)?,
            _ => return Err(unsupported(name)),
        };
        let sql = &argument.sql;
        let distinct = if is_distinct { "DISTINCT " } else { "" };
        Ok(match (name, &argument.kind, argument.kind.digits()) {
            ("COUNT", ..) if is_distinct => Typed::new(
                format!("count(DISTINCT {})", argument.identity()?),
                Type::SIGNED,
            ),
            ("COUNT", ..) => Typed::new(format!("count({sql})"), Type::SIGNED),
            ("SUM", _, Some((digits, scale))) if digits + scale <= 2 * INTEGER_DIGITS => {
                let kind = Type::Decimal {
                    digits: digits + INTEGER_DIGITS,
                    scale,
                };
                Typed::new(format!("(sum({distinct}{sql})::numeric)"), kind)
            }
            ("MIN" | "MAX", Type::Text(_) | Type::Bytes, _) if argument.members.is_empty() => {
                let mut order = vec![argument.order(name == "MAX")?];
                order.extend(self.scope().row_order());
                Typed::new(
                    format!("shardwright_sys.first({sql} ORDER BY {})", order.join(", ")),
                    argument.kind,
                )
            }
            ("MIN" | "MAX", kind, digits)
                if digits.is_some()
                    || matches!(
                        kind,
                        Type::Double | Type::Date | Type::DateTime { .. } | Type::Time
                    ) =>
            {
                Typed::new(format!("{name}({sql})"), argument.kind)
            }
            _ => return Err(unsupported(name)),
        })
    }
}
