//! Rows for a benchmark, made from its queries: rows by chance would pass none of their many conditions.
//!
//! Each query gets a few samples. A sample has a row for each table that the query names, joined as it asks
//! and with values from its literals. The last samples have flaws, which a query must notice.

use super::conditions::{self, Conditions, Place};
use super::tables::{Column, Table};
use crate::random::Rng;
use std::collections::BTreeMap;

/// Samples of a query, and how many of them are without flaws.
const SAMPLES: usize = 5;
const FLAWLESS: usize = 3;
/// Ids that a sample has for each table.
const IDS: usize = 64;

/// Queries of TPC-DS rely on one number for each month.
const MONTHS: &str =
    "UPDATE date_dim SET d_month_seq = (d_year - 1900) * 12 + d_moy - 1 WHERE d_year > 1900";

type Row = Vec<Option<String>>;

struct Sample<'a> {
    tables: &'a [Table],
    conditions: &'a Conditions,
    /// Among all samples.
    number: usize,
    /// Of a hundred conditions, so many are not met.
    flaws: usize,
    rng: Rng,
}

impl Sample<'_> {
    fn table(&self, of_use: usize) -> &Table {
        &self.tables[self.conditions.uses[of_use].table]
    }

    /// A value that no condition asks for. Dimensions of a sample agree in them, so that blocks of a query
    /// that are joined by names or brands find each other.
    fn any_value(&mut self, column: &Column, is_fact: bool, may_be_null: bool) -> Option<String> {
        let of_name = column
            .name
            .bytes()
            .fold(self.number, |n, b| (n * 31 + usize::from(b)) % 1_000_003);
        let seed = if is_fact {
            self.rng.below(1 << 30)
        } else {
            of_name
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
            // A query of TPC-DS needs the only row of a third day of a month.
            None => (4 + rng.below(12)).to_string(),
        })
    }

    fn row(&mut self, of_use: usize) -> Row {
        let (tables, conditions) = (self.tables, self.conditions);
        let table = &tables[conditions.uses[of_use].table];
        let mut row = Vec::new();
        for (n, column) in table.columns.iter().enumerate() {
            let asked = conditions.values.get(&(of_use, n));
            let is_fact_key = table.fact_key().is_some_and(|k| k.name == column.name);
            let may_be_null =
                column.is_nullable && !is_fact_key && (asked.is_none() || self.flaws > 0);
            row.push(
                match asked.filter(|v| !v.is_empty() && !self.rng.chance(self.flaws)) {
                    // The same position in all lists keeps the parts of an OR together.
                    Some(values) => values[self.number % values.len()].clone(),
                    None => self.any_value(column, table.fact_key().is_some(), may_be_null),
                },
            );
        }
        row
    }

    /// Equal rows of a dimension get one id; the first has the id that facts refer to unless they are joined.
    fn give_ids(&self, rows: &mut [Row]) {
        let mut seen: BTreeMap<&str, Vec<Row>> = BTreeMap::new();
        for (of_use, row) in rows.iter_mut().enumerate() {
            let table = self.table(of_use);
            let known = seen.entry(&table.name).or_default();
            let position = known.iter().position(|r| r == row).unwrap_or(known.len());
            known.push(row.clone());
            if let Some(key) = own_key(table) {
                row[key] = Some((self.number * IDS + position).to_string());
            }
        }
    }

    /// Joined columns take the value of the one that has most to say: a key, or one with a condition.
    fn join(&mut self, rows: &mut [Row]) {
        let mut joins = self.conditions.joins.clone();
        joins.retain(|_| !self.rng.chance(self.flaws));
        let rank = |place: Place| {
            let is_key = own_key(self.table(place.0)) == Some(place.1);
            let is_asked = self
                .conditions
                .values
                .get(&place)
                .is_some_and(|v| !v.is_empty());
            (is_key, is_asked, rows[place.0][place.1].is_some(), place)
        };
        let mut source: BTreeMap<Place, Place> = BTreeMap::new();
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

    /// A second fact with the same partners, so that sums add something up.
    fn twin(&mut self, of_use: usize, row: &Row) -> Row {
        let mut twin = self.row(of_use);
        for place in self.conditions.joins.iter().flat_map(|(a, b)| [a, b]) {
            if place.0 == of_use {
                twin[place.1].clone_from(&row[place.1]);
            }
        }
        if let Some(key) = own_key(self.table(of_use)) {
            twin[key] = Some((self.number * IDS + IDS - 1 - of_use).to_string());
        }
        twin
    }

    /// Rows with the positions of their tables.
    fn rows(&mut self) -> Vec<(usize, Row)> {
        let uses = &self.conditions.uses;
        let mut rows: Vec<Row> = (0..uses.len()).map(|n| self.row(n)).collect();
        self.give_ids(&mut rows);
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

/// The position of a primary key of one column.
fn own_key(table: &Table) -> Option<usize> {
    let is_single = table.columns.iter().filter(|c| c.is_primary).count() == 1;
    table.columns.iter().position(|c| c.is_primary && is_single)
}

/// The statements that fill the tables, the same in every run.
pub fn inserts(tables: &[Table], queries: &[String]) -> Vec<String> {
    let mut of_table: BTreeMap<usize, Vec<String>> = BTreeMap::new();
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
                of_table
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
    let mut out: Vec<String> = of_table.into_iter().map(insert).collect();
    if tables.iter().any(|t| t.name == "date_dim") {
        out.push(MONTHS.to_string());
    }
    out
}
