//! Which settings a session may have.

use super::Session;
use super::stop::Stop;
use errors::SettingError;
use shard::Settings;
use sql::LexMode;

/// Bytes of all settings and user variables of one session.
pub(crate) const SETTINGS_BYTES_MAX: usize = 1 << 20;

pub(crate) fn check_size(settings: &shard::Settings) -> Result<(), Stop> {
    if settings.bytes() > SETTINGS_BYTES_MAX {
        let max_bytes = SETTINGS_BYTES_MAX;
        return Err(SettingError::SettingsTooLarge { max_bytes }.into());
    }
    Ok(())
}

/// Under some settings a statement's text cannot be read here as the server reads it.
pub(crate) fn refuse_unsafe(settings: &Settings) -> Result<(), Stop> {
    let charset = settings.client_charset().to_ascii_lowercase();
    if !wire::charset::is_ascii_safe(&charset) {
        return Err(SettingError::CharacterSet { name: charset }.into());
    }
    let name = settings.connection_charset().to_ascii_lowercase();
    if !wire::charset::keeps_ascii(&name) {
        return Err(SettingError::WideStrings { name }.into());
    }
    let mode = settings.get("sql_mode").unwrap_or_default();
    if LexMode::has_bracket_quotes(mode.trim_matches('\'')) {
        return Err(SettingError::BracketQuotes.into());
    }
    if mode.to_ascii_uppercase().contains("EMPTY_STRING_IS_NULL") {
        return Err(SettingError::EmptyIsNull.into());
    }
    if keeps_texts(settings) {
        return Err(SettingError::KeepsTexts.into());
    }
    // The proxy ends transactions itself.
    let ends = settings.get("completion_type").unwrap_or("'NO_CHAIN'");
    if !["0", "'NO_CHAIN'"].contains(&ends) {
        return Err(SettingError::CompletionType.into());
    }
    match settings.get("sql_auto_is_null") {
        Some("1") => Err(SettingError::AutoIsNull.into()),
        _ => Ok(()),
    }
}

/// The session has these from here on, and every connection gets them with the next statement.
pub(crate) fn keep(s: &mut Session, pairs: &[(String, String)]) -> Result<(), Stop> {
    let mut settings = (*s.client.settings.all).clone();
    for (name, value) in pairs {
        settings.set(name, value);
    }
    check_size(&settings)?;
    s.client.settings.put(&s.worker, settings);
    Ok(())
}

/// True if a server keeps texts of statements on its connection, which other sessions have later.
pub(crate) fn keeps_texts(settings: &Settings) -> bool {
    let traces = |v: &str| v.contains("enabled=on");
    settings.get("optimizer_trace").is_some_and(traces) || settings.get("profiling") == Some("1")
}
