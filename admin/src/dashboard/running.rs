//! The Running page: active sessions, with buttons to kill a query or a session.

use super::access::audit_name;
use super::live::Snapshot;
use super::page::{Layout, html};
use super::{Dashboard, formatting};
use admin_types::session::{ClientSession, SessionList};
use askama::Template;
use axum::extract::{Form, State};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

/// Maximum number of sessions listed; the longest-running statements come first.
const ROWS_MAX: usize = 200;

/// A session that is running a statement, or is idle with an open transaction or a pinned connection.
pub(super) struct Row {
    pub(super) id: u32,
    pub(super) proxy: String,
    pub(super) user: String,
    pub(super) host: String,
    pub(super) database: String,
    pub(super) statement: String,
    pub(super) transaction: Vec<String>,
    pub(super) time: String,
    pub(super) state: String,
    pub(super) runs: bool,
}

#[derive(Template)]
#[template(path = "running.html")]
struct Running {
    layout: Layout,
    live: String,
    /// Success or error message of the submitted form, if any.
    notice: Option<Result<String, String>>,
}

#[derive(Template)]
#[template(path = "running_live.html")]
struct Live {
    rows: Vec<Row>,
    idle: usize,
    secret: String,
}

/// Returns the sessions that have had a running statement, an open transaction or a pinned connection for at
/// least `seconds`, longest first.
pub(super) fn rows(list: &SessionList, seconds: u64) -> Vec<Row> {
    let busy = |s: &&ClientSession| {
        (s.statement.is_some() || s.in_transaction || !s.pins.is_empty()) && s.seconds >= seconds
    };
    let mut chosen: Vec<_> = list.sessions.iter().filter(busy).collect();
    chosen
        .sort_by_key(|s| std::cmp::Reverse((s.statement.is_some() || s.in_transaction, s.seconds)));
    chosen.into_iter().take(ROWS_MAX).map(row).collect()
}

fn row(session: &ClientSession) -> Row {
    let mut state = Vec::from_iter(session.state.as_deref());
    if session.in_transaction {
        state.push("in transaction");
    }
    if !session.pins.is_empty() {
        state.push(&session.pins);
    }
    let statement = session.statement.clone();
    Row {
        id: session.id,
        proxy: session.proxy.clone(),
        user: session.user.clone(),
        host: session.host.clone(),
        database: session.database.clone(),
        statement: statement
            .or(session.last_statement.clone())
            .unwrap_or_default(),
        transaction: session.transaction.clone(),
        time: formatting::span(session.seconds),
        state: state.join(", "),
        runs: session.statement.is_some(),
    }
}

fn render_live(dashboard: &Dashboard, snapshot: &Snapshot) -> String {
    let rows = rows(&snapshot.sessions, 0);
    let live = Live {
        idle: snapshot.sessions.sessions.len() - rows.len(),
        rows,
        secret: dashboard.logins.form_secret.clone(),
    };
    live.render().unwrap_or_default()
}

async fn page(dashboard: Dashboard, notice: Option<Result<String, String>>) -> Response {
    let snapshot = dashboard.snapshot().await;
    let unreachable = &snapshot.sessions.unreachable;
    let stale = snapshot.sessions.stale.as_ref();
    html(&Running {
        layout: dashboard
            .layout("Running", "/running")
            .warn_unreachable(unreachable, stale),
        live: render_live(&dashboard, &snapshot),
        notice,
    })
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    page(dashboard, None).await
}

pub(super) async fn live(State(dashboard): State<Dashboard>) -> impl IntoResponse {
    dashboard.send_live(render_live)
}

/// The form that the kill buttons submit.
#[derive(Deserialize)]
pub(super) struct Kill {
    id: u32,
    /// `session` kills the whole session; any other value kills only its query.
    scope: String,
}

/// Kills a query or a session on behalf of `who`, and records that. Returns the message to show.
async fn kill_and_record(dashboard: Dashboard, who: String, kill: Kill) -> Result<String, String> {
    let query = kill.scope != "session";
    let killed = dashboard.controller.proxies().kill(kill.id, query).await;
    killed.map_err(|e| e.to_string())?;
    let what = if query {
        format!("the query of session {}", kill.id)
    } else {
        format!("session {}", kill.id)
    };
    let record = format!("killed {what}");
    Ok(match dashboard.record_action(&who, record).await {
        Ok(()) => format!("Killed {what}."),
        Err(warning) => format!("Killed {what}. {warning}"),
    })
}

pub(super) async fn kill(State(dashboard): State<Dashboard>, Form(kill): Form<Kill>) -> Response {
    // A task of its own writes the audit record even if the browser disconnects.
    let task = tokio::spawn(kill_and_record(dashboard.clone(), audit_name(), kill));
    let notice = task.await.unwrap_or_else(|e| Err(e.to_string()));
    page(dashboard, Some(notice)).await
}
