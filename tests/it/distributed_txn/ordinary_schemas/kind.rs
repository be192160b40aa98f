//! The kinds of schema in `kinds.txt`, each in a database of its own.

use crate::harness::cluster::try_connect;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Result, Row};
use std::collections::BTreeMap;

#[derive(Clone)]
enum Change {
    Text(String),
    Prepared(String),
}

#[derive(Clone, Default)]
pub struct Kind {
    pub database: String,
    setup: Vec<String>,
    changes: Vec<Change>,
    writer: String,
}

impl Kind {
    /// Reads all kinds. `key` is a sharding key on the participant.
    pub fn all(database_prefix: &str, key: u32) -> Vec<Kind> {
        let text = include_str!("kinds.txt").replace("\n  ", " ");
        let text = text.replace('#', &key.to_string());
        let paragraphs = text.split("\n\n");
        Vec::from_iter(paragraphs.filter_map(|paragraph| Kind::parse(database_prefix, paragraph)))
    }

    fn parse(database_prefix: &str, paragraph: &str) -> Option<Kind> {
        let mut lines = paragraph.lines().filter(|line| !line.starts_with("--"));
        let mut kind = Kind {
            database: format!("{database_prefix}_{}", lines.next()?),
            ..Kind::default()
        };
        for line in lines {
            match line.split_once(": ") {
                Some(("change", sql)) => kind.changes.push(Change::Text(sql.into())),
                Some(("prepared", sql)) => kind.changes.push(Change::Prepared(sql.into())),
                Some(("writer", sql)) => kind.writer = sql.into(),
                _ => kind.setup.push(line.into()),
            }
        }
        Some(kind)
    }

    /// Creates the database, with `placement` as its sharding clause, and its tables and rows.
    pub async fn create(&self, c: &mut Conn, placement: &str) {
        let create = format!("CREATE DATABASE {} {placement}", self.database);
        run(c, &[&create, &format!("USE {}", self.database)]).await;
        for sql in &self.setup {
            run(c, &[sql]).await;
        }
    }

    /// Runs the transaction's statements, and returns the affected rows of each.
    pub async fn change(&self, c: &mut Conn) -> Result<Vec<u64>> {
        c.query_drop(format!("USE {}", self.database)).await?;
        let mut affected = Vec::new();
        for change in &self.changes {
            match change {
                Change::Text(sql) => c.query_drop(sql.as_str()).await?,
                Change::Prepared(sql) => c.exec_drop(sql.as_str(), ()).await?,
            }
            affected.push(c.affected_rows());
        }
        Ok(affected)
    }

    /// Runs the concurrent writer's statement once.
    pub async fn write(self, port: u16) -> Result<()> {
        let mut c = try_connect(port, "root", "").await?;
        c.query_drop(format!("USE {}", self.database)).await?;
        c.query_drop("SET innodb_lock_wait_timeout = 2").await?;
        c.query_drop(self.writer).await
    }

    /// Returns the sorted rows of each table.
    pub async fn rows(&self, server: &mut Conn) -> BTreeMap<String, Vec<String>> {
        run(server, &[&format!("USE {}", self.database)]).await;
        let tables: Vec<String> = server.query("SHOW TABLES").await.unwrap();
        let text =
            |row: Row| Vec::from_iter(row.unwrap().iter().map(|v| v.as_sql(false))).join(" ");
        let mut all = BTreeMap::new();
        for table in tables {
            let select = format!("SELECT * FROM {table}");
            let mut rows = server.query_map(select, text).await.unwrap();
            rows.sort();
            all.insert(table, rows);
        }
        all
    }
}
