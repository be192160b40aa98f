//! Loads named time zones from the system's zoneinfo files into the quickstart's servers.
//!
//! The conversion tool emits thousands of statements, which take many seconds to run. They are merged
//! into a few multi-row INSERTs that a new server runs during installation.

use super::server_program::{ServerProgram, command};
use anyhow::{Result, anyhow};
use std::path::{Path, PathBuf};

/// The system's time zone directory.
const ZONEINFO: &str = "/usr/share/zoneinfo";
/// Names of the conversion tool, newest first.
const TOOLS: [&str; 2] = ["mariadb-tzinfo-to-sql", "mysql_tzinfo_to_sql"];
/// Maximum rows per statement. During installation a server accepts only short statements.
const ROWS_MAX: usize = 400;
/// The variable that holds the current zone's ID in the tool's output.
const ZONE_ID_VARIABLE: &str = "@time_zone_id";

/// Returns the SQL file, generating it if necessary; `None` if the system has no zoneinfo or no conversion
/// tool.
pub(super) fn file(dir: &Path, program: &ServerProgram) -> Result<Option<PathBuf>> {
    std::fs::create_dir_all(dir).map_err(|e| anyhow!("{}: {e}", dir.display()))?;
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_path_buf());
    let file = dir.join("time_zones.sql");
    if file.is_file() {
        return Ok(Some(file));
    }
    let outputs = TOOLS
        .iter()
        .map(|t| command(program.tool(t)).arg(ZONEINFO).output());
    let generated = outputs.flatten().find(|o| o.status.success());
    let Some(sql) = generated.and_then(|o| String::from_utf8(o.stdout).ok()) else {
        return Ok(None);
    };
    let sql = merge_inserts(&sql);
    let written = std::fs::write(&file, sql);
    written.map_err(|e| anyhow!("{}: {e}", file.display()))?;
    Ok(Some(file))
}

/// Rows for one table.
struct Rows<'a> {
    into: &'a str,
    rows: Vec<String>,
}

/// Merges the tool's output into multi-row INSERTs. The duplicate zones under `posix/` and `right/` are
/// skipped.
fn merge_inserts(sql: &str) -> String {
    let mut tables: Vec<Rows<'_>> = Vec::new();
    let mut number = 0;
    let mut is_duplicate = false;
    for statement in sql.split(";\n").map(str::trim) {
        let insert = statement.strip_prefix("INSERT INTO ");
        let Some((into, values)) = insert.and_then(|i| i.split_once(" VALUES")) else {
            continue;
        };
        let table = into.split(' ').next().unwrap_or_default();
        let rows = values.split('\n').map(|r| r.trim().trim_matches(','));
        let mut rows: Vec<String> = rows.filter(|r| !r.is_empty()).map(String::from).collect();
        if table == "time_zone" {
            number += 1;
            rows = vec![format!("({number}, 'N')")];
        } else if table == "time_zone_name" {
            is_duplicate = values.contains("'posix/") || values.contains("'right/");
        }
        if is_duplicate && table != "time_zone" {
            continue;
        }
        let known = tables.iter().position(|t| t.into == into);
        let at = known.unwrap_or_else(|| {
            let rows = Vec::new();
            tables.push(Rows { into, rows });
            tables.len() - 1
        });
        let number = number.to_string();
        tables[at]
            .rows
            .extend(rows.iter().map(|r| r.replace(ZONE_ID_VARIABLE, &number)));
    }
    let mut out = String::from("USE mysql;\n");
    for table in &tables {
        let into = table
            .into
            .replace("time_zone (", "time_zone (Time_zone_id, ");
        for some in table.rows.chunks(ROWS_MAX) {
            out += &format!("INSERT INTO {into} VALUES {};\n", some.join(",\n"));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inserts_of_all_zones_are_merged() {
        let zone = |name: &str| {
            format!(
                "INSERT INTO time_zone (Use_leap_seconds) VALUES ('N');\n\
                 SET @time_zone_id= LAST_INSERT_ID();\n\
                 INSERT INTO time_zone_name (Name, Time_zone_id) VALUES ('{name}', @time_zone_id);\n\
                 INSERT INTO time_zone_transition (Time_zone_id, Transition_time) VALUES\n \
                 (@time_zone_id, -5)\n,(@time_zone_id, 7)\n;\n"
            )
        };
        let sql = merge_inserts(&["A/B", "posix/A/B", "C"].map(zone).concat());
        let expected = "USE mysql;\n\
            INSERT INTO time_zone (Time_zone_id, Use_leap_seconds) VALUES (1, 'N'),\n(2, 'N'),\n(3, 'N');\n\
            INSERT INTO time_zone_name (Name, Time_zone_id) VALUES ('A/B', 1),\n('C', 3);\n\
            INSERT INTO time_zone_transition (Time_zone_id, Transition_time) VALUES \
            (1, -5),\n(1, 7),\n(3, -5),\n(3, 7);\n";
        assert_eq!(sql, expected);
    }
}
