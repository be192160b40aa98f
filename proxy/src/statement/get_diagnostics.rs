//! GET DIAGNOSTICS: what the last statement left, into user variables of the session.

use crate::exec::Run;
use crate::session::{Done, Outcome, Session, Stop, allowed};
use crate::show;
use errors::{ReadError, sqlstate_of};
use shard::verbs::read_back::{hex_of, is_nothing};
use sql::diagnostics::{ConditionItem, ConditionNumber, GetDiagnostics, StatementItem};
use wire::reply::OkPacket;

/// Neither ROW_COUNT() nor what SHOW WARNINGS shows changes by it.
pub(super) async fn run(s: &mut Session, asked: &GetDiagnostics, run: Run<'_>) -> Done {
    let mut warnings = 0;
    match asked {
        GetDiagnostics::Statement(items) => {
            let values = items
                .iter()
                .map(|(name, item)| (variable(name), fact(s, *item)));
            let values: Vec<_> = values.collect();
            allowed::keep(s, &values)?;
        }
        GetDiagnostics::Condition(number, items) => {
            show::diagnostics::fetch_again(s).await?;
            match values_of(s, number, items)? {
                Some(values) => allowed::keep(s, &values)?,
                None => {
                    s.client.last.diagnostics.no_such_condition();
                    warnings = 1;
                }
            }
        }
    }
    let ok = OkPacket {
        warnings,
        ..Default::default()
    };
    s.put_ok(ok, run.more);
    Ok(Outcome::quiet())
}

/// The name under which settings have a user variable.
fn variable(name: &str) -> String {
    format!("@{name}")
}

fn unsigned(n: impl std::fmt::Display) -> String {
    format!("CAST({n} AS UNSIGNED)")
}

fn fact(s: &Session, item: StatementItem) -> String {
    match item {
        StatementItem::Number => unsigned(s.client.last.diagnostics.count()),
        StatementItem::RowCount => s.client.last.row_count.to_string(),
    }
}

/// `None` if there is no condition of this number.
fn values_of(
    s: &Session,
    number: &ConditionNumber,
    items: &[(String, ConditionItem)],
) -> Result<Option<Vec<(String, String)>>, Stop> {
    let last = &s.client.last.diagnostics;
    let index = match number {
        ConditionNumber::Literal(n) => Some(*n),
        ConditionNumber::Variable(name) => number_in(s, name)?,
    };
    let index = index.and_then(|n| usize::try_from(n).ok()?.checked_sub(1));
    let Some(index) = index.filter(|i| *i < last.count()) else {
        return Ok(None);
    };
    let Some((_, code, text)) = last.conditions.get(index) else {
        return Err(ReadError::WarningsGone.into());
    };
    let mut out = Vec::with_capacity(items.len());
    for (name, item) in items {
        let value = match item {
            ConditionItem::Code => unsigned(code),
            ConditionItem::Text => string(text),
            ConditionItem::SqlState => {
                let mariadb = s.worker.flavor.get().mariadb;
                let known = code.parse().ok().and_then(|c| sqlstate_of(c, mariadb));
                let state = last.error_state(index).or(known);
                string(state.ok_or(ReadError::GetDiagnostics)?)
            }
        };
        out.push((variable(name), value));
    }
    Ok(Some(out))
}

/// A whole number that a user variable has; NULL is none.
fn number_in(s: &Session, name: &str) -> Result<Option<u64>, Stop> {
    let value = s.client.settings.all.get(&variable(name)).unwrap_or("NULL");
    if is_nothing(value) {
        return Ok(None);
    }
    let cast = value.strip_prefix("CAST(");
    let digits = cast
        .and_then(|v| v.strip_suffix(" AS UNSIGNED)"))
        .unwrap_or(value);
    let number = digits.parse();
    number
        .map(Some)
        .map_err(|_| ReadError::GetDiagnostics.into())
}

/// As servers have it: text of three-byte letters.
fn string(text: &str) -> String {
    let three_bytes = |c: char| if c.len_utf8() > 3 { '?' } else { c };
    let text: String = text.chars().map(three_bytes).collect();
    let hex = hex_of(text.as_bytes());
    // Without a collation, whose name older servers have in another way.
    format!("_utf8mb3 x'{hex}'")
}
