//! Session state tracking for clients: their `session_track_*` variables, and the changes reported in the
//! response to a SET. Drivers rely on these reports to decode results and to learn the isolation level.

use super::assignments::is_tracking_variable;
use crate::exec::backend::leased;
use crate::exec::{Run, any_shard};
use crate::session::settings::SessionSettings;
use crate::session::{ExecError, Session};
use errors::SettingError;
use shard::{Settings, WAIT_TIMEOUT};
use sql::Flavor;
use sql::set::{Assignment, SetTarget};
use wire::caps::CLIENT_SESSION_TRACK;
use wire::session_state::StateEntry;

const CHARACTER_SETS: [&str; 3] = [
    "character_set_client",
    "character_set_connection",
    "character_set_results",
];

/// Validates the value of a `session_track_*` variable and returns the literal to store in the session.
pub(super) fn normalize(variable: &str, literal: &str) -> Result<String, SettingError> {
    let value = text_of(literal).to_ascii_lowercase();
    let is_listed = |b: u8| b.is_ascii_alphanumeric() || b"_,* ".contains(&b);
    let normalized = match (variable.trim_start_matches("session_track_"), &*value) {
        _ if literal == "DEFAULT" => Ok(literal.to_string()),
        ("schema" | "state_change", "1" | "on") => Ok("1".to_string()),
        ("schema" | "state_change", "0" | "off") => Ok("0".to_string()),
        ("schema" | "state_change", _) => Err("ON or OFF"),
        ("system_variables", list) if list != "null" && list.bytes().all(is_listed) => {
            Ok(format!("'{list}'"))
        }
        ("system_variables", _) => Err("a comma-separated list of variable names, or *"),
        ("transaction_info" | "gtids", "0" | "off") => Ok("'OFF'".to_string()),
        ("transaction_info" | "gtids", _) => {
            Err("only OFF, because each shard would report its own state")
        }
        _ => {
            return Err(SettingError::UnknownProxyVariable {
                variable: variable.to_string(),
            });
        }
    };
    normalized.map_err(|allowed| SettingError::InvalidProxyValue {
        variable: variable.to_string(),
        value,
        allowed,
    })
}

/// Decodes a settings literal: `'text'`, a number, or `_charset x'hex'`.
fn text_of(literal: &str) -> String {
    let Some((_, hex)) = literal
        .split_once(" x'")
        .filter(|_| literal.starts_with('_'))
    else {
        return unquote(literal);
    };
    let digits = hex.split('\'').next().unwrap_or_default();
    String::from_utf8_lossy(&hex::decode(digits).unwrap_or_default()).into_owned()
}

/// Builds the OK packet's session state. Reports every assigned variable, even if its value is unchanged.
pub(super) async fn report(
    session: &mut Session,
    list: &[Assignment],
    run: Run<'_>,
) -> Result<Vec<u8>, ExecError> {
    if session.io.capabilities & CLIENT_SESSION_TRACK == 0 {
        return Ok(Vec::new());
    }
    let flavor = session.worker.flavor.get();
    let mut known = Vec::new();
    let mut others = Vec::new();
    let settings = &session.client.settings;
    let names = list.iter().flat_map(|a| assigned(a, flavor));
    for name in names.filter(|n| settings.tracking.has(n.as_bytes())) {
        match value_of(settings, &name) {
            Some(value) => known.push((name, value)),
            None if is_tracking_variable(&name) => {}
            None => others.push(name),
        }
    }
    if !others.is_empty() {
        known.extend(shown_values(session, &others, run).await?);
    }
    let is_state = |a: &Assignment| match &a.target {
        SetTarget::Session(name) => flavor.mariadb || name != "session_track_state_change",
        SetTarget::Transaction {
            session: is_for_session,
            ..
        } => *is_for_session,
        _ => true,
    };
    let variables = known
        .iter()
        .map(|(name, value)| StateEntry::Variable(name.as_bytes(), value.as_bytes()));
    let changed = list.iter().any(is_state).then_some(StateEntry::Changed);
    Ok(session
        .client
        .settings
        .tracking
        .report(variables.chain(changed)))
}

/// Returns the system variables that an assignment sets.
fn assigned(assignment: &Assignment, flavor: Flavor) -> Vec<String> {
    match &assignment.target {
        SetTarget::Names { .. } | SetTarget::CharacterSet(_) => {
            CHARACTER_SETS.map(String::from).into()
        }
        SetTarget::Session(name) => vec![name.clone()],
        SetTarget::Transaction {
            session: true,
            isolation,
            read_only,
        } => {
            let isolation = isolation.iter().map(|_| flavor.isolation_variable());
            let read_only = read_only.map(|_| flavor.read_only_variable());
            isolation.chain(read_only).map(String::from).collect()
        }
        SetTarget::UserVariable(_) | SetTarget::Transaction { .. } => Vec::new(),
    }
}

/// Fetches variables with their values as a server displays them (`ON`, not 1).
async fn shown_values(
    session: &mut Session,
    names: &[String],
    run: Run<'_>,
) -> Result<Vec<(String, String)>, ExecError> {
    let held = session.branches.iter().next().map(|b| b.shard);
    let shard = held.unwrap_or_else(|| any_shard(session, run.catalog));
    let mode = session.client.settings.mode;
    leased::ask(session, shard, async |c| {
        c.shown_variables(names, mode).await
    })
    .await
}

fn value_of(settings: &SessionSettings, name: &str) -> Option<String> {
    let all = &settings.all;
    Some(match name {
        "autocommit" if settings.autocommit => "ON".to_string(),
        "autocommit" => "OFF".to_string(),
        WAIT_TIMEOUT => unquote(all.get(name)?),
        "time_zone" => unquote(all.get(name).unwrap_or("SYSTEM")),
        "character_set_client" => all.client_charset().to_string(),
        "character_set_results" => charset(all, all.get(name)),
        "character_set_connection" => {
            let collation = all.get("collation_connection").map(unquote);
            let of_collation = collation.as_deref().and_then(|c| c.split('_').next());
            charset(all, all.get(name).or(of_collation))
        }
        _ => return None,
    })
}

/// Returns the value of a character set variable, falling back to that of SET NAMES.
fn charset(settings: &Settings, value: Option<&str>) -> String {
    let names = || settings.get("names").and_then(|n| n.split(' ').next());
    match value.or_else(names) {
        Some(null) if null.eq_ignore_ascii_case("NULL") => String::new(),
        Some(name) => unquote(name),
        None => "utf8mb4".to_string(),
    }
}

fn unquote(literal: &str) -> String {
    literal.trim_matches('\'').to_string()
}
