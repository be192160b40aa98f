//! Formats slow statements for the log file, in the MySQL slow query log format or as JSON.

use crate::config::SlowLogFormat;
use crate::slow_statement::{ShardTime, SlowStatement};
use crate::timestamp::UtcTimestamp;
use std::fmt::Write;

/// File header of the MySQL format; tools skip it.
pub const HEAD: &str = "shardwright, Version: slow log. started with:\n\
    Tcp port: 0  Unix socket: -\n\
    Time                 Id Command    Argument\n";

/// Replaces the characters that would end a field in a header line of the MySQL format.
fn sanitize(text: &str) -> String {
    let bad = |c: char| c.is_control() || c.is_whitespace() || "[]`;".contains(c);
    text.replace(bad, "_")
}

fn seconds(us: u64) -> String {
    format!("{}.{:06}", us / 1_000_000, us % 1_000_000)
}

/// The response times of the shards, longest first: `s2:1.200000,s1:0.003000,s2_(commit):0.001000`.
fn waits(s: &SlowStatement) -> String {
    let wait = |t: &ShardTime| format!("{}:{}", sanitize(&t.to_string()), seconds(t.waited_us));
    s.waits.iter().map(wait).collect::<Vec<_>>().join(",")
}

/// Formats a statement as an entry of the MySQL slow query log.
pub fn mysql(statement: &SlowStatement) -> String {
    let user = sanitize(&statement.user);
    let host = sanitize(&statement.host);
    // A figure that was not measured is omitted.
    let lock = statement
        .lock_us()
        .map(|us| format!("  Lock_time: {}", seconds(us)));
    let examined = statement
        .rows_examined()
        .map(|n| format!("  Rows_examined: {n}"));
    let mut out = format!(
        "# Time: {}\n# User@Host: {user}[{user}] @  [{host}]  Id: {}\n\
         # Query_time: {}{}  Rows_sent: {}{}  Rows_affected: {}  Bytes_sent: {}\n",
        UtcTimestamp(statement.at_ms),
        statement.session,
        seconds(statement.total_us),
        lock.unwrap_or_default(),
        statement.rows_sent,
        examined.unwrap_or_default(),
        statement.rows_changed,
        statement.bytes,
    );
    // Writing to a String cannot fail.
    let _ = write!(
        out,
        "# Wait_time: {}  Shards_time: {}  Merge_time: {}  Client_time: {}  Shards: {}",
        seconds(statement.wait_us),
        seconds(statement.shards_us()),
        seconds(statement.merge_us),
        seconds(statement.client_us),
        if statement.shards.is_empty() {
            "-".to_string()
        } else {
            sanitize(&statement.shards.join(","))
        },
    );
    if statement.waits.len() > 1 {
        let _ = write!(out, "  Waited_for: {}", waits(statement));
    }
    if let Some(code) = statement.error {
        let _ = write!(out, "  Last_errno: {code}");
    }
    if statement.diagnosis.is_some() {
        let _ = write!(out, "  Cause: {}", sanitize(statement.cause_name()));
    }
    if let Some(digest) = statement.digest {
        let _ = write!(out, "  Digest: {digest}");
    }
    if let Some(gid) = &statement.transaction {
        let _ = write!(out, "  Gid: {}", sanitize(gid));
    }
    out.push('\n');
    if !statement.database.is_empty() {
        let _ = writeln!(out, "use {};", sanitize(&statement.database));
    }
    // Remove newlines, so that no line of the SQL can be mistaken for a header.
    let text = statement.text.trim_end_matches([';', ' ', '\n']);
    let text = text.replace(|c: char| c.is_control() && c != '\t', " ");
    let _ = writeln!(out, "SET timestamp={};\n{text};", statement.at_ms / 1_000);
    out
}

/// Formats a statement, including the final newline.
pub fn lines(statement: &SlowStatement, format: SlowLogFormat) -> String {
    match format {
        SlowLogFormat::Mysql => mysql(statement),
        SlowLogFormat::Json => {
            let line = serde_json::to_string(statement).unwrap_or_default();
            line + "\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_cannot_inject_header_lines() {
        let wait = |shard: &str, step: &str, waited_us| ShardTime {
            shard: shard.to_string(),
            step: step.to_string(),
            asked_us: 10,
            took_us: waited_us + 5,
            waited_us,
        };
        let statement = SlowStatement {
            number: 1,
            at_ms: 1_765_999_999_123,
            session: 7,
            user: "a b\n# Time: x".to_string(),
            host: "127.0.0.1:9".to_string(),
            database: "x;\n# Time".to_string(),
            digest: None,
            text: "SELECT 1\n# Time: 2026\n;".to_string(),
            total_us: 1_500_000,
            wait_us: 200_000,
            client_us: 0,
            merge_us: 100_000,
            rows_sent: 1,
            rows_changed: 0,
            bytes: 10,
            error: Some(1205),
            shards: vec!["s1".to_string(), "s2".to_string()],
            waits: vec![wait("s2", "", 1_100_000), wait("s1", "commit", 70)],
            ..Default::default()
        };
        let text = mysql(&statement);
        assert_eq!(
            text.lines().filter(|l| l.starts_with("# Time: ")).count(),
            1
        );
        assert!(
            text.starts_with("# Time: 2025-12-17T19:33:19.123000Z\n"),
            "{text}"
        );
        for part in [
            "Query_time: 1.500000  Rows_sent: 1  Rows_affected: 0",
            "Shards_time: 1.200000  Merge_time: 0.100000",
            "Shards: s1,s2  Waited_for: s2:1.100000,s1_(commit):0.000070  Last_errno: 1205",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(text.ends_with("\nSELECT 1 # Time: 2026;\n"), "{text}");
        let json = lines(&statement, SlowLogFormat::Json);
        assert_eq!(json.lines().count(), 1);
        assert_eq!(
            serde_json::from_str::<SlowStatement>(&json).unwrap(),
            statement
        );
    }
}
