//! SHOW PROXY STATUS.

use crate::session::Session;
use wire::resultset::ResultSet;

/// Lists the proxy's counters and the effective transaction mode, with their descriptions.
pub(crate) fn rows(session: &Session) -> ResultSet {
    let mut set = ResultSet::with_text_columns(&["Name", "Value", "Description"]);
    for (name, description, value) in session.worker.shared.metrics.all() {
        set.row([name.to_string(), value.to_string(), description.to_string()]);
    }
    let mode = session.client.transaction_mode(&session.worker).name();
    let description = "Effective mode of this session's distributed transactions";
    set.row(["transaction_mode", mode, description].map(str::to_string));
    set
}
