//! `SET autocommit`, which the proxy handles itself because all branches of a transaction end together.

use super::assignments::{ServerSet, value_text};
use super::read_back;
use crate::exec::Run;
use crate::exec::transaction::control;
use crate::session::setting_checks::store_settings;
use crate::session::{ExecError, Session};
use sql::set::{Assignment, SetTarget, SetValueKind};

const NAME: &str = "autocommit";
/// A harmless boolean variable, set to find out how the server interprets a value.
const PROBE_VARIABLE: &str = "sql_warnings";

fn is_autocommit(a: &Assignment) -> bool {
    matches!(&a.target, SetTarget::Session(name) if name == NAME)
}

/// Returns the `autocommit` value that a SET requests, if any. The last assignment wins.
pub(super) async fn requested(
    session: &mut Session,
    list: &[Assignment],
    run: Run<'_>,
) -> Result<Option<bool>, ExecError> {
    let mut wanted = None;
    for a in list.iter().filter(|a| is_autocommit(a)) {
        let value = value_text(session, a, run)?;
        wanted = Some(match (a.kind, parse_boolean(&value)) {
            (SetValueKind::Default, _) => true,
            (_, Some(on)) => on,
            _ => evaluate(session, a.kind, value, run).await?,
        });
    }
    Ok(wanted)
}

/// Has a server evaluate a value as a boolean.
async fn evaluate(
    session: &mut Session,
    kind: SetValueKind,
    value: Vec<u8>,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    let mut set = ServerSet {
        assignments: [format!("SESSION {PROBE_VARIABLE} = ").as_bytes(), &value].concat(),
        system: vec![PROBE_VARIABLE.to_string()],
        ..Default::default()
    };
    if kind == SetValueKind::Expression {
        set.expressions.push(value);
    }
    let done = read_back::run(session, &set, run).await;
    let done = done.map_err(|stop| match stop {
        ExecError::Server(mut err) => {
            err.message = err.message.replace(PROBE_VARIABLE, NAME);
            ExecError::Server(err)
        }
        other => other,
    })?;
    // Restore the connection's previous value.
    let before = session
        .client
        .settings
        .all
        .get(PROBE_VARIABLE)
        .unwrap_or("DEFAULT");
    let back = format!("{PROBE_VARIABLE} = {before}");
    let conn = session.branches.held(done.shard)?.conn()?;
    conn.set_session(&back).await?;
    conn.mark_state_known();
    Ok(done.system.first().is_some_and(|(_, value)| value == "1"))
}

/// Parses the literals that unambiguously mean ON or OFF.
fn parse_boolean(value: &[u8]) -> Option<bool> {
    let text = std::str::from_utf8(value).ok()?.to_ascii_lowercase();
    match text.as_str() {
        "1" | "on" | "true" | "'on'" => Some(true),
        "0" | "off" | "false" | "'off'" => Some(false),
        _ => None,
    }
}

/// Turns autocommit on or off.
pub(super) async fn apply(session: &mut Session, on: bool) -> Result<(), ExecError> {
    if on && !session.client.settings.autocommit {
        // As on a single server, turning it on commits the open transaction.
        control::commit_all(session).await?;
    }
    let value = if on { "DEFAULT" } else { "0" };
    store_settings(
        &session.worker,
        &mut session.client,
        &[(NAME.to_string(), value.to_string())],
    )
}

#[cfg(test)]
mod tests {
    use super::parse_boolean;

    #[test]
    fn parses_only_unambiguous_booleans() {
        for on in ["1", "ON", "true", "'on'"] {
            assert_eq!(parse_boolean(on.as_bytes()), Some(true), "{on}");
        }
        for off in ["0", "off", "FALSE", "'OFF'"] {
            assert_eq!(parse_boolean(off.as_bytes()), Some(false), "{off}");
        }
        for other in ["00", "-0", "2", "NULL", "'1'", "'true'", "x'31'", "yes"] {
            assert_eq!(parse_boolean(other.as_bytes()), None, "{other}");
        }
    }
}
