//! SHOW PROXY STATUS.

use crate::session::Session;
use wire::resultset::ResultSet;

/// Lists the proxy's counters with their descriptions.
pub(crate) fn rows(s: &Session) -> ResultSet {
    let mut set = ResultSet::with_text_columns(&["Name", "Value", "Description"]);
    for (name, description, value) in s.worker.shared.metrics.all() {
        set.row([name.to_string(), value.to_string(), description.to_string()]);
    }
    set
}
