//! Keeps a prepared statement parsing as it did at prepare time, whatever the session has set since.

use crate::session::{ExecResult, Session};
use errors::PrepareError;
use shard::Settings;
use std::rc::Rc;

/// SQL modes that affect parsing, each with the substrings whose meaning it changes. Other modes affect
/// execution and take their current values.
const PARSER_MODES: [(&str, &[&str]); 8] = [
    ("ANSI_QUOTES", &["\""]),
    ("NO_BACKSLASH_ESCAPES", &["\\"]),
    ("PIPES_AS_CONCAT", &["||"]),
    ("HIGH_NOT_PRECEDENCE", &["NOT"]),
    ("IGNORE_SPACE", &[" (", "\t(", "\n(", "\r(", "/("]),
    ("EMPTY_STRING_IS_NULL", &["''", "\"\""]),
    ("REAL_AS_FLOAT", &["REAL"]),
    ("ORACLE", &[""]),
];

/// Combination modes, which a server expands to several others.
const COMBINED: [&str; 5] = ["ANSI", "DB2", "MAXDB", "MSSQL", "POSTGRESQL"];

/// Runs an execution under the current session settings, except for the parser modes, which come from prepare
/// time. Fails if a non-ASCII text was prepared under another client character set.
pub(crate) async fn with_prepare_settings(
    session: &mut Session,
    text: &[u8],
    then: &Rc<Settings>,
    run: impl AsyncFnOnce(&mut Session) -> ExecResult,
) -> ExecResult {
    let now = &session.client.settings.plain;
    if Rc::ptr_eq(now, then) {
        return run(session).await;
    }
    if now.client_charset() != then.client_charset() && !text.is_ascii() {
        return Err(PrepareError::NeedsPrepare.into());
    }
    if now.get("sql_mode") == then.get("sql_mode") {
        return run(session).await;
    }
    let default = session.worker.shared.defaults().sql_mode().to_string();
    let mode = |settings: &Settings| {
        let set = settings.get("sql_mode").map(|m| m.trim_matches('\''));
        set.unwrap_or(&default).to_string()
    };
    let now = session.client.settings.all.clone();
    let then = mode(then);
    let Some(mode) = mode_for_text(text, &then, &mode(&now)) else {
        return run(session).await;
    };
    let mut settings = (*now).clone();
    settings.set("sql_mode", &format!("'{mode}'"));
    session.client.settings.put(&session.worker, settings);
    let meanwhile = session.client.settings.all.clone();
    let done = run(session).await;
    let after = session.client.settings.all.clone();
    let mut settings = (*now).clone();
    // Keep any settings that the statement itself changed.
    for name in after.names().chain(meanwhile.names()) {
        if after.get(name) != meanwhile.get(name) {
            settings.restore(name, &after);
        }
    }
    session.client.settings.put(&session.worker, settings);
    done
}

/// Returns the `sql_mode` for a text prepared under `then`, or `None` if `now` parses it the same way.
fn mode_for_text(text: &[u8], then: &str, now: &str) -> Option<String> {
    let has = |modes: &str, mode: &str| modes.split(',').any(|m| m.eq_ignore_ascii_case(mode));
    let text = text.to_ascii_uppercase();
    let contains =
        |part: &&str| part.is_empty() || text.windows(part.len()).any(|w| w == part.as_bytes());
    let differs = |(mode, parts): &(&str, &[&str])| {
        has(then, mode) != has(now, mode) && parts.iter().any(contains)
    };
    PARSER_MODES.iter().find(|m| differs(m))?;
    let reads = |mode: &&str| {
        let mut all = PARSER_MODES.iter().map(|(m, _)| m).chain(&COMBINED);
        all.any(|m| m.eq_ignore_ascii_case(mode))
    };
    let then = then.split(',').filter(reads);
    let now = now.split(',').filter(|m| !reads(m) && !m.is_empty());
    Some(then.chain(now).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_parser_modes_from_prepare_time_only() {
        let read = |text: &str, then, now| mode_for_text(text.as_bytes(), then, now);
        let strict = "STRICT_TRANS_TABLES";
        assert_eq!(read("SELECT \"a\"", "", "ANSI_QUOTES"), Some(String::new()));
        assert_eq!(read("SELECT 'a'", "", "ANSI_QUOTES"), None);
        let ansi = "REAL_AS_FLOAT,PIPES_AS_CONCAT,ANSI_QUOTES,IGNORE_SPACE,ANSI";
        assert_eq!(read("SELECT \"a\"", "", ansi), Some(String::new()));
        assert_eq!(read("SELECT 'a\\n'", strict, ""), None);
        let both = "NO_BACKSLASH_ESCAPES,STRICT_TRANS_TABLES";
        assert_eq!(
            read("SELECT 'a\\n'", "ansi_quotes", both),
            Some(format!("ansi_quotes,{strict}"))
        );
        assert_eq!(
            read("SELECT not 1 between 2 and 3", "HIGH_NOT_PRECEDENCE", "").as_deref(),
            Some("HIGH_NOT_PRECEDENCE")
        );
    }
}
