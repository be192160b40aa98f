//! Changes the columns of a table. Unless a type only widens, the dialect shard converts the values: its own
//! ALTER TABLE runs on them in a temporary table, chunk by chunk.

use super::Session;
use crate::backend::Sql;
use crate::failure::{Outcome, unsupported};
use catalog::TableName;
use postgres_sql::column::{DefaultValue, PgColumn};
use postgres_sql::names::{array, literal, quote_table};
use postgres_sql::table::ROW_NUMBER;
use postgres_sql::{PgRow, PgTable};
use sql::ident::quote_name;
use std::slice::from_ref;

const CHUNK_ROWS: usize = 5000;
/// The default of max_error_count.
const CONDITIONS_MAX: usize = 64;
/// The name of the temporary table, and of the column that receives converted values.
const SCRATCH: &str = "shardwright_conversion";

/// Returns a column's line in the temporary table, which has no key for an AUTO_INCREMENT column.
fn line(column: &PgColumn) -> String {
    format!(
        "{} {}",
        quote_name(&column.name),
        column
            .definition
            .replacen(" AUTO_INCREMENT", "", column.is_auto_increment.into())
    )
}

impl Session {
    /// Changes the columns from those of `old` to those of `new`; `origins` has the old position of each.
    pub(super) async fn change_columns(
        &mut self,
        old: &PgTable,
        new: &PgTable,
        origins: &[Option<usize>],
    ) -> Outcome {
        let alter = format!("ALTER TABLE {}", quote_table(&new.name));
        let mut sql = String::new();
        let mut renames = String::new();
        for (n, before) in old.columns.iter().enumerate() {
            match origins
                .iter()
                .position(|origin| *origin == Some(n))
                .map(|at| &new.columns[at])
            {
                None => sql += &format!("{alter} DROP {} CASCADE;", before.quoted()),
                // Columns may exchange their names.
                Some(after) if after.name != before.name => {
                    sql += &format!("{alter} RENAME {} TO {SCRATCH}_{n};", before.quoted());
                    renames += &format!("{alter} RENAME {SCRATCH}_{n} TO {};", after.quoted());
                }
                Some(_) => {}
            }
        }
        self.backend.run(&(sql + &renames)).await?;
        for (after, origin) in new.columns.iter().zip(origins) {
            let name = after.quoted();
            let kind = after.kind.stored_type();
            let before = origin.map(|n| PgColumn {
                name: after.name.clone(),
                ..old.columns[n].clone()
            });
            match &before {
                None => self.add_column(new, after).await?,
                Some(before)
                    if before.kind == after.kind && before.definition == after.definition =>
                {
                    continue;
                }
                Some(before) if before.kind.widens_to(&after.kind) => {
                    if before.kind.stored_type() != kind {
                        self.backend
                            .run(&format!("{alter} ALTER {name} TYPE {kind}"))
                            .await?;
                    }
                }
                Some(before) => self.convert_column(old, before, new, after).await?,
            }
            let verb = if after.is_nullable { "DROP" } else { "SET" };
            self.backend
                .run(&format!("{alter} ALTER {name} {verb} NOT NULL"))
                .await?;
            if after.is_auto_increment
                && before.is_none_or(|before| !before.is_auto_increment)
                && self.has_rows(new, &format!("{name} = 0")).await?
            {
                return Err(unsupported("numbering existing rows with AUTO_INCREMENT"));
            }
        }
        let checks = old.checks();
        if new.checks().iter().any(|check| !checks.contains(check)) {
            self.check_rows(new).await
        } else {
            Ok(())
        }
    }

    async fn has_rows(&mut self, table: &PgTable, condition: &str) -> Outcome<bool> {
        Ok(self
            .backend
            .value(&format!(
                "SELECT 1 FROM {} WHERE {condition} LIMIT 1",
                quote_table(&table.name)
            ))
            .await?
            .is_some())
    }

    /// Creates the temporary table with `before` and these rows, runs `change` on it with the session's own
    /// sql_mode, and returns the values of `after` by row.
    async fn altered(
        &mut self,
        old: &PgTable,
        before: &[PgColumn],
        rows: &[PgRow],
        change: &str,
        after: &PgColumn,
    ) -> Outcome<Vec<(Option<usize>, PgRow)>> {
        let name = TableName::new(&old.name.database, SCRATCH);
        let restore = &self.variables.clone().restore;
        let lines = String::from_iter(before.iter().map(|column| format!(", {}", line(column))));
        let create = format!(
            "CREATE TEMPORARY TABLE {} ({ROW_NUMBER} INT PRIMARY KEY{lines}) COLLATE={}",
            name.quoted(),
            old.default_collation()
        );
        self.dialect.create(restore, &name, &create);
        self.dialect
            .load(restore, &name, before, rows.iter(), Some(0))
            .await?;
        let conn = self.dialect.session();
        if conn
            .run(&format!(
                "ALTER TABLE {} {change} {}",
                name.quoted(),
                line(after)
            ))
            .await?
            .warnings
            > 0
        {
            let conditions = self.conditions.get_or_insert_default();
            conditions.extend(conn.warnings().await?);
            conditions.truncate(CONDITIONS_MAX);
        }
        self.dialect.read(restore, &name, from_ref(after)).await
    }

    async fn add_column(&mut self, table: &PgTable, column: &PgColumn) -> Outcome {
        let alter = format!("ALTER TABLE {}", quote_table(&table.name));
        let name = column.quoted();
        let mut default = "NULL".to_string();
        if self.has_rows(table, "true").await? {
            if column.default == DefaultValue::Unknown
                && column
                    .definition
                    .split_once(" DEFAULT ")
                    .is_some_and(|(_, value)| value.contains(['(', '`']))
            {
                return Err(unsupported(
                    "adding a column with an expression as its default to a table with rows",
                ));
            }
            let rows = self
                .altered(table, &[], &[Vec::new()], "ADD", column)
                .await?;
            default = rows
                .into_iter()
                .flat_map(|(_, row)| row)
                .flatten()
                .next()
                .map_or(default, |value| literal(&value));
        }
        let kind = column.kind.stored_type();
        let default = column.kind.parse_text(&default);
        self.backend
            .run(&format!(
                "{alter} ADD {name} {kind} DEFAULT {default}; {alter} ALTER {name} DROP DEFAULT"
            ))
            .await
            .map(drop)
    }

    /// Returns the next rows of the cursor `chunks`, with their ctids.
    async fn next_chunk(&mut self) -> Outcome<(Vec<String>, Vec<PgRow>)> {
        let fetch = format!("FETCH {CHUNK_ROWS} FROM chunks");
        let (rows, _) = self.backend.query(Sql::Internal(&fetch), &[]).await?;
        if rows.is_empty() {
            self.backend.run("CLOSE chunks").await?;
        }
        rows.iter()
            .map(|row| Ok((row.try_get::<_, String>(0)?, row.try_get::<_, PgRow>(1)?)))
            .collect()
    }

    async fn open_chunks(&mut self, table: &PgTable, columns: &[PgColumn]) -> Outcome {
        let values = Vec::from_iter(
            columns
                .iter()
                .map(|column| column.kind.to_text(&column.quoted())),
        )
        .join(", ");
        let sql = format!(
            "DECLARE chunks CURSOR FOR SELECT ctid::text, ARRAY[{values}] FROM {}",
            quote_table(&table.name)
        );
        self.backend.run(&sql).await.map(drop)
    }

    async fn convert_column(
        &mut self,
        old: &PgTable,
        before: &PgColumn,
        new: &PgTable,
        after: &PgColumn,
    ) -> Outcome {
        let table = quote_table(&new.name);
        let kind = after.kind.stored_type();
        self.backend
            .run(&format!("ALTER TABLE {table} ADD {SCRATCH} {kind}"))
            .await?;
        let update = format!(
            "UPDATE {table} r SET {SCRATCH} = {} FROM unnest($1::tid[], $2) v(id, value) WHERE r.ctid = \
             v.id AND r.ctid = ANY($1::tid[])",
            after.kind.parse_text("v.value")
        );
        let change = format!("DEFAULT COLLATE {}, MODIFY", new.default_collation());
        self.open_chunks(new, from_ref(before)).await?;
        loop {
            let (ctids, rows) = self.next_chunk().await?;
            if rows.is_empty() {
                break;
            }
            let converted = self
                .altered(old, from_ref(before), &rows, &change, after)
                .await?;
            let ids = array(converted.iter().map(|(n, _)| ctids.get((*n)?)));
            let values = array(converted.iter().map(|(_, row)| row.first()?.as_ref()));
            self.backend
                .query(Sql::OnArrays(&update, 2), &[Some(ids), Some(values)])
                .await?;
        }
        let name = after.quoted();
        let sql = format!(
            "ALTER TABLE {table} ALTER {name} TYPE {kind} USING {SCRATCH}; ALTER TABLE {table} DROP {SCRATCH}"
        );
        self.backend.run(&sql).await.map(drop)
    }

    /// Lets the dialect shard evaluate the table's CHECK constraints for all rows.
    async fn check_rows(&mut self, table: &PgTable) -> Outcome {
        let restore = &self.variables.clone().restore;
        self.open_chunks(table, &table.columns).await?;
        loop {
            let (_, rows) = self.next_chunk().await?;
            if rows.is_empty() {
                return Ok(());
            }
            self.dialect
                .create(restore, &table.name, &table.temporary_table(None));
            self.dialect
                .load(restore, &table.name, &table.columns, rows.iter(), None)
                .await?;
        }
    }
}
