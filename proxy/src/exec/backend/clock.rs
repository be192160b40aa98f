//! The time that a statement gives to its shards.

use crate::session::client_state::ClientState;

/// Returns the current time in the format of `SET timestamp`.
pub(crate) fn now_text() -> Option<String> {
    let now = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .ok()?;
    Some(format!("{}.{:06}", now.as_secs(), now.subsec_micros()))
}

/// Returns one timestamp for all shards and steps of a statement, or `None` if the session has set
/// `timestamp`, which all shards then have.
pub(crate) fn common_time(client: &ClientState) -> Option<String> {
    let clock = client.settings.all.get("timestamp");
    let clock = clock.and_then(|t| t.parse::<f64>().ok());
    let time = client.statement.time.get_or_init(now_text).clone();
    time.filter(|_| clock.is_none_or(|t| t <= 0.0))
}
