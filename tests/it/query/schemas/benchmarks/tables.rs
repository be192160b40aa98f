//! The tables of a benchmark, read back from a server, and their sharding rules.

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// How the tables of a benchmark are sharded.
#[derive(Debug, Clone, Copy)]
pub enum Layout {
    /// Every table is hashed by its own key, so almost all joins are cross-shard.
    Hashed,
    /// Fact tables are hashed by movie or item; dimensions are reference tables.
    Star,
}

pub struct Column {
    pub name: String,
    /// The column type as written in CREATE TABLE.
    pub kind: String,
    /// The maximum length of a string column, in characters.
    pub length: Option<usize>,
    pub is_nullable: bool,
    pub is_primary: bool,
    is_indexed: bool,
}

pub struct Table {
    pub name: String,
    pub columns: Vec<Column>,
}

impl Table {
    /// The column that joins fact tables; `None` for a dimension.
    pub fn fact_key(&self) -> Option<&Column> {
        let is_dimension = ["item", "promotion"].contains(&self.name.as_str());
        let is_key = |c: &&Column| c.name == "movie_id" || c.name.ends_with("_item_sk");
        self.columns.iter().find(is_key).filter(|_| !is_dimension)
    }

    pub fn create(&self, layout: Layout) -> String {
        let primary = self.columns.iter().filter(|c| c.is_primary);
        let mut primary: Vec<&str> = primary.map(|c| c.name.as_str()).collect();
        let rule = match (layout, self.fact_key()) {
            (Layout::Hashed, _) => {
                let first = self.columns[0].name.as_str();
                format!("hash({})", primary.first().unwrap_or(&first))
            }
            (Layout::Star, None) => "reference".to_string(),
            (Layout::Star, Some(key)) => {
                // A unique key must contain the sharding key.
                if !primary.is_empty() && !key.is_primary {
                    primary.push(&key.name);
                }
                format!("hash({})", key.name)
            }
        };
        let mut parts = Vec::new();
        for c in &self.columns {
            let null = if c.is_nullable { "" } else { " NOT NULL" };
            parts.push(format!("{} {}{null}", c.name, c.kind));
        }
        if !primary.is_empty() {
            parts.push(format!("PRIMARY KEY ({})", primary.join(", ")));
        }
        let indexed = self.columns.iter().filter(|c| c.is_indexed);
        parts.extend(indexed.map(|c| format!("KEY ({})", c.name)));
        let name = &self.name;
        let parts = parts.join(", ");
        format!("CREATE TABLE {name} ({parts}) COMMENT 'shard by {rule}'")
    }
}

/// Table name, column name, type, length, nullability and key type.
type ColumnInfo = (String, String, String, Option<usize>, bool, String);

/// Creates the tables in a new database on a standalone server and reads their columns back, which avoids
/// parsing the DDL.
pub async fn read(server: &mut Conn, database: &str, definitions: &[String]) -> Vec<Table> {
    let first = [
        format!("CREATE DATABASE {database}"),
        format!("USE {database}"),
    ];
    for sql in first.iter().chain(definitions) {
        let done = server.query_drop(sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
    let sql = "SELECT table_name, column_name, column_type, character_maximum_length, is_nullable = 'YES', \
               column_key FROM information_schema.columns WHERE table_schema = DATABASE() \
               ORDER BY table_name, ordinal_position";
    let columns: Vec<ColumnInfo> = server.query(sql).await.unwrap();
    let mut tables: Vec<Table> = Vec::new();
    for (table, name, kind, length, is_nullable, key) in columns {
        if tables.last().is_none_or(|t| t.name != table) {
            tables.push(Table {
                name: table,
                columns: Vec::new(),
            });
        }
        tables.last_mut().unwrap().columns.push(Column {
            name,
            kind,
            length,
            is_nullable,
            is_primary: key == "PRI",
            is_indexed: key == "MUL",
        });
    }
    tables
}
