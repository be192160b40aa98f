//! Terminal output: tables, JSON, timestamps and confirmation prompts.

use crate::CliError;
use admin_types::session::UnreachableProxy;
use comfy_table::{ContentArrangement, Table, presets};
use serde::Serialize;
use stats::UtcTimestamp;
use std::io::{BufRead, IsTerminal, Write};

/// Prints a table, or `none` if it has no rows.
pub(crate) fn table(head: &[&str], rows: Vec<Vec<String>>) {
    print!("{}", table_text(head, rows));
}

/// Formats a table, or `none` if it has no rows, with a final newline.
pub(crate) fn table_text(head: &[&str], rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return "none\n".to_string();
    }
    let mut t = Table::new();
    t.load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled);
    t.set_header(head.iter().map(|h| h.to_uppercase()));
    t.add_rows(rows);
    t.lines().map(|l| l.trim_end().to_string() + "\n").collect()
}

/// Replaces the control characters of a client's text, which could otherwise command the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Prints a value as indented JSON and returns exit code 0.
pub(crate) fn json<T: Serialize>(value: &T) -> Result<u8, CliError> {
    let text = serde_json::to_string_pretty(value).map_err(|e| e.to_string())?;
    println!("{text}");
    Ok(0)
}

/// Formats an optional value, with `-` for `None`.
pub(crate) fn or_dash<T: ToString>(value: &Option<T>) -> String {
    value.as_ref().map_or_else(|| "-".to_string(), T::to_string)
}

/// Prints to standard error why a cluster-wide result is incomplete.
pub(crate) fn warn_incomplete(list: &[UnreachableProxy], stale: &Option<String>) {
    for s in list {
        eprintln!("proxy {} ({}) {}", s.proxy, s.address, s.error);
    }
    stale.iter().for_each(|why| eprintln!("{why}"));
}

/// Asks for confirmation unless `yes` is set. Fails if the user declines or standard input is not a terminal.
pub(crate) fn confirm(question: &str, yes: bool) -> Result<(), CliError> {
    if yes {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(format!("{question} Repeat the command with --yes to confirm.").into());
    }
    eprint!("{question} Type yes to continue: ");
    let _ = std::io::stderr().flush();
    let mut line = String::new();
    std::io::stdin()
        .lock()
        .read_line(&mut line)
        .map_err(|e| e.to_string())?;
    match line.trim() {
        "yes" => Ok(()),
        _ => Err("cancelled; nothing was changed".to_string().into()),
    }
}

/// Formats Unix milliseconds as a UTC timestamp.
pub(crate) fn time(ms: u64) -> String {
    UtcTimestamp(ms).date_and_time()
}

#[cfg(test)]
mod tests {
    use super::time;

    #[test]
    fn times_are_utc() {
        assert_eq!(time(0), "1970-01-01 00:00:00");
        assert_eq!(time(951_782_400_000), "2000-02-29 00:00:00");
        assert_eq!(time(1_795_219_199_000), "2026-11-20 23:59:59");
    }
}
