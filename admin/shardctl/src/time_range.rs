//! The time range of the commands that read the statement history.

use admin_types::statistics::Coverage;
use meta_client::clock::now_ms;
use stats::history::TimeRange;

/// The options that select a time range.
#[derive(Debug, clap::Args)]
pub(crate) struct RangeArgs {
    /// Start of the time range: a length such as 5m, 6h or 30d, or a UTC time such as 2026-12-17T19:30.
    #[arg(long, default_value = "15m", value_name = "TIME")]
    since: String,
    /// End of the time range, like --since.
    #[arg(long, default_value = "now", value_name = "TIME")]
    until: String,
}

impl RangeArgs {
    /// The query parameters for the range. A relative time is left to the proxy's clock.
    pub(crate) fn query(&self) -> Result<String, String> {
        let [from, to] = [&self.since, &self.until].map(|time| match time.trim() {
            ago if ago.ends_with(['s', 'm', 'h', 'd']) && !ago.starts_with("now") => {
                format!("now-{ago}")
            }
            time => time.replace(' ', "T"),
        });
        TimeRange::parse(&from, &to, now_ms() / 1_000).map_err(|e| e.to_string())?;
        Ok(format!("from={from}&to={to}"))
    }
}

/// The lines that say what is missing from a result.
pub(crate) fn missing(coverage: &Coverage) -> impl Iterator<Item = String> {
    let all = coverage.errors.iter().chain(&coverage.gaps);
    all.map(|text| format!("Incomplete data: {text}"))
}
