//! The hash-chained audit log. Each line includes the hash of the previous one, so modified, deleted and
//! inserted lines are detected.

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io;

/// Prefix of a line's own hash, which is its last field.
const HASH: &str = ",\"hash\":\"";
/// Length of a hash in hexadecimal digits.
const DIGITS: usize = 64;

/// The type of an audit event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditEvent {
    /// A successful login.
    Login,
    /// A refused login.
    LoginRefused,
    /// A successful login to the dashboard.
    AdminLogin,
    /// A refused password or token at the dashboard or the admin API.
    AdminLoginRefused,
    /// A statement denied for lack of privileges or by a traffic rule.
    Denied,
    /// A schema change.
    Ddl,
    /// A change of users or privileges.
    Account,
    /// A query or DML statement that the `audit_dml_*` settings select.
    Dml,
    /// KILL.
    Kill,
    /// Marks a gap: events were dropped because the file was not writable or the queue was full.
    Dropped,
}

/// One line of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// Sequence number of the event, from 1.
    pub number: u64,
    /// Timestamp in UTC.
    pub at: String,
    /// Event type.
    pub event: AuditEvent,
    /// User name.
    pub user: String,
    /// Address of the client.
    pub host: String,
    /// CONNECTION_ID() of the session; 0 if the event has none.
    pub session: u32,
    /// The statement without literals, or the reason why the login was refused.
    pub text: String,
    /// MySQL error code, if the statement failed.
    pub error: Option<u16>,
    /// The tables and row count of a DML event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dml: Option<DmlDetail>,
    /// Hash of the previous line.
    pub previous: String,
}

/// What an audited query or DML statement did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DmlDetail {
    /// The qualified names of the tables that it uses.
    pub tables: Vec<String>,
    /// Number of rows changed or returned.
    pub rows: u64,
}

fn hash(text: &str) -> String {
    let hash = digest(&SHA256, text.as_bytes());
    hex::encode(hash)
}

/// The end of an audit log's hash chain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuditChain {
    /// Sequence number of the last event.
    pub last: u64,
    /// Hash of the last line.
    pub hash: String,
}

/// Verification of an audit log failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokenChain {
    /// Line number, from 1.
    pub line: usize,
    /// Description of the problem.
    pub why: String,
}

impl fmt::Display for BrokenChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.why)
    }
}

/// Why a line of the audit log is not trusted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuditLineError {
    /// The line cannot be parsed.
    #[error("not an audit log line, or corrupt")]
    Corrupt,
    /// The line does not match its hash.
    #[error("the line was modified: hash mismatch")]
    Modified,
}

impl AuditChain {
    /// Fills in the entry's sequence number and previous hash, and returns its line including the newline.
    pub fn add(&mut self, mut entry: AuditEntry) -> String {
        self.last += 1;
        entry.number = self.last;
        entry.previous = std::mem::take(&mut self.hash);
        let text = serde_json::to_string(&entry).unwrap_or_default();
        self.hash = hash(&text);
        let open = text.strip_suffix('}').unwrap_or(&text);
        format!("{open}{HASH}{}\"}}\n", self.hash)
    }

    /// Parses and verifies one line, and returns its entry and the chain that continues after it.
    pub fn resume_after(line: &str) -> Result<(AuditEntry, AuditChain), AuditLineError> {
        let (open, rest) = line.rsplit_once(HASH).ok_or(AuditLineError::Corrupt)?;
        let own = rest.strip_suffix("\"}").filter(|h| h.len() == DIGITS);
        let text = format!("{open}}}");
        let entry: AuditEntry = serde_json::from_str(&text).map_err(|_| AuditLineError::Corrupt)?;
        if own != Some(&*hash(&text)) {
            return Err(AuditLineError::Modified);
        }
        let chain = AuditChain {
            last: entry.number,
            hash: own.unwrap_or_default().to_string(),
        };
        Ok((entry, chain))
    }

    /// Verifies every line of a file and returns the number of its first event and the end of the chain.
    pub fn verify(
        lines: impl Iterator<Item = io::Result<String>>,
    ) -> Result<(u64, AuditChain), BrokenChain> {
        let mut first = None;
        let mut chain: Option<AuditChain> = None;
        for (n, line) in lines.enumerate() {
            let broken = |why: String| BrokenChain { line: n + 1, why };
            let line = line.map_err(|e| broken(e.to_string()))?;
            let (entry, next) =
                AuditChain::resume_after(&line).map_err(|e| broken(e.to_string()))?;
            // The first line may have any number: after rotation, a new file continues the previous file's
            // chain.
            if let Some(before) = &chain
                && (entry.number != before.last + 1 || entry.previous != before.hash)
            {
                let why = "preceding lines are missing or were inserted";
                return Err(broken(why.to_string()));
            }
            first = first.or(Some(entry.number));
            chain = Some(next);
        }
        Ok((first.unwrap_or_default(), chain.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines() -> Vec<String> {
        let mut chain = AuditChain::default();
        let event = |user: &str| AuditEntry {
            number: 0,
            at: String::new(),
            event: AuditEvent::Login,
            user: user.to_string(),
            host: "h".to_string(),
            session: 1,
            text: "a \",\"hash\":\"b".to_string(),
            error: None,
            dml: None,
            previous: String::new(),
        };
        let all = ["a", "b", "c", "d"].map(|u| chain.add(event(u)).trim_end().to_string());
        all.into()
    }

    fn verify(lines: &[String]) -> Result<(u64, u64), usize> {
        let lines = lines.iter().map(|l| Ok(l.clone()));
        AuditChain::verify(lines)
            .map(|(first, end)| (first, end.last))
            .map_err(|b| b.line)
    }

    #[test]
    fn tampering_is_detected() {
        let good = lines();
        assert_eq!(verify(&good), Ok((1, 4)));
        assert_eq!(verify(&good[2..]), Ok((3, 4)), "the log was rotated");
        assert_eq!(verify(&[]), Ok((0, 0)));
        let mut changed = good.clone();
        changed[1] = changed[1].replace("\"user\":\"b\"", "\"user\":\"x\"");
        assert_eq!(verify(&changed), Err(2));
        let mut deleted = good.clone();
        deleted.remove(1);
        assert_eq!(verify(&deleted), Err(2));
        let mut swapped = good.clone();
        swapped.swap(2, 3);
        assert_eq!(verify(&swapped), Err(3));
        let mut torn = good;
        torn[3].truncate(30);
        assert_eq!(verify(&torn), Err(4));
    }
}
