//! Validates and stores session settings.

use super::client_state::ClientState;
use super::exec_error::ExecError;
use crate::worker::Worker;
use errors::SettingError;
use shard::Settings;
use sql::LexMode;

/// Maximum total size of a session's settings and user variables.
pub(crate) const SETTINGS_BYTES_MAX: usize = 1 << 20;

pub(crate) fn check_size(settings: &shard::Settings) -> Result<(), ExecError> {
    if settings.bytes() > SETTINGS_BYTES_MAX {
        let max_bytes = SETTINGS_BYTES_MAX;
        return Err(SettingError::SettingsTooLarge { max_bytes }.into());
    }
    Ok(())
}

/// Rejects settings that the proxy cannot support, such as those under which it would parse statements
/// differently from the server.
pub(crate) fn check_supported(settings: &Settings) -> Result<(), ExecError> {
    let charset = settings.client_charset().to_ascii_lowercase();
    if !wire::charset::is_ascii_safe(&charset) {
        return Err(SettingError::ClientCharacterSet { name: charset }.into());
    }
    let name = settings.connection_charset().to_ascii_lowercase();
    if !wire::charset::preserves_ascii(&name) {
        return Err(SettingError::ConnectionCharacterSet { name }.into());
    }
    let mode = settings.get("sql_mode").unwrap_or_default();
    if LexMode::has_bracket_quotes(mode.trim_matches('\'')) {
        return Err(SettingError::BracketQuotes.into());
    }
    if mode.to_ascii_uppercase().contains("EMPTY_STRING_IS_NULL") {
        return Err(SettingError::EmptyIsNull.into());
    }
    if retains_query_text(settings) {
        return Err(SettingError::Profiling.into());
    }
    // The proxy controls how transactions end.
    let ends = settings.get("completion_type").unwrap_or("'NO_CHAIN'");
    if !["0", "'NO_CHAIN'"].contains(&ends) {
        return Err(SettingError::CompletionType.into());
    }
    match settings.get("sql_auto_is_null") {
        Some("1") => Err(SettingError::AutoIsNull.into()),
        _ => Ok(()),
    }
}

/// Stores settings in the session. Each connection receives them with its next statement.
pub(crate) fn store_settings(
    worker: &Worker,
    client: &mut ClientState,
    pairs: &[(String, String)],
) -> Result<(), ExecError> {
    let mut settings = (*client.settings.all).clone();
    for (name, value) in pairs {
        settings.set(name, value);
    }
    check_size(&settings)?;
    client.settings.put(worker, settings);
    Ok(())
}

/// Returns true if the server would retain statement texts on the connection, which other sessions use later.
pub(crate) fn retains_query_text(settings: &Settings) -> bool {
    let traces = |v: &str| v.contains("enabled=on");
    settings.get("optimizer_trace").is_some_and(traces) || settings.get("profiling") == Some("1")
}
