//! The session variables under which a logged statement ran.

use sql::literal::quote_string;
use wire::binlog::transactions::LoggedStatement;
use wire::{Malformed, Reader};

/// The value of the count of updated databases if they are not listed.
const TOO_MANY_DATABASES: u8 = 254;

/// Returns the assignments of a SET statement that restores the statement's session.
pub(super) fn assignments(
    statement: &LoggedStatement<'_>,
    mariadb: bool,
) -> Result<Vec<String>, Malformed> {
    let mut reader = Reader::new(statement.status);
    let mut out = Vec::new();
    let mut micros = 0;
    while !reader.is_empty() {
        match reader.u8("status variable")? {
            0 => {
                let options = reader.u32("options")?;
                let bit = |n: u32| options >> n & 1;
                out.push(format!("foreign_key_checks = {}", 1 - bit(26)));
                if mariadb {
                    out.push(format!("check_constraint_checks = {}", 1 - bit(15)));
                    out.push(format!("explicit_defaults_for_timestamp = {}", bit(24)));
                    out.push(format!("sql_if_exists = {}", bit(28)));
                }
            }
            1 => out.push(format!("sql_mode = {}", reader.u64("sql_mode")?)),
            3 => numbers(
                &mut reader,
                &["auto_increment_increment", "auto_increment_offset"],
                &mut out,
            )?,
            4 => numbers(
                &mut reader,
                &[
                    "character_set_client",
                    "collation_connection",
                    "collation_server",
                ],
                &mut out,
            )?,
            5 => {
                let zone = String::from_utf8_lossy(short_string(&mut reader)?);
                out.push(format!("time_zone = {}", quote_string(&zone)));
            }
            6 => drop(short_string(&mut reader)?),
            7 => numbers(&mut reader, &["lc_time_names"], &mut out)?,
            8 => drop(reader.u16("database collation")?),
            9 | 17 | 129 => drop(reader.u64("transaction id")?),
            11 => drop((short_string(&mut reader)?, short_string(&mut reader)?)),
            12 => {
                let count = reader.u8("database count")?;
                for _ in 0..if count == TOO_MANY_DATABASES {
                    0
                } else {
                    count
                } {
                    while reader.u8("database name")? != 0 {}
                }
            }
            13 | 128 => {
                micros = u32::from(reader.u16("microseconds")?)
                    | u32::from(reader.u8("microseconds")?) << 16
            }
            16 => out.push(format!(
                "explicit_defaults_for_timestamp = {}",
                reader.u8("flag")?
            )),
            18 => numbers(&mut reader, &["default_collation_for_utf8mb4"], &mut out)?,
            19 => out.push(format!("sql_require_primary_key = {}", reader.u8("flag")?)),
            // As in a server: codes ascend, and the length of an unknown value is unknown.
            _ => break,
        }
    }
    out.push(format!("timestamp = {}.{micros:06}", statement.started_s));
    Ok(out)
}

fn numbers(
    reader: &mut Reader<'_>,
    names: &[&str],
    out: &mut Vec<String>,
) -> Result<(), Malformed> {
    for name in names {
        out.push(format!("{name} = {}", reader.u16("session variable")?));
    }
    Ok(())
}

fn short_string<'e>(reader: &mut Reader<'e>) -> Result<&'e [u8], Malformed> {
    let length = reader.u8("string length")?;
    reader.bytes(length.into(), "string")
}
