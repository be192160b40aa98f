//! Warnings of UPDATE and DELETE.

use super::grammar::{Grammar, Kind, Sql};
use super::schema::Type;
use crate::compare::Seen;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// A server lists no more (max_error_count), and which these are depends on the order of rows.
const LISTED_MAX: u16 = 64;

/// The warnings of the last statement that no plan changes, sorted, and without the number of the row, which
/// each shard counts for itself. A value that is stored warns once for its row. A condition warns as often
/// as a server chooses to evaluate it, unless the statement leaves no choice.
pub async fn of_change(conn: &mut Conn, sql: &Sql, seen: &Seen) -> Vec<String> {
    let is_change = sql.kind == Kind::Write && !sql.writes_given_rows();
    let count = match seen {
        Seen::Answer { warnings, .. } if is_change && *warnings > 0 => *warnings,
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
        let is_of_value = text.contains(" for column ")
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

impl Grammar {
    /// A change that looks at every row once, since `v` and `b` have no index, and warns about many.
    pub fn change_that_warns(&mut self) -> Sql {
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
