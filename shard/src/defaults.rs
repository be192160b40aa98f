//! What a server's configuration makes of new sessions. The proxies compute with some of it, cannot work
//! under some, and need some to be the same on all shards.

use crate::conn::ServerConn;
use crate::error::ShardError;
use crate::isolation::Isolation;
use sql::{Flavor, LexMode};

/// max_sort_length of a server that was left alone.
pub const USUAL_SORT_BYTES: usize = 1024;

/// Global variables that must have one of these values, and why.
const REQUIRED: [(&str, &[&str], &str); 5] = [
    (
        "autocommit",
        &["1", "ON"],
        "the proxies begin transactions themselves",
    ),
    (
        "completion_type",
        &["NO_CHAIN"],
        "the proxies end transactions themselves",
    ),
    (
        "sql_select_limit",
        &["18446744073709551615"],
        "it would cut what the proxies read",
    ),
    (
        "sql_auto_is_null",
        &["0", "OFF"],
        "no shard knows the last id",
    ),
    (
        "lower_case_table_names",
        &["0", "1"],
        "the proxies keep names as they are written, or with 1 in lower case",
    ),
];

/// Global variables by which shards would compute different values for one statement.
const ALIKE: [&str; 5] = [
    "sql_mode",
    "max_sort_length",
    "div_precision_increment",
    "default_week_format",
    "lc_time_names",
];

/// Further ones that are asked for.
const OTHERS: [&str; 7] = [
    "max_connections",
    "max_prepared_stmt_count",
    "innodb_rollback_on_timeout",
    "auto_increment_increment",
    "auto_increment_offset",
    "time_zone",
    "init_connect",
];

/// MySQL has it since 8.0.30. Without it, an AUTO_INCREMENT key that a server makes up is seen nowhere.
const SHOWS_MADE_KEYS: &str = "show_gipk_in_create_table_and_information_schema";

/// Zones are compared by what they make of a day in each half of the year: SYSTEM may be +00:00.
const ZONE: &str = "CONCAT(CONVERT_TZ('2026-01-15', @@GLOBAL.time_zone, '+00:00'), \
     CONVERT_TZ('2026-07-15', @@GLOBAL.time_zone, '+00:00'))";

/// The global variables of a server that matter to the proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerDefaults {
    /// The server's version.
    pub(crate) version: String,
    values: Vec<(&'static str, String)>,
    zone: String,
}

impl ServerDefaults {
    /// Asks a server.
    pub async fn of(conn: &mut ServerConn) -> Result<Self, ShardError> {
        let isolation = Flavor::from_version(&conn.version).isolation_variable();
        let required = REQUIRED.iter().map(|(name, ..)| *name);
        let names = Vec::from_iter(required.chain(ALIKE).chain(OTHERS).chain([isolation]));
        let list = String::from_iter(names.iter().map(|name| format!(", @@GLOBAL.{name}")));
        // Without LIMIT, sql_select_limit would count.
        let last = format!("/*!80030 , @@GLOBAL.{SHOWS_MADE_KEYS} */");
        let answer = conn
            .run(&format!("SELECT VERSION(), {ZONE}{list} {last} LIMIT 1"))
            .await?;
        let rows = answer.text_rows().map_err(|e| conn.broken(e))?;
        let mut row = rows.into_iter().next().unwrap_or_default().into_iter();
        let version = row.next().unwrap_or_default();
        let zone = row.next().unwrap_or_default();
        let values = names
            .into_iter()
            .chain([SHOWS_MADE_KEYS])
            .zip(row)
            .collect();
        Ok(Self {
            version,
            values,
            zone,
        })
    }

    fn get(&self, name: &str) -> &str {
        let found = self.values.iter().find(|(n, _)| *n == name);
        found.map_or("", |(_, value)| value)
    }

    /// Empty before a server has answered.
    pub fn sql_mode(&self) -> &str {
        self.get("sql_mode")
    }

    /// The level of transactions.
    pub fn isolation(&self) -> Isolation {
        let mut levels = self
            .values
            .iter()
            .filter(|(n, _)| n.ends_with("_isolation"));
        levels
            .find_map(|(_, level)| Isolation::of(level))
            .unwrap_or_default()
    }

    /// auto_increment_increment and auto_increment_offset.
    pub fn id_steps(&self) -> (u64, u64) {
        let number = |name| self.get(name).parse().unwrap_or(1);
        (
            number("auto_increment_increment"),
            number("auto_increment_offset"),
        )
    }

    /// True if a lock wait timeout ends the whole transaction.
    pub fn rolls_back_on_timeout(&self) -> bool {
        ["1", "ON"].contains(&self.get("innodb_rollback_on_timeout"))
    }

    /// True if lower_case_table_names is 1.
    pub fn has_lower_case_names(&self) -> bool {
        self.get("lower_case_table_names") == "1"
    }

    /// max_connections; the servers' default before one has responded.
    pub fn max_connections(&self) -> usize {
        self.get("max_connections").parse().unwrap_or(151)
    }

    /// max_prepared_stmt_count; the servers' default before one has responded.
    pub fn max_prepared(&self) -> u64 {
        self.get("max_prepared_stmt_count")
            .parse()
            .unwrap_or(16_382)
    }

    /// max_sort_length.
    pub fn sort_bytes(&self) -> usize {
        self.get("max_sort_length")
            .parse()
            .unwrap_or(USUAL_SORT_BYTES)
    }

    /// Why no proxy can use such a server, and what to change; `None` if they can.
    pub fn obstacle(&self) -> Option<String> {
        for (name, good, why) in REQUIRED {
            let value = self.get(name);
            if !good.contains(&value) {
                return Some(format!(
                    "its {name} is {value} and must be {}: {why}",
                    good[0]
                ));
            }
        }
        if ["0", "OFF"].contains(&self.get(SHOWS_MADE_KEYS)) {
            return Some(format!(
                "its {SHOWS_MADE_KEYS} is 0 and must be 1: shards would give the same my_row_id unseen"
            ));
        }
        if LexMode::has_bracket_quotes(self.sql_mode()) {
            return Some("its sql_mode has MSSQL, whose names the proxies do not read".to_string());
        }
        // It runs for the accounts of sessions, and not for the one that asks here.
        let text = self.get("init_connect").to_ascii_lowercase();
        let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let is_asked =
            |word: &&str| word.ends_with("isolation") || self.values.iter().any(|(n, _)| n == word);
        let set = words.find(is_asked)?;
        Some(format!(
            "its init_connect sets {set}, unseen by the proxies; make that a global setting"
        ))
    }

    /// In what statements would mean something else than on another shard, which is called `name`.
    pub(crate) fn difference(&self, other: &Self, name: &str) -> Option<String> {
        let zone = (self.zone != other.zone).then_some("time_zone");
        let variable = zone.or_else(|| ALIKE.into_iter().find(|v| self.get(v) != other.get(v)))?;
        Some(format!(
            "its {variable} ('{}') does not mean the same as that of shard {name} ('{}'); \
             give all shards the same",
            self.get(variable),
            other.get(variable)
        ))
    }
}
