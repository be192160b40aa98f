//! SHOW PROXY STATUS.

use crate::session::Session;
use wire::resultset::ResultSet;

/// Lists the proxy's counters and the effective transaction mode, with their descriptions.
pub(crate) fn rows(s: &Session) -> ResultSet {
    let mut set = ResultSet::with_text_columns(&["Name", "Value", "Description"]);
    for (name, description, value) in s.worker.shared.metrics.all() {
        set.row([name.to_string(), value.to_string(), description.to_string()]);
    }
    let mode = s.client.transaction_mode(&s.worker).name();
    let description = "Effective mode of this session's distributed transactions";
    set.row(["transaction_mode", mode, description].map(str::to_string));
    set
}
