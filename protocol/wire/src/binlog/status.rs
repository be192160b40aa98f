//! The status variables of a query event: the session state with which a replica runs the statement.

use std::collections::BTreeMap;

const OPTIONS: u8 = 0;
const SQL_MODE: u8 = 1;
const AUTO_INCREMENT: u8 = 3;
const COLLATIONS: u8 = 4;
const TIME_ZONE: u8 = 5;
const MYSQL_MICROSECONDS: u8 = 13;
const MYSQL_EXPLICIT_DEFAULTS: u8 = 16;
const MYSQL_UTF8MB4_COLLATION: u8 = 18;
const MARIADB_MICROSECONDS: u8 = 128;

/// The SQL modes, in the order of their bits. The flavors disagree on one.
const MODES: &str = "REAL_AS_FLOAT PIPES_AS_CONCAT ANSI_QUOTES IGNORE_SPACE IGNORE_BAD_TABLE_OPTIONS \
    ONLY_FULL_GROUP_BY NO_UNSIGNED_SUBTRACTION NO_DIR_IN_CREATE POSTGRESQL ORACLE MSSQL DB2 MAXDB \
    NO_KEY_OPTIONS NO_TABLE_OPTIONS NO_FIELD_OPTIONS MYSQL323 MYSQL40 ANSI NO_AUTO_VALUE_ON_ZERO \
    NO_BACKSLASH_ESCAPES STRICT_TRANS_TABLES STRICT_ALL_TABLES NO_ZERO_IN_DATE NO_ZERO_DATE \
    ALLOW_INVALID_DATES ERROR_FOR_DIVISION_BY_ZERO TRADITIONAL NO_AUTO_CREATE_USER HIGH_NOT_PRECEDENCE \
    NO_ENGINE_SUBSTITUTION PAD_CHAR_TO_FULL_LENGTH EMPTY_STRING_IS_NULL/TIME_TRUNCATE_FRACTIONAL \
    SIMULTANEOUS_ASSIGNMENT TIME_ROUND_FRACTIONAL";

/// Encodes the session variables of a statement in UTF-8. Collations are given by their ids.
pub fn status_variables(values: &BTreeMap<String, String>, time_us: u64, mariadb: bool) -> Vec<u8> {
    let text = |name: &str| values.get(name).map(String::as_str);
    let is_off = |name: &str| matches!(text(name), Some("0" | "OFF"));
    let number = |name: &str, default: u16| {
        let given = text(name).and_then(|value| value.parse::<u16>().ok());
        given.unwrap_or(default).to_le_bytes()
    };
    let utf8mb4: u16 = if mariadb { 45 } else { 255 };
    let explicit_defaults = !is_off("explicit_defaults_for_timestamp");
    let options = u32::from(is_off("check_constraint_checks")) << 15
        | u32::from(mariadb && explicit_defaults) << 24
        | u32::from(is_off("foreign_key_checks")) << 26;
    let zone = text("time_zone").unwrap_or("SYSTEM");

    let mut out = vec![OPTIONS];
    out.extend(options.to_le_bytes());
    out.push(SQL_MODE);
    out.extend(mode_bits(text("sql_mode").unwrap_or_default()).to_le_bytes());
    out.push(AUTO_INCREMENT);
    out.extend(number("auto_increment_increment", 1));
    out.extend(number("auto_increment_offset", 1));
    out.push(COLLATIONS);
    out.extend(utf8mb4.to_le_bytes());
    out.extend(number("collation_connection", utf8mb4));
    out.extend(number("collation_server", utf8mb4));
    out.extend([TIME_ZONE, zone.len() as u8]);
    out.extend(zone.bytes());
    if mariadb {
        out.push(MARIADB_MICROSECONDS);
    } else {
        out.extend([MYSQL_EXPLICIT_DEFAULTS, u8::from(explicit_defaults)]);
        out.push(MYSQL_UTF8MB4_COLLATION);
        out.extend(number("default_collation_for_utf8mb4", utf8mb4));
        out.push(MYSQL_MICROSECONDS);
    }
    out.extend(&(time_us % 1_000_000).to_le_bytes()[..3]);
    out
}

fn mode_bits(modes: &str) -> u64 {
    let is_set = |name: &str| modes.split(',').any(|mode| mode == name);
    let all = MODES.split(' ').enumerate();
    all.map(|(bit, names)| u64::from(names.split('/').any(is_set)) << bit)
        .sum()
}

#[cfg(test)]
mod tests {
    #[test]
    fn default_modes_have_the_numbers_that_servers_log() {
        let common = "STRICT_TRANS_TABLES,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION";
        let mariadb = format!("{common},NO_AUTO_CREATE_USER");
        assert_eq!(super::mode_bits(&mariadb), 1_411_383_296);
        let mysql = format!("{common},ONLY_FULL_GROUP_BY,NO_ZERO_IN_DATE,NO_ZERO_DATE");
        assert_eq!(super::mode_bits(&mysql), 1_168_113_696);
    }
}
