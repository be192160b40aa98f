//! Generates benchmark rows from the queries, because random rows would satisfy none of their many
//! predicates.
//!
//! Each query gets a few samples. A sample has one row per table reference, with matching join columns and
//! values taken from the query's literals. The last samples have flaws: they violate some predicates, which
//! the query must detect.

use super::conditions::{self, ColumnPos, Conditions};
use super::tables::{Column, Table};
use crate::query::random::Rng;
use std::collections::BTreeMap;

/// Samples per query, and how many of them satisfy all predicates.
const SAMPLES: usize = 5;
const FLAWLESS: usize = 3;
/// The size of the id range that a sample has in each table.
const IDS: usize = 64;

/// TPC-DS queries rely on each month having one sequence number.
const MONTHS: &str =
    "UPDATE date_dim SET d_month_seq = (d_year - 1900) * 12 + d_moy - 1 WHERE d_year > 1900";

type Row = Vec<Option<String>>;

struct Sample<'a> {
    tables: &'a [Table],
    conditions: &'a Conditions,
    /// The index of this sample among the samples of all queries.
    number: usize,
    /// The percentage of predicates that the sample violates.
    flaws: usize,
    rng: Rng,
}

impl Sample<'_> {
    fn table(&self, table_ref: usize) -> &Table {
        &self.tables[self.conditions.uses[table_ref].table]
    }

    /// Returns a value for a column without a predicate. The dimension rows of a sample share these values,
    /// so that query blocks joined by name or brand match.
    fn any_value(&mut self, column: &Column, is_fact: bool, may_be_null: bool) -> Option<String> {
        let name_hash = column
            .name
            .bytes()
            .fold(self.number, |n, b| (n * 31 + usize::from(b)) % 1_000_003);
        let seed = if is_fact {
            self.rng.below(1 << 30)
        } else {
            name_hash
        };
        let mut rng = Rng::new(seed as u64);
        let is_id = column.name.ends_with("_sk") || column.name.ends_with("_id");
        Some(match column.length {
            _ if may_be_null && rng.chance(4) => return None,
            Some(length) => {
                let text = format!("{}{}", rng.pick(&["a", "B", "c", "D"]), rng.below(300));
                text[..length.min(text.len())].to_string()
            }
            None if is_id => (self.number * IDS).to_string(),
            None if column.kind == "date" => {
                format!("{}-0{}-15", 1998 + rng.below(5), 1 + rng.below(9))
            }
            None if column.kind.starts_with("decimal") => {
                format!("{}.{}", rng.below(200), rng.below(100))
            }
            // A TPC-DS query requires that only one row has the third day of a month.
            None => (4 + rng.below(12)).to_string(),
        })
    }

    fn row(&mut self, table_ref: usize) -> Row {
        let tables = self.tables;
        let conditions = self.conditions;
        let table = &tables[conditions.uses[table_ref].table];
        let mut row = Vec::new();
        for (n, column) in table.columns.iter().enumerate() {
            let candidates = conditions.values.get(&(table_ref, n));
            let is_fact_key = table.fact_key().is_some_and(|k| k.name == column.name);
            let may_be_null =
                column.is_nullable && !is_fact_key && (candidates.is_none() || self.flaws > 0);
            row.push(
                match candidates.filter(|v| !v.is_empty() && !self.rng.chance(self.flaws)) {
                    // Using the same index in all lists keeps the predicates of one OR branch together.
                    Some(values) => values[self.number % values.len()].clone(),
                    None => self.any_value(column, table.fact_key().is_some(), may_be_null),
                },
            );
        }
        row
    }

    /// Assigns ids. Equal dimension rows share an id; the first gets the id that fact rows reference unless
    /// they are joined.
    fn assign_ids(&self, rows: &mut [Row]) {
        let mut seen: BTreeMap<&str, Vec<Row>> = BTreeMap::new();
        for (table_ref, row) in rows.iter_mut().enumerate() {
            let table = self.table(table_ref);
            let known = seen.entry(&table.name).or_default();
            let position = known.iter().position(|r| r == row).unwrap_or(known.len());
            known.push(row.clone());
            if let Some(key) = single_column_key(table) {
                row[key] = Some((self.number * IDS + position).to_string());
            }
        }
    }

    /// Gives joined columns the value of the most constrained one: a key, or else a column with a predicate.
    fn join(&mut self, rows: &mut [Row]) {
        let mut joins = self.conditions.joins.clone();
        joins.retain(|_| !self.rng.chance(self.flaws));
        let rank = |column_ref: ColumnPos| {
            let is_key = single_column_key(self.table(column_ref.0)) == Some(column_ref.1);
            let has_predicate = self
                .conditions
                .values
                .get(&column_ref)
                .is_some_and(|v| !v.is_empty());
            (
                is_key,
                has_predicate,
                rows[column_ref.0][column_ref.1].is_some(),
                column_ref,
            )
        };
        let mut source: BTreeMap<ColumnPos, ColumnPos> = BTreeMap::new();
        for _ in 0..joins.len() {
            for (a, b) in &joins {
                let both = [a, b].map(|p| *source.get(p).unwrap_or(p));
                let best = both.into_iter().max_by_key(|p| rank(*p)).unwrap();
                source.extend([(*a, best), (*b, best)]);
            }
        }
        for (to, from) in source {
            rows[to.0][to.1] = rows[from.0][from.1].clone();
        }
    }

    /// Returns a second fact row with the same join values, so that aggregates cover more than one row.
    fn twin(&mut self, table_ref: usize, row: &Row) -> Row {
        let mut twin = self.row(table_ref);
        for column_ref in self.conditions.joins.iter().flat_map(|(a, b)| [a, b]) {
            if column_ref.0 == table_ref {
                twin[column_ref.1].clone_from(&row[column_ref.1]);
            }
        }
        if let Some(key) = single_column_key(self.table(table_ref)) {
            twin[key] = Some((self.number * IDS + IDS - 1 - table_ref).to_string());
        }
        twin
    }

    /// Returns the rows of the sample, each with its table index.
    fn rows(&mut self) -> Vec<(usize, Row)> {
        let uses = &self.conditions.uses;
        let mut rows: Vec<Row> = (0..uses.len()).map(|n| self.row(n)).collect();
        self.assign_ids(&mut rows);
        self.join(&mut rows);
        let mut out = Vec::new();
        for (n, row) in rows.into_iter().enumerate() {
            if uses[n].is_scalar && !self.number.is_multiple_of(SAMPLES) {
                continue;
            }
            if self.table(n).fact_key().is_some() && self.rng.chance(50) {
                out.push((uses[n].table, self.twin(n, &row)));
            }
            out.push((uses[n].table, row));
        }
        out
    }
}

/// The column index of the primary key, if it has exactly one column.
fn single_column_key(table: &Table) -> Option<usize> {
    let is_single = table.columns.iter().filter(|c| c.is_primary).count() == 1;
    table.columns.iter().position(|c| c.is_primary && is_single)
}

/// Returns the statements that load the tables. The output is deterministic.
pub fn inserts(tables: &[Table], queries: &[String]) -> Vec<String> {
    let mut rows_by_table: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for (n, sql) in queries.iter().enumerate() {
        let conditions = conditions::read(tables, sql);
        for round in 0..SAMPLES {
            let number = (n + 1) * SAMPLES + round;
            let mut sample = Sample {
                tables,
                conditions: &conditions,
                number,
                flaws: if round < FLAWLESS { 0 } else { 12 },
                rng: Rng::new(number as u64),
            };
            for (table, row) in sample.rows() {
                let values: Vec<_> = row
                    .iter()
                    .map(|v| mysql_async::Value::from(v.clone()).as_sql(false))
                    .collect();
                rows_by_table
                    .entry(table)
                    .or_default()
                    .push(format!("({})", values.join(",")));
            }
        }
    }
    let insert = |(table, rows): (usize, Vec<String>)| {
        format!(
            "INSERT IGNORE INTO {} VALUES {}",
            tables[table].name,
            rows.join(",")
        )
    };
    let mut out: Vec<String> = rows_by_table.into_iter().map(insert).collect();
    if tables.iter().any(|t| t.name == "date_dim") {
        out.push(MONTHS.to_string());
    }
    out
}
