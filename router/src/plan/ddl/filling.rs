//! The job of a CREATE TABLE ... SELECT whose rows a proxy writes.

use catalog::{Catalog, Job, JobKind, TableName};

/// Behind the statement of a job whose table gets its rows from a proxy. Without it, a repetition that
/// leaves the rows to a shard would take the job up, and find it done.
const FILLING: &str = " /* being filled */";

/// What the job of such a CREATE TABLE ... SELECT is called.
pub fn filling(statement: &str) -> String {
    let statement = statement.strip_suffix(FILLING).unwrap_or(statement);
    format!("{statement}{FILLING}")
}

/// True for such a job.
pub fn is_filling(job: &Job) -> bool {
    matches!(&job.kind, JobKind::Ddl(d) if d.statement.ends_with(FILLING))
}

/// The tables of such jobs, whether they are at work or were left.
pub fn unfilled(catalog: &Catalog) -> impl Iterator<Item = &TableName> {
    catalog
        .jobs
        .values()
        .filter(|j| is_filling(j))
        .flat_map(|j| &j.objects)
}

/// True for one of them.
pub fn is_unfilled(catalog: &Catalog, database: &str, table: &str) -> bool {
    unfilled(catalog).any(|t| t.database == database && t.table == table)
}
