//! A SET whose effect is what the server says it is.

use super::text::{ServerText, is_proxys, value_text};
use super::{characteristics, on_server, tracking};
use crate::exec::Run;
use crate::session::allowed::{check_size, keeps_texts, refuse_unsafe};
use crate::session::outcome::Conditions;
use crate::session::{Session, Stop};
use shard::Settings;
use shard::verbs::read_back::is_nothing;
use sql::ident::quote_name;
use sql::set::{Assignment, SetTarget, SetValueKind};

/// Longer texts are not remembered with their effect.
const KNOWN_TEXT_BYTES_MAX: usize = 256;
/// Nor those of sessions with more settings than this.
const KNOWN_SETTINGS_BYTES_MAX: usize = 1024;

/// The SET has taken effect: the session remembers what the server made of it.
pub(super) async fn run(
    s: &mut Session,
    list: &[Assignment],
    run: Run<'_>,
) -> Result<Conditions, Stop> {
    // First, so that a value that is refused leaves everything as it was.
    let mut tracked = Vec::new();
    for a in list {
        if let SetTarget::Session(name) = &a.target
            && is_proxys(name)
        {
            tracked.push((
                name,
                tracking::checked(name, &proxys_value(s, a, run).await?)?,
            ));
        }
    }
    let mut settings = None;
    let asked = ServerText::of(s, list, run)?;
    let mut conditions = Conditions::Kept;
    if !asked.assignments.is_empty() {
        let before = s.client.settings.all.clone();
        let is_sure = !s.branches.iter().any(|b| b.pins.stored_code);
        let constant = is_sure
            && asked.expressions.is_empty()
            && !is_of_database(&asked.assignments)
            && asked.assignments.len() <= KNOWN_TEXT_BYTES_MAX
            && before.bytes() <= KNOWN_SETTINGS_BYTES_MAX;
        if constant && let Some(after) = s.worker.texts.known_set(&before, &asked.assignments) {
            settings = Some((*after).clone());
        } else {
            let done = on_server::run(s, &asked, run).await?;
            let quiet = done.warnings.count() == 0;
            let after = adopt(s, &asked, &done).await?;
            if !quiet {
                conditions = done.warnings.into();
            }
            if constant && quiet && !sets_insert_id(&asked) {
                let after = s.worker.intern(after.clone());
                s.worker.texts.know_set(before, &asked.assignments, after);
            }
            settings = Some(after);
        }
    }
    let mut settings = settings.unwrap_or_else(|| (*s.client.settings.all).clone());
    for (name, value) in &tracked {
        settings.set(name, value);
    }
    check_size(&settings)?;
    characteristics::take_next(s, list, &mut settings)?;
    characteristics::keep(s, &settings, run).await?;
    s.client.settings.put(&s.worker, settings);
    Ok(conditions)
}

/// True for SET CHARACTER SET and the like, whose effect depends on the current database too.
fn is_of_database(text: &[u8]) -> bool {
    let text = text.to_ascii_uppercase();
    let has = |word: &[u8]| text.windows(word.len()).any(|w| w == word);
    has(b"CHARACTER SET") || has(b"CHARSET") || has(b"_DATABASE")
}

fn sets_insert_id(asked: &ServerText) -> bool {
    let mut names = asked.system.iter();
    names.any(|n| matches!(n.as_str(), "last_insert_id" | "identity"))
}

/// The session's settings with what was read back; the connection has them already. What the proxy cannot
/// work under is taken back there, and refused.
async fn adopt(
    s: &mut Session,
    asked: &ServerText,
    done: &on_server::Done,
) -> Result<Settings, Stop> {
    let before = s.client.settings.all.clone();
    let mut after = (*before).clone();
    if let Some((charset, collation)) = &asked.names {
        after.set_names(charset, collation.as_deref());
    }
    asked.fresh.iter().for_each(|n| after.set(n, "DEFAULT"));
    let written = asked.written.iter();
    let readings = done.system.iter().chain(&done.user).chain(written);
    readings.for_each(|(name, value)| after.set(name, value));
    let allowed = refuse_unsafe(&after).and_then(|()| check_size(&after));
    let conn = s.branches.held(done.shard)?.conn()?;
    let now = s.worker.intern(after.clone());
    conn.settings = now;
    if let Err(stop) = allowed {
        if let Some(back) = conn.settings.change_to(&before) {
            conn.run(&back).await?;
            conn.state_is_known();
        }
        conn.settings = before;
        if keeps_texts(&after) {
            // What it has kept meanwhile is not for other sessions.
            conn.state_is_doubtful();
        }
        return Err(stop);
    }
    Ok(after)
}

/// The literal that a bare word stands for.
fn literal_of(value: &str) -> String {
    match value.to_ascii_lowercase().as_str() {
        "on" | "true" => "1".to_string(),
        "off" | "false" => "0".to_string(),
        "default" => "DEFAULT".to_string(),
        word if word.starts_with(|c: char| c.is_ascii_alphabetic()) => format!("'{value}'"),
        _ => value.to_string(),
    }
}

/// True for what means the same under every sql_mode: it is a part of later statements.
fn is_plain(value: &[u8]) -> bool {
    let quoted = value.strip_prefix(b"'").and_then(|v| v.strip_suffix(b"'"));
    let plain = |b: &u8| b.is_ascii_alphanumeric() || b"_.,* -+".contains(b);
    quoted.unwrap_or(value).iter().all(plain)
}

/// The value of a variable that no shard is told.
async fn proxys_value(s: &mut Session, a: &Assignment, run: Run<'_>) -> Result<String, Stop> {
    let value = value_text(s, a, run)?;
    if a.kind != SetValueKind::Expression && is_plain(&value) {
        return Ok(literal_of(&String::from_utf8_lossy(&value)));
    }
    const SCRATCH: &str = "shardwright_value";
    let head = format!("@{} = ", quote_name(SCRATCH));
    let asked = ServerText {
        assignments: [head.as_bytes(), &value].concat(),
        user: vec![SCRATCH.to_string()],
        expressions: vec![value],
        ..Default::default()
    };
    let done = on_server::run(s, &asked, run).await?;
    let conn = s.branches.held(done.shard)?.conn()?;
    conn.clear_user_variable(SCRATCH).await?;
    let read = done.user.into_iter().next().map(|(_, literal)| literal);
    let value = read.filter(|literal| !is_nothing(literal));
    Ok(value.unwrap_or_else(|| "NULL".to_string()))
}
