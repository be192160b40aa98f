//! SHOW PROXY SESSIONS: the sessions of all proxies. A proxy that does not respond gets a placeholder row and
//! a warning with the reason.

use crate::exec::Run;
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use peers::PeerReplies;
use peers::call::{SessionView, SessionsRequest};
use wire::column::ResultColumn;
use wire::resultset::ResultSet;

/// Lists the sessions that the user may see, with their transaction state and pinned connections.
pub(crate) async fn run(session: &mut Session, run: Run<'_>) -> ExecResult {
    let replies = query_all_proxies(session, run).await?;
    Ok(send_rows(session, rows(&replies), &replies, run))
}

/// Asks every proxy for the sessions that the user may see.
pub(super) async fn query_all_proxies(
    session: &mut Session,
    run: Run<'_>,
) -> Result<PeerReplies<Vec<SessionView>>, ExecError> {
    let visible_to = if session
        .client
        .has_global(run.catalog, catalog::Privilege::Process)
    {
        peers::SessionScope::All
    } else {
        session.client.kill_scope(run.catalog)?
    };
    let peers = session.worker.shared.peers.clone();
    session
        .cancellable(peers.call_all(SessionsRequest { visible_to }))
        .await
}

/// Sends the rows from all proxies, with warnings if the list may be incomplete.
pub(super) fn send_rows<T>(
    session: &mut Session,
    set: ResultSet,
    replies: &PeerReplies<T>,
    run: Run<'_>,
) -> Outcome {
    let mut diagnostics = Diagnostics::default();
    for text in replies.warnings("sessions") {
        diagnostics.add_warning(text);
    }
    super::send_partial_result(session, set, diagnostics, run)
}

fn rows(replies: &PeerReplies<Vec<SessionView>>) -> ResultSet {
    let names = [
        "Proxy",
        "Id",
        "User",
        "Host",
        "Database",
        "Worker",
        "Command",
        "Time",
        "Transaction",
        "Pinned",
        "Progress",
    ];
    let mut set = ResultSet::with_text_columns(&names);
    set.columns[1] = ResultColumn::number("Id");
    for h in &replies.per_proxy {
        match &h.result {
            Ok(sessions) => sessions.iter().for_each(|s| set.row(row(&h.proxy.name, s))),
            Err(why) => {
                let mut placeholder = vec![None; names.len()];
                placeholder[0] = Some(h.proxy.name.clone());
                placeholder[3] = Some(h.proxy.address.clone());
                placeholder[6] = Some(format!("no response: {why}"));
                set.rows.push(placeholder);
            }
        }
    }
    set
}

fn row(proxy: &str, session_view: &SessionView) -> [String; 11] {
    let transaction = if session_view.in_transaction {
        "open"
    } else {
        ""
    };
    [
        proxy.to_string(),
        session_view.id.to_string(),
        session_view.user.clone(),
        session_view.host.clone(),
        session_view.database.clone(),
        session_view.worker.to_string(),
        session_view.command.clone(),
        session_view.seconds.to_string(),
        transaction.to_string(),
        session_view.pins.clone(),
        session_view.progress.clone(),
    ]
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use meta_client::ProxyView;
    use peers::{PeerError, PeerOutcome};

    fn heard<T>(proxy: &str, result: Result<T, PeerError>) -> PeerOutcome<T> {
        PeerOutcome {
            proxy: ProxyView {
                incarnation: 1,
                name: proxy.into(),
                address: format!("{proxy}:3306"),
                version: "1".into(),
                since_ms: 0,
                epoch: None,
                silent_ms: None,
                draining: false,
                peer: None,
                number: 1,
                resharding_worker: false,
            },
            result,
        }
    }

    /// Replies from two proxies: one has a session, the other timed out.
    pub(in crate::show) fn asked() -> PeerReplies<Vec<SessionView>> {
        let session = SessionView {
            id: 4_194_305,
            user: "app".into(),
            host: "10.0.0.9:5".into(),
            database: String::new(),
            worker: 1,
            command: "Query".into(),
            seconds: 3,
            statement: Some("x".repeat(150)),
            in_transaction: true,
            pins: "LOCK TABLES".into(),
            progress: String::new(),
            blocks: None,
            state: None,
            hold: None,
            last_statement: None,
            transaction: Vec::new(),
        };
        PeerReplies {
            per_proxy: vec![
                heard("one", Ok(vec![session])),
                heard("two", Err(PeerError::TimedOut(1_000))),
            ],
            stale: None,
        }
    }

    #[test]
    fn unresponsive_proxy_gets_a_row_and_a_warning() {
        let set = rows(&asked());
        assert_eq!(set.rows.len(), 2);
        let text: Vec<_> = set.rows[1].iter().flatten().cloned().collect();
        assert_eq!(text[..2], ["two", "two:3306"]);
        assert!(text[2].contains("1000 ms"), "{text:?}");
        assert_eq!(asked().warnings("sessions").len(), 1);
    }

    #[test]
    fn stale_proxy_list_gives_a_warning() {
        let old = PeerReplies::<()> {
            per_proxy: Vec::new(),
            stale: Some("the list is 9 s old".into()),
        };
        assert_eq!(old.warnings("sessions"), ["the list is 9 s old"]);
    }
}
