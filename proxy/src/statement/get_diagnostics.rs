//! GET DIAGNOSTICS: copies items from the previous statement's diagnostics area into user variables.

use crate::exec::Run;
use crate::session::client_state::ClientState;
use crate::session::{ExecError, ExecResult, Outcome, Session, setting_checks};
use crate::show;
use crate::worker::Worker;
use errors::{ReadError, sqlstate_of};
use shard::commands::variable_literals::is_null_literal;
use sql::diagnostics::{ConditionItem, ConditionNumber, GetDiagnostics, StatementItem};
use sql::literal::hex_string;
use wire::reply::OkPacket;

/// Executes GET DIAGNOSTICS, which preserves ROW_COUNT() and the previous statement's warnings.
pub(super) async fn run(
    session: &mut Session,
    request: &GetDiagnostics,
    run: Run<'_>,
) -> ExecResult {
    let mut warnings = 0;
    match request {
        GetDiagnostics::Statement(items) => {
            let values = items
                .iter()
                .map(|(name, item)| (variable(name), statement_item(&session.client, *item)));
            let values: Vec<_> = values.collect();
            setting_checks::store_settings(&session.worker, &mut session.client, &values)?;
        }
        GetDiagnostics::Condition(number, items) => {
            show::diagnostics::refetch_warnings(session).await?;
            match values_of(&session.worker, &session.client, number, items)? {
                Some(values) => {
                    setting_checks::store_settings(&session.worker, &mut session.client, &values)?
                }
                None => {
                    session.client.last.diagnostics.no_such_condition();
                    warnings = 1;
                }
            }
        }
    }
    let ok = OkPacket {
        warnings,
        ..Default::default()
    };
    Ok(Outcome {
        row_count: None,
        ..session.ok_with(ok, run.more)
    })
}

/// The key of a user variable in the session's settings.
fn variable(name: &str) -> String {
    format!("@{name}")
}

fn unsigned(n: impl std::fmt::Display) -> String {
    format!("CAST({n} AS UNSIGNED)")
}

fn statement_item(client: &ClientState, item: StatementItem) -> String {
    match item {
        StatementItem::Number => unsigned(client.last.diagnostics.count()),
        StatementItem::RowCount => client.last.row_count.to_string(),
    }
}

/// Returns the assignments for a condition's items; `None` if there is no condition with this number.
fn values_of(
    worker: &Worker,
    client: &ClientState,
    number: &ConditionNumber,
    items: &[(String, ConditionItem)],
) -> Result<Option<Vec<(String, String)>>, ExecError> {
    let last = &client.last.diagnostics;
    let index = match number {
        ConditionNumber::Literal(n) => Some(*n),
        ConditionNumber::Variable(name) => number_in(client, name)?,
    };
    let index = index.and_then(|n| usize::try_from(n).ok()?.checked_sub(1));
    let Some(index) = index.filter(|i| *i < last.count()) else {
        return Ok(None);
    };
    let Some((_, code, text)) = last.conditions.get(index) else {
        return Err(ReadError::WarningsUnavailable.into());
    };
    let mut out = Vec::with_capacity(items.len());
    for (name, item) in items {
        let value = match item {
            ConditionItem::Code => unsigned(code),
            ConditionItem::Text => string(text),
            ConditionItem::SqlState => {
                let mariadb = worker.flavor.get().mariadb;
                let known = code.parse().ok().and_then(|c| sqlstate_of(c, mariadb));
                let state = last.error_state(index).or(known);
                string(state.ok_or(ReadError::GetDiagnostics)?)
            }
        };
        out.push((variable(name), value));
    }
    Ok(Some(out))
}

/// Returns the integer value of a user variable; `None` for NULL.
fn number_in(client: &ClientState, name: &str) -> Result<Option<u64>, ExecError> {
    let value = client.settings.all.get(&variable(name)).unwrap_or("NULL");
    if is_null_literal(value) {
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

/// Formats a string literal in utf8mb3, the character set of the server's diagnostics area.
fn string(text: &str) -> String {
    let three_bytes = |c: char| if c.len_utf8() > 3 { '?' } else { c };
    let text: String = text.chars().map(three_bytes).collect();
    // No COLLATE clause: older servers use a different name for the collation.
    hex_string("utf8mb3", text)
}
