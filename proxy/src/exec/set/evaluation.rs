//! Applies a SET to the session as a server evaluated it, caching the effect of constant assignments.

use super::assignments::{ServerSet, is_tracking_variable, value_text};
use super::{read_back, session_tracking, transaction_characteristics};
use crate::exec::Run;
use crate::session::outcome::Conditions;
use crate::session::setting_checks::{check_size, check_supported, retains_query_text};
use crate::session::{ExecError, Session};
use shard::Settings;
use shard::commands::variable_literals::is_null_literal;
use sql::ident::quote_name;
use sql::set::{Assignment, SetTarget, SetValueKind};

/// The effect of a longer SET is not cached.
const CACHED_TEXT_BYTES_MAX: usize = 256;
/// The effect of a SET is not cached for a session with larger settings.
const CACHED_SETTINGS_BYTES_MAX: usize = 1024;

/// Runs the SET and stores the values that the server reports in the session.
pub(super) async fn run(
    session: &mut Session,
    list: &[Assignment],
    run: Run<'_>,
) -> Result<Conditions, ExecError> {
    // Validate these first, so that a refused value changes nothing.
    let mut tracked = Vec::new();
    for a in list {
        if let SetTarget::Session(name) = &a.target
            && is_tracking_variable(name)
        {
            tracked.push((
                name,
                session_tracking::normalize(name, &evaluate_value(session, a, run).await?)?,
            ));
        }
    }
    let mut settings = None;
    let set = ServerSet::of(session, list, run)?;
    let mut conditions = Conditions::Unchanged;
    if !set.assignments.is_empty() {
        let before = session.client.settings.all.clone();
        let is_sure = !session
            .branches
            .iter()
            .any(|b| b.pins.stored_code || b.pins.stored_variables);
        let constant = is_sure
            && set.expressions.is_empty()
            && !depends_on_database(&set.assignments)
            && set.assignments.len() <= CACHED_TEXT_BYTES_MAX
            && before.bytes() <= CACHED_SETTINGS_BYTES_MAX;
        if constant && let Some(after) = session.worker.texts.cached_set(&before, &set.assignments)
        {
            settings = Some((*after).clone());
        } else {
            let done = read_back::run(session, &set, run).await?;
            let quiet = done.warnings.count() == 0;
            let after = adopt(session, &set, &done).await?;
            if !quiet {
                conditions = done.warnings.into();
            }
            let sets_insert_id = set.system.iter().any(|name| read_back::is_insert_id(name));
            if constant && quiet && !sets_insert_id {
                let after = session.worker.intern(after.clone());
                session
                    .worker
                    .texts
                    .cache_set(before, &set.assignments, after);
            }
            settings = Some(after);
        }
    }
    let mut settings = settings.unwrap_or_else(|| (*session.client.settings.all).clone());
    for (name, value) in &tracked {
        settings.set(name, value);
    }
    check_size(&settings)?;
    transaction_characteristics::take_next(
        &session.client,
        &mut session.branches,
        list,
        &mut settings,
    )?;
    transaction_characteristics::preserve(session, &settings, run).await?;
    session.client.settings.put(&session.worker, settings);
    Ok(conditions)
}

/// Returns true for SET CHARACTER SET and similar, whose effect also depends on the current database.
fn depends_on_database(text: &[u8]) -> bool {
    let text = text.to_ascii_uppercase();
    let has = |word: &[u8]| text.windows(word.len()).any(|w| w == word);
    has(b"CHARACTER SET") || has(b"CHARSET") || has(b"_DATABASE")
}

/// Returns the session's settings updated with the values read back, which the connection already has.
/// Settings that the proxy cannot support are reverted on the connection and refused.
async fn adopt(
    session: &mut Session,
    set: &ServerSet,
    done: &read_back::SetResult,
) -> Result<Settings, ExecError> {
    let before = session.client.settings.all.clone();
    let mut after = (*before).clone();
    if let Some((charset, collation)) = &set.names {
        after.set_names(charset, collation.as_deref());
    }
    set.fresh.iter().for_each(|n| after.set(n, "DEFAULT"));
    let written = set.written.iter();
    let readings = done.system.iter().chain(&done.user).chain(written);
    readings.for_each(|(name, value)| after.set(name, value));
    let allowed = check_supported(&after).and_then(|()| check_size(&after));
    let conn = session.branches.held(done.shard)?.conn()?;
    let now = session.worker.intern(after.clone());
    conn.settings = now;
    conn.restore_wait_timeout(&set.system).await?;
    if let Err(stop) = allowed {
        if let Some(back) = conn.settings.change_to(&before) {
            conn.run(&back).await?;
            conn.mark_state_known();
        }
        conn.settings = before;
        if retains_query_text(&after) {
            // Statement texts that the connection retained meanwhile must not reach other sessions.
            conn.mark_state_unknown();
        }
        return Err(stop);
    }
    Ok(after)
}

/// Converts a bare word to the literal that it stands for.
fn literal_of(value: &str) -> String {
    match value.to_ascii_lowercase().as_str() {
        "on" | "true" => "1".to_string(),
        "off" | "false" => "0".to_string(),
        "default" => "DEFAULT".to_string(),
        word if word.starts_with(|c: char| c.is_ascii_alphabetic()) => format!("'{value}'"),
        _ => value.to_string(),
    }
}

/// Returns true if the value means the same under every `sql_mode`. It is embedded in later statements.
fn is_plain(value: &[u8]) -> bool {
    let quoted = value.strip_prefix(b"'").and_then(|v| v.strip_suffix(b"'"));
    let plain = |b: &u8| b.is_ascii_alphanumeric() || b"_.,* -+".contains(b);
    quoted.unwrap_or(value).iter().all(plain)
}

/// Evaluates the value of a variable that is never set on a shard.
async fn evaluate_value(
    session: &mut Session,
    assignment: &Assignment,
    run: Run<'_>,
) -> Result<String, ExecError> {
    let value = value_text(session, assignment, run)?;
    if assignment.kind != SetValueKind::Expression && is_plain(&value) {
        return Ok(literal_of(&String::from_utf8_lossy(&value)));
    }
    const SCRATCH: &str = "shardwright_value";
    let head = format!("@{} = ", quote_name(SCRATCH));
    let set = ServerSet {
        assignments: [head.as_bytes(), &value].concat(),
        user: vec![SCRATCH.to_string()],
        expressions: vec![value],
        ..Default::default()
    };
    let done = read_back::run(session, &set, run).await?;
    let conn = session.branches.held(done.shard)?.conn()?;
    conn.clear_user_variable(SCRATCH).await?;
    let read = done.user.into_iter().next().map(|(_, literal)| literal);
    let value = read.filter(|literal| !is_null_literal(literal));
    Ok(value.unwrap_or_else(|| "NULL".to_string()))
}
