//! The change logs of resharding: a trigger records the primary keys of changed rows, in the writer's own
//! transaction. Unlike a replication slot, a log survives a failover and cannot retain WAL.

use super::Session;
use crate::failure::{Outcome, unsupported};
use catalog::TableName;
use postgres_sql::PgTable;
use postgres_sql::column::Kind;
use postgres_sql::names::{literal, quote, quote_table};

/// How long the trigger's creation may wait for the table's writers, and so block them.
const LOCK_WAIT_S: u64 = 1;

fn log_name(log: &str) -> String {
    format!("shardwright_move.{}", quote(log))
}

/// Returns the primary key of the row `row` as resharding reads it from a MySQL server.
fn key_values(table: &PgTable, row: &str) -> Outcome<String> {
    let key = table
        .primary_key()
        .ok_or_else(|| unsupported("resharding without a primary key"))?;
    let value = |part: &postgres_sql::table::PgKeyPart| {
        let column = &table.columns[part.column];
        let value = format!("{row}.{}", column.quoted());
        match column.kind {
            Kind::Text { .. } => format!("encode(convert_to({value}, 'UTF8'), 'hex')"),
            _ => column.kind.to_text(&value),
        }
    };
    Ok(format!(
        "ARRAY[{}]",
        Vec::from_iter(key.parts.iter().map(value)).join(", ")
    ))
}

impl Session {
    /// Creates the log, and its trigger on the table. Only the table that serves writes entries, so the
    /// shadow table can have the trigger in advance.
    pub(super) async fn start_capture(&mut self, name: &TableName, log: &str) -> Outcome {
        self.begin_as_owner(LOCK_WAIT_S).await?;
        let table = self.definition(name).await?;
        let log_table = log_name(log);
        let insert = |row: &str| {
            Ok::<_, crate::failure::Failure>(format!(
                "INSERT INTO {log_table} (key) VALUES ({});",
                key_values(&table, row)?
            ))
        };
        let body = format!(
            "BEGIN IF TG_TABLE_SCHEMA = 'shardwright_move' THEN RETURN NULL; END IF; \
             IF TG_OP <> 'INSERT' THEN {} END IF; \
             IF TG_OP = 'INSERT' OR TG_OP = 'UPDATE' AND {} <> {} THEN {} END IF; RETURN NULL; END",
            insert("OLD")?,
            key_values(&table, "OLD")?,
            key_values(&table, "NEW")?,
            insert("NEW")?
        );
        let table = quote_table(name);
        let trigger = quote(log);
        let sql = format!(
            "CREATE TABLE IF NOT EXISTS {log_table} (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, \
             key text[]); GRANT SELECT, INSERT, DELETE ON {log_table} TO shardwright_rows; \
             CREATE OR REPLACE FUNCTION {log_table}() RETURNS trigger LANGUAGE plpgsql AS {}; \
             CREATE OR REPLACE TRIGGER {trigger} AFTER INSERT OR UPDATE OR DELETE ON {table} FOR EACH ROW \
             EXECUTE FUNCTION {log_table}(); ALTER TABLE {table} ENABLE ALWAYS TRIGGER {trigger}",
            literal(&body)
        );
        self.backend.run(&sql).await.map(drop)
    }

    pub(super) async fn stop_capture(&mut self, log: &str) -> Outcome {
        self.begin_as_owner(LOCK_WAIT_S).await?;
        let log = log_name(log);
        self.backend
            .run(&format!(
                "DROP FUNCTION IF EXISTS {log}() CASCADE; DROP TABLE IF EXISTS {log}"
            ))
            .await
            .map(drop)
    }

    /// Returns up to `count` entries: the id, and the values of a primary key of `width` columns.
    pub(super) async fn read_changes(
        &mut self,
        log: &str,
        width: usize,
        count: usize,
    ) -> Outcome<Vec<Vec<String>>> {
        let values = String::from_iter((1..=width).map(|n| format!(", key[{n}]")));
        self.backend
            .run(&format!(
                "SELECT id{values} FROM {} ORDER BY id LIMIT {count}",
                log_name(log)
            ))
            .await
    }

    pub(super) async fn forget_changes(&mut self, log: &str, ids: &[&str]) -> Outcome {
        let ids = literal(&format!("{{{}}}", ids.join(",")));
        self.backend
            .run(&format!(
                "DELETE FROM {} WHERE id = ANY({ids}::bigint[])",
                log_name(log)
            ))
            .await
            .map(drop)
    }
}
