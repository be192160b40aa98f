//! Describes a plan for people: in EXPLAIN SHARD and `shardctl job show`.

use super::alter::RowValidation;
use super::shard_statement::{Inverse, ShardStatement, TableLocking};
use super::{SchemaPlan, Step};
use catalog::{Catalog, ShardId, TableName};

/// A description lists this many names, and counts the others.
const NAMED_MAX: usize = 8;
/// A description has this many characters of a statement.
const SQL_CHARS_MAX: usize = 120;

fn list(names: impl Iterator<Item = String>) -> String {
    let mut names = Vec::from_iter(names);
    let more = names.len().saturating_sub(NAMED_MAX);
    if more > 0 {
        names.truncate(NAMED_MAX);
        names.push(format!("{more} more"));
    }
    names.join(", ")
}

fn shard_names(catalog: &Catalog, shards: &[ShardId]) -> String {
    list(shards.iter().map(|s| catalog.shard_name(*s).to_string()))
}

fn table_names(tables: &[TableName]) -> String {
    let named = tables.iter().filter(|table| !table.database.is_empty());
    list(named.map(TableName::object_name))
}

fn shorten(sql: &str) -> String {
    let line = Vec::from_iter(sql.split_whitespace()).join(" ");
    match line.char_indices().nth(SQL_CHARS_MAX) {
        Some((end, _)) => format!("{} ...", &line[..end]),
        None => line,
    }
}

fn describe_statement(catalog: &Catalog, statement: &ShardStatement) -> String {
    let batches = statement.batches.iter();
    let batches = Vec::from_iter(batches.map(|batch| shard_names(catalog, batch)));
    let first = match statement.locks {
        TableLocking::Wait | TableLocking::Briefly => "",
        TableLocking::WhenUnused => "wait until no shard uses the tables, and ",
        TableLocking::Held | TableLocking::HandedOver => "lock the tables on all shards, and ",
    };
    let inverse = match &statement.inverse {
        None => String::new(),
        Some(Inverse::Sql(sql)) => format!(" (inverse: {sql})"),
        Some(Inverse::RestoreIndexes(_)) => " (inverse: drop the new indexes)".to_string(),
    };
    let sql = shorten(&statement.sql);
    format!("{first}run on {}: {sql}{inverse}", batches.join(", then "))
}

fn describe_validation(catalog: &Catalog, validation: &RowValidation) -> String {
    let shards = shard_names(catalog, &validation.shards);
    if validation.proves_keys {
        "try the statement on a copy of each shard's rows, and prove its keys unique across shards"
            .to_string()
    } else if validation.copies_rows {
        format!("try the statement on a copy of the rows of {shards}")
    } else {
        format!("check that the rows of {shards} have their parents")
    }
}

impl SchemaPlan {
    /// Returns what each step does.
    pub(crate) fn descriptions(&self, catalog: &Catalog) -> Vec<String> {
        let steps = self.steps.iter();
        steps.map(|step| self.describe(catalog, step)).collect()
    }

    fn describe(&self, catalog: &Catalog, step: &Step) -> String {
        let fixed = match step {
            Step::Announce => "wait until all proxies know of the job",
            Step::Drain if self.hold.tables.is_empty() => {
                "buffer statements until open transactions have ended"
            }
            Step::Drain => "buffer statements until open transactions have ended, and hold writes",
            Step::DisableUndoLogs { .. } => "drop the undo logs, if there are any",
            Step::ReleaseStatements { after_ms } => {
                return format!("stop buffering statements after {after_ms} ms");
            }
            Step::AdaptDependents { table, .. } => {
                return format!("adapt the views and routines that use the name {table}");
            }
            Step::GrantDatabase(_) => "grant the proxies access to the database",
            Step::CopyCollation(shard) => {
                let shard = catalog.shard_name(*shard);
                return format!("give all shards the default collation of {shard}");
            }
            Step::CheckEmpty(table) => return format!("check that {table} is empty"),
            Step::RaiseSequence(table) => {
                return format!("raise the AUTO_INCREMENT value of {table}");
            }
            Step::CheckIds(column) => {
                return format!("check that every row has a value in {column}");
            }
            Step::Validate(validation) => return describe_validation(catalog, validation),
            Step::DetachIndexes { table, .. } => {
                return format!("replace the outdated global indexes of {table}");
            }
            Step::DropInsertFences(_) => "drop the triggers that refuse direct inserts",
            Step::ReloadTriggers => "reload the table's triggers",
            Step::SuspendRoutine(id) => return format!("stop the calls of the {id}"),
            Step::CopyRoutine(id) => return format!("copy the {id} to all shards and the catalog"),
            Step::Execute(statement) => return describe_statement(catalog, statement),
            Step::Describe => "read and check the definition",
            Step::AdjustSequence { .. } => "set the next AUTO_INCREMENT value",
            Step::ResetExhaustedSequence => "restart the AUTO_INCREMENT values if none is left",
            Step::SortRows => "sort the rows, so that replicas number them alike",
            Step::RepublishRows => {
                "give replicas and the change stream all rows again, with their ids"
            }
            Step::Fill => "write the rows",
            Step::Publish => "publish the change",
            Step::BuildIndexes { before: None } => "build the global indexes",
            Step::BuildIndexes { .. } => "build the global indexes, which proves the keys unique",
            Step::CheckPartitions => "check that no child row needs the partitions",
            Step::DeleteRows => "delete the rows of the partitions",
            Step::PublishPartitions => "publish the partitions, unless rows would have to move",
            Step::Finish if self.is_published_early() => "end the job",
            Step::Finish => "publish the change, and end the job",
        };
        fixed.to_string()
    }

    fn is_published_early(&self) -> bool {
        let mut steps = self.steps.iter();
        steps.any(|step| matches!(step, Step::Publish | Step::PublishPartitions))
    }

    /// Returns the properties that EXPLAIN SHARD shows, with their values.
    pub(crate) fn explanation(&self, catalog: &Catalog) -> Vec<(String, String)> {
        let descriptions = self.descriptions(catalog).into_iter().zip(1..);
        let mut lines = Vec::from_iter(descriptions.map(|(text, n)| (format!("step {n}"), text)));
        let point = self.point_of_no_return();
        let when = match self.steps.get(point) {
            Some(Step::Execute(_)) => ", once a shard has applied it",
            _ => "",
        };
        lines.push((
            "point of no return".to_string(),
            format!("step {}{when}", point + 1),
        ));
        if !self.hold.tables.is_empty() {
            let tables = table_names(&self.hold.tables);
            let text = format!("to {tables}, until the change is published");
            lines.push(("holds writes".to_string(), text));
        }
        lines
    }
}
