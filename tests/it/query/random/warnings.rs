//! Compares the warnings of UPDATE and DELETE.

use super::grammar::{Grammar, Kind, Sql};
use super::schema::Type;
use crate::query::compare::Seen;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// A server lists at most this many warnings (`max_error_count`), and which ones depends on the order of the
/// rows.
const LISTED_MAX: u16 = 64;

/// Returns the last statement's warnings that do not depend on the query plan, sorted and without row
/// numbers, which each shard counts separately. A stored value warns once for its row. A condition warns as
/// often as the server evaluates it, unless the statement leaves the server no choice.
pub async fn of_dml(conn: &mut Conn, sql: &Sql, seen: &Seen) -> Vec<String> {
    let is_change = sql.kind == Kind::Write && !sql.is_insert();
    let count = match seen {
        Seen::Success { warnings, .. } if is_change && *warnings > 0 => *warnings,
        _ => return Vec::new(),
    };
    if count > LISTED_MAX {
        return Vec::new();
    }
    let listed: Vec<(String, u16, String)> = conn.query("SHOW WARNINGS").await.unwrap();
    let mut out = Vec::new();
    if listed.len() != usize::from(count) {
        out.push(format!(
            "{count} warnings are counted, {} listed",
            listed.len()
        ));
    }
    for (level, code, text) in listed {
        let is_of_value = is_about_assigned_column(&text, sql)
            || ["Column ", "Duplicate "]
                .iter()
                .any(|w| text.starts_with(w));
        if is_of_value || sql.warns_by_row {
            out.push(format!(
                "{level} {code} {}",
                text.split(" at row ").next().unwrap()
            ));
        }
    }
    out.sort();
    out
}

/// MySQL also names a column when it converts a constant of a condition.
fn is_about_assigned_column(warning: &str, sql: &Sql) -> bool {
    let Some((_, rest)) = warning.rsplit_once(" for column ") else {
        return false;
    };
    let column = rest.rsplit(['\'', '`']).nth(1).unwrap();
    let text = sql.text();
    let assignments = text
        .rsplit_once(" WHERE ")
        .map_or(&*text, |(before, _)| before);
    assignments
        .split(|c: char| !c.is_alphanumeric())
        .any(|word| word == column)
}

impl Grammar {
    /// Returns an UPDATE or DELETE that scans every row once (`v` and `b` have no index) and raises many
    /// warnings.
    pub fn dml_with_warnings(&mut self) -> Sql {
        let name = *self.rng.pick(&["h", "o", "ri", "ref", "sg"]);
        let text = match self.rng.below(5) {
            0 => format!("DELETE IGNORE FROM {name} WHERE b + 0 = v + 4"),
            1 => format!("DELETE IGNORE FROM {name} WHERE 100 / (v % 3) = v * 10"),
            2 => format!(
                "UPDATE IGNORE {name} SET v = b WHERE v % 7 = {}",
                self.rng.below(7)
            ),
            3 => format!("UPDATE IGNORE {name} SET v = v + 1 WHERE b + 0 = 5"),
            _ => {
                let value = self.value(Type::Int, 100);
                format!(
                    "UPDATE IGNORE {name} SET v = {value} WHERE v % 7 = {}",
                    self.rng.below(7)
                )
            }
        };
        let mut sql = self.done(Kind::Write, false, text);
        sql.warns_by_row = true;
        sql
    }
}
