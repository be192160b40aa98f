//! SHOW PROCESSLIST: the sessions of all proxies, with the columns that a server returns.

use super::proxy_sessions;
use crate::exec::Run;
use crate::session::{ExecResult, Session};
use peers::PeerReplies;
use peers::call::SessionView;
use wire::column::ResultColumn;
use wire::resultset::ResultSet;

/// The number of characters of a statement that are shown without FULL.
const INFO_CHARS: usize = 100;

/// Lists the sessions that the user may see.
pub(crate) async fn run(session: &mut Session, full: bool, run: Run<'_>) -> ExecResult {
    let asked = proxy_sessions::query_all_proxies(session, run).await?;
    Ok(proxy_sessions::send_rows(
        session,
        rows(&asked, full),
        &asked,
        run,
    ))
}

fn rows(asked: &PeerReplies<Vec<SessionView>>, full: bool) -> ResultSet {
    let names = [
        "Id", "User", "Host", "db", "Command", "Time", "State", "Info",
    ];
    let mut set = ResultSet::with_text_columns(&names);
    set.columns[0] = ResultColumn::number("Id");
    set.columns[5] = ResultColumn::number("Time");
    for h in &asked.per_proxy {
        match &h.result {
            Ok(sessions) => set.rows.extend(sessions.iter().map(|s| row(s, full))),
            // Imitate a server's background thread, which tools know to leave alone.
            Err(why) => set.rows.push(vec![
                Some("0".to_string()),
                Some("system user".to_string()),
                Some(h.proxy.address.clone()),
                None,
                Some("Daemon".to_string()),
                Some("0".to_string()),
                Some("no response".to_string()),
                Some(format!(
                    "proxy {} {why}; its sessions are not listed",
                    h.proxy.name
                )),
            ]),
        }
    }
    set
}

fn row(session_view: &SessionView, full: bool) -> Vec<Option<String>> {
    let truncate = |text: &String| {
        if full {
            text.clone()
        } else {
            text.chars().take(INFO_CHARS).collect()
        }
    };
    vec![
        Some(session_view.id.to_string()),
        Some(session_view.user.clone()),
        Some(session_view.host.clone()),
        Some(session_view.database.clone()).filter(|d| !d.is_empty()),
        Some(session_view.command.clone()),
        Some(session_view.seconds.to_string()),
        Some(String::new()),
        session_view.statement.as_ref().map(truncate),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::proxy_sessions::tests::asked;

    #[test]
    fn unresponsive_proxy_gets_a_row() {
        let set = rows(&asked(), false);
        let info = set.rows[1][7].as_deref().unwrap_or_default();
        assert!(info.contains("proxy two did not reply"), "{info}");
    }

    #[test]
    fn statements_are_truncated_without_full() {
        let info = |full| rows(&asked(), full).rows[0][7].clone().unwrap();
        assert_eq!((info(false).len(), info(true).len()), (INFO_CHARS, 150));
    }
}
