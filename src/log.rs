//! The log: lines for people or JSON for programs, on standard error.

use clap::ValueEnum;
use serde::Deserialize;
use std::io::IsTerminal;
use std::sync::{Mutex, OnceLock, PoisonError};
use tracing_subscriber::EnvFilter;

/// What is logged unless something else is asked for.
const FILTER_DEFAULT: &str = "info,openraft=warn";
/// Says what is logged, before the configuration.
const FILTER_VARIABLE: &str = "SHARDWRIGHT_LOG";

/// How a record is written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    /// A line for people, coloured on a terminal.
    #[default]
    Text,
    /// A JSON object a line.
    Json,
}

/// `[log]`: what is logged and how.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct LogConfig {
    /// Text or JSON.
    pub(crate) format: LogFormat,
    /// Levels by module, as `info,shardwright=debug`; empty for the default.
    pub(crate) filter: String,
}

/// How the filter of the running log is changed.
type Reload = Box<dyn Fn(EnvFilter) -> Result<(), String> + Send + Sync>;

/// The running log: what it began with, what counts now, and how that is changed.
struct Running {
    first: String,
    now: Mutex<String>,
    reload: Reload,
}

static RUNNING: OnceLock<Running> = OnceLock::new();

/// Changes what is logged: levels by module, or an empty text for what the process began with. Gives what
/// counts now.
pub(crate) fn change(filter: Option<String>) -> Result<String, String> {
    let running = RUNNING.get().ok_or("the log has not begun")?;
    let mut now = running.now.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(wanted) = filter {
        let text = match wanted.trim() {
            "" => running.first.clone(),
            wanted => wanted.to_string(),
        };
        let filter = read(&text)?;
        // By the levels of before: others may leave this out.
        tracing::warn!(filter = text, before = *now, "the log gets other levels");
        (running.reload)(filter)?;
        *now = text;
    }
    Ok(now.clone())
}

fn read(text: &str) -> Result<EnvFilter, String> {
    let filter = EnvFilter::try_new(text);
    filter.map_err(|e| format!("{text}: {e}; give levels such as info,shard=debug"))
}

/// Starts logging. What stands in the environment counts before what was configured.
pub(crate) fn start(config: &LogConfig) -> Result<(), String> {
    let from_environment = std::env::var(FILTER_VARIABLE).unwrap_or_default();
    let (at, text) = match (from_environment.as_str(), config.filter.as_str()) {
        ("", "") => ("the default", FILTER_DEFAULT),
        ("", text) => ("log.filter", text),
        (text, _) => (FILTER_VARIABLE, text),
    };
    let filter = read(text).map_err(|e| format!("{at} = {e}"))?;
    let log = tracing_subscriber::fmt()
        // Reporting a closed stderr on stderr would panic.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(std::io::stderr);
    let (started, reload): (_, Reload) = match config.format {
        LogFormat::Text => {
            let log = log.with_ansi(is_coloured()).with_filter_reloading();
            let handle = log.reload_handle();
            let reload = move |f| handle.reload(f).map_err(|e| e.to_string());
            (log.try_init(), Box::new(reload))
        }
        LogFormat::Json => {
            let log = log.json().flatten_event(true).with_filter_reloading();
            let handle = log.reload_handle();
            let reload = move |f| handle.reload(f).map_err(|e| e.to_string());
            (log.try_init(), Box::new(reload))
        }
    };
    started.map_err(|e| e.to_string())?;
    let (first, now) = (text.to_string(), Mutex::new(text.to_string()));
    let running = Running { first, now, reload };
    RUNNING
        .set(running)
        .map_err(|_| "the log has begun already".to_string())
}

/// Colours are for terminals, and for people who have not asked to be spared (<https://no-color.org>).
fn is_coloured() -> bool {
    let spared = std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty());
    std::io::stderr().is_terminal() && !spared
}
