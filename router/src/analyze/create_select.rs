//! Identifies the DDL job of a CREATE TABLE ... SELECT whose rows are inserted by a proxy.

use catalog::{Catalog, Job, JobKind, TableName};

/// Suffix of the statement of such a job. Without it, a retry that lets a shard insert the rows would resume
/// the job and find it already done.
const FILLING: &str = " /* being filled */";

/// The statement text under which such a job is recorded.
pub fn filling(statement: &str) -> String {
    let statement = statement.strip_suffix(FILLING).unwrap_or(statement);
    format!("{statement}{FILLING}")
}

/// True for the job of a CREATE TABLE ... SELECT whose rows a proxy inserts.
pub fn is_filling(job: &Job) -> bool {
    matches!(&job.kind, JobKind::Ddl(d) if d.statement.ends_with(FILLING))
}

/// The tables of all such jobs, whether running or abandoned.
pub fn unfilled(catalog: &Catalog) -> impl Iterator<Item = &TableName> {
    catalog
        .jobs
        .values()
        .filter(|j| is_filling(j))
        .flat_map(|j| &j.objects)
}

/// True if the table's CREATE TABLE ... SELECT has not finished.
pub fn is_unfilled(catalog: &Catalog, database: &str, table: &str) -> bool {
    unfilled(catalog).any(|t| t.database == database && t.table == table)
}
