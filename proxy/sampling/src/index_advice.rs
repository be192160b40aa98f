//! Chooses the index that would replace a scan, and notices an unused sharding key.

use crate::conditions::{FilteredTable, Restriction};
use catalog::SameName;
use sql::ident::quote_name;
use stats::evidence::MissingIndex;

/// Columns of a suggested index.
const COLUMNS_MAX: usize = 4;
/// Maximum length of an index name.
const NAME_CHARS_MAX: usize = 64;
/// Longer strings are indexed by a prefix, to stay within InnoDB's key length.
const PREFIX_CHARS: u32 = 191;

/// How a server reads a table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scan {
    /// The estimated rows per scan.
    pub rows: u64,
    /// True if the server looks rows up by an index, but too many of them.
    pub uses_index: bool,
    /// True if another table can supply the values of join columns.
    pub is_inner: bool,
    /// True if the server sorts the rows of this table alone.
    pub is_sorted: bool,
}

/// The key part for a column; `None` if its type cannot be indexed.
fn key_part(table: &FilteredTable, name: &str) -> Option<String> {
    let column = table.table.definition.column(name)?;
    let base = column.base_type();
    let length = column
        .data_type
        .split(['(', ')'])
        .nth(1)
        .and_then(|n| n.parse::<u32>().ok());
    let is_long = base.ends_with("text") || base.ends_with("blob") || length > Some(255);
    let prefix = if is_long {
        format!("({PREFIX_CHARS})")
    } else {
        String::new()
    };
    (base != "json").then(|| quote_name(name) + &prefix)
}

/// Returns the index for a scanned table, unless one of its `indexes` already matches the conditions.
pub(crate) fn missing_index(
    table: &FilteredTable,
    scan: Scan,
    indexes: &[Vec<String>],
) -> Option<MissingIndex> {
    let mut restricted = table.columns.clone();
    restricted.retain(|(how, name)| {
        let is_usable = match how {
            Restriction::Equal | Restriction::Range => true,
            Restriction::Joined => scan.is_inner,
            Restriction::First => scan.is_sorted,
        };
        is_usable && key_part(table, name).is_some()
    });
    restricted.sort_by_key(|(how, _)| *how);
    let mut columns: Vec<&str> = Vec::new();
    for (how, name) in &restricted {
        if !columns.contains(&name.as_str()) && columns.len() < COLUMNS_MAX {
            columns.push(name);
            // No column after a range narrows the search.
            if *how >= Restriction::Range {
                break;
            }
        }
    }
    let is_restricted = |name: &&String| columns.iter().any(|column| column.is_name(name));
    let matched = indexes
        .iter()
        .map(|index| index.iter().take_while(is_restricted).count());
    // A server that ignores a matching index has found it not selective, and would ignore another.
    let enough = if scan.uses_index {
        columns.len()
    } else {
        columns.len().min(1)
    };
    if matched.max().unwrap_or(0) >= enough {
        return None;
    }
    let name = &table.table.name;
    let index = format!("idx_{}_{}", name.table, columns.join("_"));
    let index = quote_name(&String::from_iter(index.chars().take(NAME_CHARS_MAX)));
    let parts = Vec::from_iter(columns.iter().filter_map(|column| key_part(table, column)));
    Some(MissingIndex {
        table: name.to_string(),
        rows: scan.rows,
        create: format!(
            "CREATE INDEX {index} ON {} ({})",
            name.quoted(),
            parts.join(", ")
        ),
    })
}

/// Returns a sharded table whose rows are looked up by other columns, and its sharding key, unless the
/// statement restricts a sharding key.
pub(crate) fn unused_key(tables: &[FilteredTable]) -> Option<(String, String)> {
    let mut found = None;
    for table in tables {
        let Some(sharding) = table.table.sharding() else {
            continue;
        };
        let by_constant = || {
            table
                .columns
                .iter()
                .filter(|(how, _)| matches!(how, Restriction::Equal | Restriction::Range))
        };
        if sharding
            .key
            .iter()
            .all(|key| by_constant().any(|(_, name)| name.is_name(&key.name)))
        {
            return None;
        }
        if by_constant().any(|(how, _)| *how == Restriction::Equal) {
            let key = Vec::from_iter(sharding.key.iter().map(|key| key.name.as_str()));
            found = found.or(Some((table.table.name.to_string(), key.join(", "))));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conditions::filtered_tables;
    use catalog::definition::{Column, TableDefinition};
    use catalog::{Catalog, Placement, ShardId, Table, TableId, TableName};
    use stats::evidence::SCAN_ROWS_MIN;

    fn catalog() -> Catalog {
        let column = |text: &str| {
            let (name, data_type) = text.split_once(' ').unwrap();
            let is_string = data_type != "int";
            Column {
                name: name.to_string(),
                data_type: data_type.to_string(),
                collation: if is_string { "utf8mb4_bin" } else { "" }.to_string(),
                ..Default::default()
            }
        };
        let mut catalog = Catalog::default();
        for (name, columns) in [
            ("t", "id int,a int,b int,k int,s varchar(9),x text"),
            ("u", "id int,c int"),
        ] {
            let definition = TableDefinition {
                columns: columns.split(',').map(column).collect(),
                ..Default::default()
            };
            catalog.insert_table(Table {
                id: TableId(0),
                name: TableName::new("d", name),
                placement: Placement::Single(ShardId(1)),
                definition: definition.into(),
                auto_increment: None,
                options: Default::default(),
            });
        }
        catalog
    }

    /// The key parts suggested for `t`, which has indexes on `id` and on `k`.
    fn advice(sql: &str, uses_index: bool) -> String {
        let tables = filtered_tables(sql, "d", &catalog(), Default::default());
        let t = tables.iter().find(|t| t.table.name.table == "t").unwrap();
        let scan = Scan {
            rows: SCAN_ROWS_MIN,
            uses_index,
            is_inner: true,
            is_sorted: true,
        };
        let index = missing_index(t, scan, &[vec!["id".into()], vec!["k".into()]]);
        index.map_or(String::new(), |i| {
            i.create.split_once("`t` ").unwrap().1.replace('`', "")
        })
    }

    #[test]
    fn an_index_is_suggested_only_where_it_would_be_used() {
        for (sql, expected) in [
            (
                "SELECT * FROM t WHERE b > 5 AND (a = ? AND s < 'x')",
                "(a, b)",
            ),
            ("UPDATE d.t SET a = 1 WHERE x = 'y'", "(x(191))"),
            ("SELECT * FROM t ORDER BY b DESC LIMIT 10", "(b)"),
            ("SELECT * FROM t WHERE a = 1 ORDER BY b LIMIT 10", "(a, b)"),
            ("SELECT * FROM t WHERE a > 1 ORDER BY id LIMIT 10", "(a)"),
            ("SELECT * FROM t ORDER BY b", ""),
            ("DELETE FROM t WHERE s LIKE 'x%'", "(s)"),
            (
                "SELECT 1 FROM u JOIN t AS o ON o.a = u.c WHERE u.id = 1",
                "(a)",
            ),
            (
                "SELECT 1 FROM u WHERE EXISTS (SELECT 1 FROM t WHERE b = u.c)",
                "(b)",
            ),
            ("SELECT * FROM t WHERE s LIKE '%x'", ""),
            ("SELECT * FROM t WHERE s = 5", ""),
            ("SELECT * FROM t WHERE a = 1 OR b = 2", ""),
            ("SELECT * FROM t WHERE a + 1 = 2 AND b = a", ""),
            ("SELECT * FROM t WHERE k = 1 AND a = 2", ""),
            ("SELECT COUNT(*) FROM t", ""),
        ] {
            assert_eq!(advice(sql, false), expected, "{sql}");
        }
        assert_eq!(
            advice("SELECT * FROM t WHERE k = 1 AND a = 2", true),
            "(k, a)"
        );
        assert_eq!(advice("SELECT * FROM t WHERE k = 1", true), "");
    }
}
