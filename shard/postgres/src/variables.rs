//! The session variables that decide how statements run. They live on the dialect shard, and are read from
//! there after every SET.

use crate::failure::Outcome;
use postgres_sql::argument::SessionModes;
use postgres_sql::collation::{Charset, PgCollation};
use shard::{Isolation, ServerConn};
use sql::{Flavor, LexMode, NonAscii};

/// The flags of sql_mode that change the meaning of translated syntax.
const UNUSUAL_MODES: [&str; 5] = [
    "ORACLE",
    "MSSQL",
    "HIGH_NOT_PRECEDENCE",
    "PAD_CHAR_TO_FULL_LENGTH",
    "EMPTY_STRING_IS_NULL",
];

/// A session's variables.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Variables {
    pub settings: SessionModes,
    /// The character set of results, if there is one and it is supported.
    pub results: Option<Charset>,
    /// The active role, on which privileges depend.
    role: String,
    pub isolation: Isolation,
    pub is_read_only: bool,
    pub checks_foreign_keys: bool,
    pub is_autocommit: bool,
    /// The timeouts of row locks and of table locks.
    pub lock_wait_s: [u64; 2],
    /// The limits on all statements and on queries; 0 for none.
    pub timeout_ms: [u64; 2],
    /// The statement that sets the variables again that [`copy_settings`] changes.
    pub restore: String,
}

fn read_only_variable(flavor: Flavor) -> String {
    flavor
        .isolation_variable()
        .replace("isolation", "read_only")
}

/// Returns the statement after which rows are copied and read unchanged, in UTF-8 and UTC.
pub(crate) fn copy_settings(flavor: Flavor) -> String {
    format!(
        "SET character_set_client = utf8mb4, character_set_results = utf8mb4, collation_connection = \
         utf8mb4_general_ci, sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO', time_zone = '+00:00', \
         sql_select_limit = {}, {} = 0",
        u64::MAX,
        read_only_variable(flavor)
    )
}

/// Returns the offset of a time zone that never changes it.
fn utc_offset_s(zone: &str, system_zone: &str) -> Option<i32> {
    if zone == "UTC" || zone == "SYSTEM" && system_zone == "UTC" {
        return Some(0);
    }
    let (hours, minutes) = zone.get(1..)?.split_once(':')?;
    let seconds = hours.parse::<i32>().ok()? * 3600 + minutes.parse::<i32>().ok()? * 60;
    Some(if zone.starts_with('-') {
        -seconds
    } else {
        seconds
    })
}

/// Derives the modes from the current database and the variables that `get` returns.
fn modes<'v>(database: Option<&String>, get: impl Fn(&str) -> &'v str) -> SessionModes {
    let is_on = |name: &str| ["1", "ON"].contains(&get(name));
    let mode = get("sql_mode");
    let client = get("character_set_client");
    let results = get("character_set_results");
    let collation = PgCollation::of(get("collation_connection"));
    let converts_results = !["", "binary"].contains(&results);
    let charset = Charset::of(client).zip(collation.as_ref());
    SessionModes {
        database: database.filter(|name| !name.is_empty()).cloned(),
        mode: LexMode {
            non_ascii: NonAscii::of(client),
            ..LexMode::from_sql_mode(mode)
        },
        is_unusual: UNUSUAL_MODES.iter().any(|flag| mode.contains(flag))
            || is_on("sql_safe_updates")
            || is_on("sql_auto_is_null")
            || get("sql_select_limit") != u64::MAX.to_string()
            || converts_results && Charset::of(results).is_none(),
        charset: charset.map(|(own, literals)| {
            if own == literals.charset {
                own
            } else {
                Charset::Ascii
            }
        }),
        collation: collation.clone(),
        utc_offset_s: utc_offset_s(get("time_zone"), get("system_time_zone")),
        zero_is_value: mode.contains("NO_AUTO_VALUE_ON_ZERO"),
        has_id_steps: get("auto_increment_increment") != "1",
    }
}

/// Returns the statement that undoes [`copy_settings`].
fn restoring_statement<'v>(get: impl Fn(&str) -> &'v str, read_only: &str) -> String {
    let client = get("character_set_client");
    let results = get("character_set_results");
    let restored = |name: &str| match get(name) {
        "" if name != "sql_mode" => format!("{name} = NULL"),
        value if value.parse::<u64>().is_ok() => format!("{name} = {value}"),
        value => format!("{name} = '{value}'"),
    };
    let changed = [
        "character_set_client",
        "character_set_results",
        "collation_connection",
        "sql_mode",
        "time_zone",
        "sql_select_limit",
        read_only,
    ];
    let mut assignments = changed.map(restored).to_vec();
    // Only SET NAMES gives results a collation that is not their character set's default.
    if client == results && get("collation_connection").starts_with(&format!("{client}_")) {
        assignments.splice(
            ..3,
            [format!(
                "NAMES {client} COLLATE {}",
                get("collation_connection")
            )],
        );
    }
    format!("SET {}", assignments.join(", "))
}

impl Variables {
    /// Returns the name of the active internal role, without the quotes and host that MySQL adds.
    pub(crate) fn internal_role(&self) -> Option<&str> {
        self.role
            .split(['`', '"'])
            .find(|part| part.starts_with("shardwright_"))
    }

    pub(crate) async fn read(dialect: &mut ServerConn, flavor: Flavor) -> Outcome<Self> {
        let isolation = flavor.isolation_variable();
        let read_only = read_only_variable(flavor);
        let timeout = if flavor.mariadb {
            "max_statement_time"
        } else {
            "max_execution_time"
        };
        let names = format!(
            "sql_mode character_set_client character_set_results collation_connection time_zone \
             system_time_zone {isolation} {read_only} foreign_key_checks autocommit innodb_lock_wait_timeout \
             lock_wait_timeout {timeout} sql_select_limit sql_safe_updates sql_auto_is_null \
             auto_increment_increment"
        );
        let names = Vec::from_iter(names.split(' '));
        let list = String::from_iter(
            names
                .iter()
                .map(|name| format!(", CAST(@@{name} AS BINARY)")),
        );
        let sql = format!(
            "SELECT CAST(DATABASE() AS BINARY), CAST(CURRENT_ROLE() AS BINARY){list} LIMIT 1"
        );
        let row = dialect
            .run(&sql)
            .await?
            .text_rows()?
            .pop()
            .unwrap_or_default();
        let get = |name: &str| {
            names
                .iter()
                .position(|n| *n == name)
                .and_then(|n| row.get(n + 2))
                .map_or("", String::as_str)
        };
        let is_on = |name: &str| ["1", "ON"].contains(&get(name));
        let number = |name: &str| get(name).parse::<f64>().unwrap_or(0.0);
        let timeout_ms =
            (number(timeout) * if flavor.mariadb { 1000.0 } else { 1.0 }).ceil() as u64;
        Ok(Self {
            settings: modes(row.first(), get),
            results: Charset::of(get("character_set_results")),
            role: row.get(1).cloned().unwrap_or_default(),
            isolation: Isolation::of(get(isolation)).unwrap_or_default(),
            is_read_only: is_on(&read_only),
            checks_foreign_keys: is_on("foreign_key_checks"),
            is_autocommit: is_on("autocommit"),
            lock_wait_s: ["innodb_lock_wait_timeout", "lock_wait_timeout"]
                .map(|name| number(name) as u64),
            timeout_ms: [if flavor.mariadb { timeout_ms } else { 0 }, timeout_ms],
            restore: restoring_statement(get, &read_only),
        })
    }

    /// Returns the SET statements for PostgreSQL, whose timeouts are milliseconds in 31 bits.
    pub(crate) fn for_server(&self, lock_wait_s: u64, timeout_ms: u64) -> String {
        let limited = |ms: u64| ms.min(i32::MAX as u64);
        format!(
            "SET lock_timeout = {}; SET statement_timeout = {}; SET session_replication_role = {}",
            limited(lock_wait_s.saturating_mul(1000)).max(1),
            limited(timeout_ms),
            if self.checks_foreign_keys {
                "origin"
            } else {
                "replica"
            }
        )
    }
}
