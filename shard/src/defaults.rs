//! Global server variables that new sessions inherit. The proxy uses some in its own computations, requires
//! specific values for some, and requires others to match on all shards.

use crate::conn::ServerConn;
use crate::error::ShardError;
use crate::isolation::Isolation;
use sql::{Flavor, LexMode};

/// The server default of max_sort_length.
pub const DEFAULT_SORT_BYTES: usize = 1024;

/// Global variables with required values: name, accepted values, reason.
const REQUIRED: [(&str, &[&str], &str); 5] = [
    (
        "autocommit",
        &["1", "ON"],
        "the proxy starts transactions itself",
    ),
    (
        "completion_type",
        &["NO_CHAIN"],
        "the proxy ends transactions itself",
    ),
    (
        "sql_select_limit",
        &["18446744073709551615"],
        "a limit would truncate the results that the proxy reads",
    ),
    (
        "sql_auto_is_null",
        &["0", "OFF"],
        "no shard knows the session's last insert id",
    ),
    (
        "lower_case_table_names",
        &["0", "1"],
        "the proxy stores names either as written (0) or in lower case (1)",
    ),
];

/// Global variables that must match on all shards, because they affect statement results.
const MUST_MATCH: [&str; 5] = [
    "sql_mode",
    "max_sort_length",
    "div_precision_increment",
    "default_week_format",
    "lc_time_names",
];

/// Other global variables that the proxy reads.
const OTHERS: [&str; 7] = [
    "max_connections",
    "max_prepared_stmt_count",
    "innodb_rollback_on_timeout",
    "auto_increment_increment",
    "auto_increment_offset",
    "time_zone",
    "init_connect",
];

/// Exists only on MySQL.
const ACTIVATE_ROLES: &str = "activate_all_roles_on_login";

/// Exists since MySQL 8.0.30. When off, generated invisible primary keys are hidden everywhere.
const SHOW_GIPK: &str = "show_gipk_in_create_table_and_information_schema";

/// Compares time zones by converting one day in each half of the year, since SYSTEM may equal +00:00.
const ZONE: &str = "CONCAT(CONVERT_TZ('2026-01-15', @@GLOBAL.time_zone, '+00:00'), \
     CONVERT_TZ('2026-07-15', @@GLOBAL.time_zone, '+00:00'))";

/// The global variables of a server that matter to the proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerDefaults {
    /// The server's version.
    pub(crate) version: String,
    values: Vec<(&'static str, String)>,
    zone: String,
    /// The time zone SYSTEM is UTC.
    system_is_utc: bool,
}

impl ServerDefaults {
    /// Reads the variables from a server.
    pub async fn of(conn: &mut ServerConn) -> Result<Self, ShardError> {
        Ok(Self::with_value(conn, None).await?.0)
    }

    /// Reads the variables and the value of `expression` in one statement. Without one, the value is empty.
    pub(crate) async fn with_value(
        conn: &mut ServerConn,
        expression: Option<&str>,
    ) -> Result<(Self, String), ShardError> {
        let extra = expression.map(|sql| format!(", {sql}")).unwrap_or_default();
        let isolation = Flavor::from_version(&conn.version).isolation_variable();
        let required = REQUIRED.iter().map(|(name, ..)| *name);
        let names = Vec::from_iter(required.chain(MUST_MATCH).chain(OTHERS).chain([isolation]));
        let list = String::from_iter(names.iter().map(|name| format!(", @@GLOBAL.{name}")));
        // An explicit LIMIT overrides sql_select_limit.
        let last =
            format!("/*!80002 , @@GLOBAL.{ACTIVATE_ROLES} */ /*!80030 , @@GLOBAL.{SHOW_GIPK} */");
        let first = "VERSION(), @@system_time_zone = 'UTC'";
        let rows = conn
            .rows_of(&format!(
                "SELECT {first}, {ZONE}{extra}{list} {last} LIMIT 1"
            ))
            .await?;
        let mut row = rows.into_iter().next().unwrap_or_default().into_iter();
        let version = row.next().unwrap_or_default();
        let system_is_utc = row.next().is_some_and(|is| is == "1");
        let zone = row.next().unwrap_or_default();
        let value = expression.and_then(|_| row.next()).unwrap_or_default();
        let values = names
            .into_iter()
            .chain([ACTIVATE_ROLES, SHOW_GIPK])
            .zip(row)
            .collect();
        let defaults = Self {
            version,
            values,
            zone,
            system_is_utc,
        };
        Ok((defaults, value))
    }

    /// Returns a query for the variables on which all instances of a shard must agree: one row, with a column
    /// named after each variable. The value of `time_zone` is only good for comparison.
    pub fn agreement_query() -> String {
        let names = REQUIRED.iter().map(|(name, ..)| *name).chain(MUST_MATCH);
        let list = String::from_iter(names.map(|name| format!(", @@GLOBAL.{name} AS {name}")));
        format!("SELECT {ZONE} AS time_zone{list} LIMIT 1")
    }

    fn get(&self, name: &str) -> &str {
        let found = self.values.iter().find(|(n, _)| *n == name);
        found.map_or("", |(_, value)| value)
    }

    /// Returns sql_mode; empty before a server has responded.
    pub fn sql_mode(&self) -> &str {
        self.get("sql_mode")
    }

    /// Returns time_zone, with `UTC` for a SYSTEM zone that is UTC; empty before a server has responded.
    pub fn time_zone(&self) -> &str {
        match self.get("time_zone") {
            "SYSTEM" if self.system_is_utc => "UTC",
            zone => zone,
        }
    }

    /// Returns the default transaction isolation level.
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

    /// Returns true if a lock wait timeout rolls back the whole transaction.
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
            .unwrap_or(DEFAULT_SORT_BYTES)
    }

    /// Returns the reason and the fix if the proxy cannot use a server with these settings.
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
        if ["0", "OFF"].contains(&self.get(SHOW_GIPK)) {
            return Some(format!(
                "its {SHOW_GIPK} is 0 and must be 1: otherwise shards could generate duplicate \
                 my_row_id values undetected"
            ));
        }
        if ["1", "ON"].contains(&self.get(ACTIVATE_ROLES)) {
            return Some(format!(
                "its {ACTIVATE_ROLES} is 1 and must be 0: otherwise users would get the privileges of the \
                 proxy's internal roles"
            ));
        }
        if LexMode::has_bracket_quotes(self.sql_mode()) {
            return Some(
                "its sql_mode includes MSSQL, whose identifier quoting the proxy does not \
                support"
                    .to_string(),
            );
        }
        // init_connect runs for client accounts, but not for the account that reads these variables.
        let text = self.get("init_connect").to_ascii_lowercase();
        let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let is_asked =
            |word: &&str| word.ends_with("isolation") || self.values.iter().any(|(n, _)| n == word);
        let set = words.find(is_asked)?;
        Some(format!(
            "its init_connect sets {set}, which the proxy cannot track; set it as a global variable instead"
        ))
    }

    /// Describes the settings that would make statements behave differently than on shard `name`.
    pub(crate) fn difference(&self, other: &Self, name: &str) -> Option<String> {
        let zone = (self.zone != other.zone).then_some("time_zone");
        let others = MUST_MATCH
            .into_iter()
            .filter(|v| self.get(v) != other.get(v));
        let describe = |variable: &str| {
            format!(
                "its {variable} ('{}') differs from that of shard {name} ('{}')",
                self.get(variable),
                other.get(variable)
            )
        };
        let all = Vec::from_iter(zone.into_iter().chain(others).map(describe)).join(", and ");
        (!all.is_empty()).then(|| format!("{all}; use the same value on all shards"))
    }
}
