//! The PostgreSQL statements that read and write whole rows in stored text. Many rows are passed as one array
//! parameter per column. A locked row is identified by its ctid.

use crate::names::{array, quote_table};
use crate::table::PgKeyPart;
use crate::{PgRow, PgTable};

/// Returns the select list of a row of the table `r`: its ctid, and an array of its values.
pub(crate) fn row_items(table: &PgTable) -> String {
    let values = table
        .columns
        .iter()
        .map(|c| c.kind.to_text(&format!("r.{}", c.quoted())));
    format!("r.ctid::text, ARRAY[{}]", Vec::from_iter(values).join(", "))
}

/// Returns the table `v` of the parameters, with the columns `c0`, `c1` and so on.
fn parameter_table(width: usize) -> String {
    let list = |item: fn(usize) -> String| Vec::from_iter((0..width).map(item)).join(", ");
    format!(
        "unnest({}) v({})",
        list(|n| format!("${}::text[]", n + 1)),
        list(|n| format!("c{n}"))
    )
}

/// Returns the parameters of [`insert`] and [`collisions`].
pub fn columns_of(table: &PgTable, rows: &[&PgRow]) -> Vec<Option<String>> {
    let column = |n: usize| Some(array(rows.iter().map(|row| row[n].as_ref())));
    (0..table.columns.len()).map(column).collect()
}

/// Returns the statement that inserts rows.
pub fn insert(table: &PgTable) -> String {
    let names = Vec::from_iter(table.columns.iter().map(|c| c.quoted()));
    let values = table
        .columns
        .iter()
        .enumerate()
        .map(|(n, c)| c.kind.parse_text(&format!("v.c{n}")));
    format!(
        "INSERT INTO {} ({}) SELECT {} FROM {} WHERE {}",
        quote_table(&table.name),
        names.join(", "),
        Vec::from_iter(values).join(", "),
        parameter_table(names.len()),
        table.version_check()
    )
}

/// Returns the statement that sets these columns of one row. Its parameters are the ctid and the values.
pub fn update(table: &PgTable, columns: &[usize]) -> String {
    let assign = |(n, column): (usize, &usize)| {
        let column = &table.columns[*column];
        format!(
            "{} = {}",
            column.quoted(),
            column.kind.parse_text(&format!("${}::text", n + 2))
        )
    };
    let assignments = Vec::from_iter(columns.iter().enumerate().map(assign)).join(", ");
    format!(
        "UPDATE {} SET {assignments} WHERE ctid = $1::text::tid",
        quote_table(&table.name)
    )
}

/// Returns the statement that deletes the rows whose ctids are its parameter.
pub fn delete(table: &PgTable) -> String {
    format!(
        "DELETE FROM {} WHERE ctid = ANY($1::text[]::tid[])",
        quote_table(&table.name)
    )
}

/// Returns for each unique key the query that locks and reads the stored rows with which the given ones
/// collide. Its result has the columns of a gather. A row of NULLs says that it has to be repeated,
/// because a row that it has waited for may have been replaced.
pub fn collisions(table: &PgTable) -> Vec<String> {
    let query = |parts: &[PgKeyPart]| {
        let list = |value: &dyn Fn(usize) -> String| {
            Vec::from_iter(
                parts
                    .iter()
                    .map(|part| table.key_expression(part, &value(part.column))),
            )
            .join(", ")
        };
        let rows = format!(
            "FROM {} r WHERE {} AND ({}) IN (SELECT {} FROM {})",
            quote_table(&table.name),
            table.version_check(),
            list(&|n| format!("r.{}", table.columns[n].quoted())),
            list(&|n| table.columns[n].kind.parse_text(&format!("v.c{n}"))),
            parameter_table(table.columns.len())
        );
        format!(
            "WITH l AS MATERIALIZED (SELECT '0'::text, {} {rows} FOR UPDATE OF r) SELECT * FROM l \
             UNION ALL SELECT NULL, NULL, NULL WHERE (SELECT count(*) FROM l) < (SELECT count(*) {rows})",
            row_items(table)
        )
    };
    table.unique_keys().map(|key| query(&key.parts)).collect()
}
