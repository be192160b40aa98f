//! Queries with which the inspection looks for rows whose parent exists on no shard.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::global_index::ValueClass;
use catalog::{Table, TableName};
use sql::ident::quote_name;
use sql::literal::quote_string;

/// The number of values that one query looks up.
const LOOKUPS_MAX: usize = 200;

impl ServerConn {
    /// Returns the `limit` highest distinct values of `columns` that have no NULL, as SQL literals. The
    /// session must use utf8mb4 and backslash escapes.
    pub async fn highest_values(
        &mut self,
        table: &Table,
        columns: &[String],
        limit: usize,
    ) -> Result<Vec<Vec<String>>, ShardError> {
        let class = |name: &String| table.definition.column(name).and_then(ValueClass::of);
        let list = |item: &dyn Fn(&String, String) -> String, separator: &str| {
            Vec::from_iter(columns.iter().map(|c| item(c, quote_name(c)))).join(separator)
        };
        let selected = |name: &String, quoted: String| match class(name) {
            Some(ValueClass::Number) => format!("{quoted} + 0"),
            Some(ValueClass::Bytes) => format!("HEX({quoted})"),
            _ => quoted,
        };
        let sql = format!(
            "SELECT {} FROM (SELECT DISTINCT {} FROM {} WHERE {} ORDER BY {} LIMIT {limit}) AS highest",
            list(&selected, ", "),
            list(&|_, quoted| quoted, ", "),
            table.name.quoted(),
            list(&|_, quoted| quoted + " IS NOT NULL", " AND "),
            list(&|_, quoted| quoted + " DESC", ", "),
        );
        let literal = |(name, value): (&String, String)| match class(name) {
            Some(ValueClass::Number) => value,
            Some(ValueClass::Bytes) => format!("X'{value}'"),
            _ => quote_string(&value),
        };
        let literals = |row: Vec<String>| Vec::from_iter(columns.iter().zip(row).map(literal));
        Ok(self
            .rows_of(&sql)
            .await?
            .into_iter()
            .map(literals)
            .collect())
    }

    /// Returns those of `values`, which are SQL literals for `columns`, that no row of the table has.
    pub async fn missing_values(
        &mut self,
        table: &TableName,
        columns: &[String],
        values: &[Vec<String>],
    ) -> Result<Vec<Vec<String>>, ShardError> {
        let exists = |value: &Vec<String>| {
            let pairs = columns.iter().zip(value);
            let equal = Vec::from_iter(pairs.map(|(c, v)| format!("{} = {v}", quote_name(c))));
            let table = table.quoted();
            let condition = equal.join(" AND ");
            format!("EXISTS (SELECT 1 FROM {table} WHERE {condition}) AS found")
        };
        let mut missing = Vec::new();
        for batch in values.chunks(LOOKUPS_MAX) {
            let items = Vec::from_iter(batch.iter().map(exists)).join(", ");
            let found = self.rows_of(&format!("SELECT {items}")).await?.concat();
            let absent = batch.iter().zip(found).filter(|(_, found)| found == "0");
            missing.extend(absent.map(|(value, _)| value.clone()));
        }
        Ok(missing)
    }
}
