//! Translates UPDATE and DELETE of one table.

use super::scope::{PgBinding, Scope, Translator};
use super::types::{Type, Typed};
use crate::column::{Kind, PgColumn};
use crate::conversion::{ClockZone, PgConversion};
use crate::names::quote_table;
use crate::syntax::{Expr, Select, Source, TableFactor};
use crate::{Obstacle, PgTable};
use catalog::SameName;
use std::rc::Rc;

/// The alias of the changed table.
const TARGET: &str = "t0";

fn reads_any(expr: &Expr, columns: &[&PgColumn]) -> bool {
    match expr {
        Expr::Column(_, name) => columns.iter().any(|column| column.name.is_name(name)),
        Expr::InQuery(..) | Expr::Exists(_) | Expr::Subquery(_) => !columns.is_empty(),
        _ => expr
            .operands()
            .into_iter()
            .any(|operand| reads_any(operand, columns)),
    }
}

impl Translator<'_> {
    /// Makes the changed table visible, and returns it with the condition on its rows.
    fn target(&mut self, block: &Select) -> Result<(Rc<PgTable>, String), Obstacle> {
        let [
            Source {
                relation: TableFactor::Table(name),
                alias,
                ..
            },
        ] = &block.sources[..]
        else {
            return Err("a write with a join".into());
        };
        let table = self.table(name)?;
        let relations = vec![self.visible(&table, alias.as_ref(), TARGET)];
        self.scopes.push(Scope {
            relations,
            ..Scope::default()
        });
        let filter = block
            .filter
            .as_ref()
            .map_or(Ok("true".to_string()), |filter| self.condition(filter))?;
        let condition = format!("{} AND {filter}", table.version_check());
        Ok((table, condition))
    }

    /// Returns the derived table `old` with the locked rows and their `values`, and the condition that joins
    /// it to the changed table.
    fn locked_rows(
        &mut self,
        block: &Select,
        table: &PgTable,
        condition: &str,
        values: &[String],
    ) -> Result<String, Obstacle> {
        let key = table.primary_key_of(TARGET);
        if key.is_empty() {
            return Err("this write on a table without a primary key".into());
        }
        let keys = key
            .iter()
            .enumerate()
            .map(|(n, sql)| format!("{sql} AS k{n}"));
        let values = values
            .iter()
            .enumerate()
            .map(|(n, sql)| format!("{sql} AS v{n}"));
        let join = key
            .iter()
            .enumerate()
            .map(|(n, sql)| format!("{sql} = old.k{n}"));
        Ok(format!(
            "(SELECT {} FROM {} {TARGET} WHERE {condition}{}{} FOR UPDATE) old WHERE {}",
            Vec::from_iter(keys.chain(values)).join(", "),
            quote_table(&table.name),
            self.row_order_by(block)?,
            self.limit(block.limit, None)?,
            Vec::from_iter(join).join(" AND ")
        ))
    }

    /// Returns the number of changed rows, as text. It fails if a row was missed while waiting for a lock.
    fn checked_count(
        &mut self,
        block: &Select,
        table: &PgTable,
        condition: &str,
    ) -> Result<String, Obstacle> {
        Ok(format!(
            "shardwright_sys.all_locked(count(*), \
             (SELECT count(*) FROM (SELECT FROM {} {TARGET} WHERE {condition}{}) s))::text",
            quote_table(&table.name),
            self.limit(block.limit, None)?
        ))
    }

    pub(super) fn delete(&mut self, block: &Select) -> Result<String, Obstacle> {
        let (table, condition) = self.target(block)?;
        let rows = match block.limit {
            Some(_) => format!(
                "USING {}",
                self.locked_rows(block, &table, &condition, &[])?
            ),
            None => format!("WHERE {condition}"),
        };
        Ok(format!(
            "WITH d AS (DELETE FROM {} {TARGET} {rows} RETURNING 1) SELECT {} FROM d",
            quote_table(&table.name),
            self.checked_count(block, &table, &condition)?
        ))
    }

    pub(super) fn update(&mut self, block: &Select, targets: &[Expr]) -> Result<String, Obstacle> {
        let (table, condition) = self.target(block)?;
        if table.has_checks {
            return Err("a CHECK constraint".into());
        }
        let mut columns = Vec::<&PgColumn>::new();
        let mut values = Vec::new();
        for (target, value) in targets.iter().zip(block.item_expressions()) {
            let position = match target {
                Expr::Column(_, name) => table.position(name),
                _ => None,
            };
            let position = position.ok_or("this assignment")?;
            let column = &table.columns[position];
            // A server checks unique keys row by row, and sees the earlier assignments.
            let is_unique = table
                .unique_keys()
                .flat_map(|key| &key.parts)
                .any(|part| part.column == position);
            if is_unique
                || column.is_auto_increment
                || columns.contains(&column)
                || reads_any(value, &columns)
            {
                return Err(Obstacle(format!(
                    "the assignment to {}, whose order matters",
                    column.name
                )));
            }
            values.push(self.stored(column, value)?);
            columns.push(column);
        }
        let old = Vec::from_iter(
            columns
                .iter()
                .map(|column| format!("{TARGET}.{}", column.quoted())),
        );
        let differs = |new: &[String]| {
            let pairs = new
                .iter()
                .enumerate()
                .map(|(n, new)| format!("{new} IS DISTINCT FROM old.v{n}"));
            Vec::from_iter(pairs).join(" OR ")
        };
        let mut assignments = Vec::from_iter(
            columns
                .iter()
                .zip(&values)
                .map(|(c, value)| format!("{} = {value}", c.quoted())),
        );
        for column in table
            .columns
            .iter()
            .filter(|c| c.is_touched_on_update && !columns.contains(c))
        {
            let name = column.quoted();
            let now = self.stored_now(column, None)?;
            assignments.push(format!(
                "{name} = CASE WHEN {} THEN {now} ELSE {TARGET}.{name} END",
                differs(&values)
            ));
        }
        Ok(format!(
            "WITH u AS (UPDATE {} {TARGET} SET {} FROM {} RETURNING {} AS is_changed) \
             SELECT {}, (count(*) FILTER (WHERE is_changed))::text FROM u",
            quote_table(&table.name),
            assignments.join(", "),
            self.locked_rows(block, &table, &condition, &old)?,
            differs(&old),
            self.checked_count(block, &table, &condition)?
        ))
    }

    /// Returns the current time for a column; `precision` defaults to the column's.
    fn stored_now(
        &mut self,
        column: &PgColumn,
        precision: Option<u32>,
    ) -> Result<String, Obstacle> {
        match column.kind {
            Kind::DateTime { fraction } | Kind::Timestamp { fraction }
                if precision.is_none_or(|p| p <= fraction) =>
            {
                let zone = match column.kind {
                    Kind::Timestamp { .. } => ClockZone::Utc,
                    _ => ClockZone::Session,
                };
                self.bind(PgBinding::Now(precision.unwrap_or(fraction), zone))
            }
            _ => Err(Obstacle(format!(
                "the current time in column {}",
                column.name
            ))),
        }
    }

    /// Returns the new value of a column. It fails at runtime where a server would round it or refuse it.
    fn stored(&mut self, column: &PgColumn, value: &Expr) -> Result<String, Obstacle> {
        let kind = &column.kind;
        match value {
            Expr::Value(value) => {
                let text = self.bind(PgBinding::Value(
                    *value,
                    PgConversion::Store(Box::new(column.clone())),
                ))?;
                return Ok(kind.parse_text(&text));
            }
            Expr::Null => return Ok(kind.parse_text("NULL")),
            Expr::Call {
                name, arguments, ..
            } if name == "NOW" || name == "CURRENT_TIMESTAMP" => {
                let precision = self.precision(arguments)?;
                return self.stored_now(column, Some(precision));
            }
            _ => {}
        }
        let Typed {
            sql, kind: given, ..
        } = self.value(value)?;
        let checked = match (kind, &given) {
            _ if column.needs_server => None,
            (Kind::Integer { min, max }, Type::Integer { .. }) => {
                Some(format!("shardwright_sys.within({sql}, {min}, {max})"))
            }
            (
                Kind::Decimal {
                    scale,
                    is_unsigned: false,
                    ..
                },
                Type::Integer { .. } | Type::Decimal { .. },
            ) => Some(format!("shardwright_sys.unrounded({sql}, {scale})")),
            (
                Kind::Text {
                    max,
                    counts_bytes,
                    is_fixed: false,
                    collation,
                },
                Type::Text(own),
            ) if own.charset == collation.charset => {
                let limit = if *counts_bytes { max / 4 } else { *max };
                Some(format!("shardwright_sys.fitting({sql}, {limit})"))
            }
            (Kind::DateTime { fraction }, Type::DateTime { fraction: own }) if own <= fraction => {
                Some(sql)
            }
            (Kind::Date, Type::Date) => Some(sql),
            // Servers differ in whether a negative zero survives.
            (Kind::Double, Type::Double) => Some(format!("({sql} + 0)")),
            _ => None,
        };
        let checked = checked
            .ok_or_else(|| Obstacle(format!("the conversion for column {}", column.name)))?;
        Ok(kind.parse_text(&checked))
    }
}
