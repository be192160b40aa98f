//! The privileges of a connection's account, from `SHOW GRANTS`. Unlike `information_schema`, that includes
//! those of its active roles.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::user::DatabasePattern;

/// The privilege to pass privileges on, which ALL PRIVILEGES does not include.
pub(crate) const GRANT_OPTION: &str = "GRANT OPTION";

/// What an account may do on a server.
#[derive(Debug, Clone, Default)]
pub struct HeldPrivileges {
    /// The account, quoted for a GRANT statement.
    pub account: String,
    grants: Vec<GrantLine>,
    partial_revokes: Vec<GrantLine>,
}

/// One line of SHOW GRANTS; `None` stands for `*`.
#[derive(Debug, Clone)]
struct GrantLine {
    privileges: Vec<String>,
    database: Option<String>,
    table: Option<String>,
}

impl HeldPrivileges {
    /// Reads the privileges of the connection's account.
    pub async fn read(conn: &mut ServerConn) -> Result<Self, ShardError> {
        Ok(Self::parse(&conn.rows_of("SHOW GRANTS").await?.concat()))
    }

    /// Parses the lines of SHOW GRANTS.
    pub fn parse(lines: &[String]) -> Self {
        let with_verb = |verb: &str| {
            let lines = lines.iter().filter_map(|line| line.strip_prefix(verb));
            Vec::from_iter(lines.filter_map(GrantLine::parse))
        };
        let account = lines.iter().find_map(|line| grantee(line));
        Self {
            account: account.unwrap_or_default().to_string(),
            grants: with_verb("GRANT "),
            partial_revokes: with_verb("REVOKE "),
        }
    }

    /// Returns true if the account has a privilege `ON *.*`. The name is in upper case.
    pub fn has(&self, privilege: &str) -> bool {
        let gives = |line: &GrantLine| line.database.is_none() && line.includes(privilege);
        self.grants.iter().any(gives)
    }

    /// Returns true if the account has a privilege on a table, or without `table` on the whole database.
    pub fn has_on(&self, privilege: &str, database: &str, table: Option<&str>) -> bool {
        let applies = |line: &GrantLine| line.includes(privilege) && line.names(database, table);
        self.grants.iter().any(applies)
            || self.has(privilege) && !self.partial_revokes.iter().any(applies)
    }
}

impl GrantLine {
    /// Parses a line after its verb; `None` for grants of roles and on routines.
    fn parse(line: &str) -> Option<Self> {
        let (privileges, object) = line.split_once(" ON ")?;
        let (database, rest) = name(object)?;
        let (table, rest) = name(rest.strip_prefix('.')?)?;
        let option = rest.contains(" WITH GRANT OPTION").then_some(GRANT_OPTION);
        let privileges = privileges.split(',').map(str::trim).chain(option);
        Some(Self {
            privileges: privileges.map(String::from).collect(),
            database,
            table,
        })
    }

    fn includes(&self, privilege: &str) -> bool {
        self.privileges.iter().any(|held| implies(held, privilege))
    }

    fn names(&self, database: &str, table: Option<&str>) -> bool {
        match (&self.database, &self.table) {
            (None, _) => false,
            (Some(pattern), None) => DatabasePattern::new(pattern).is_like(database),
            (Some(named), Some(_)) => named == database && self.table.as_deref() == table,
        }
    }
}

/// Returns true if a server accepts the privilege `held` where it asks for `wanted`.
fn implies(held: &str, wanted: &str) -> bool {
    let others: &[&str] = match held {
        "ALL PRIVILEGES" => return wanted != GRANT_OPTION,
        "BINLOG MONITOR" => &["REPLICATION CLIENT"],
        "REPLICATION REPLICA" => &["REPLICATION SLAVE"],
        "REPLICA MONITOR" => &["SLAVE MONITOR"],
        // Not those that are passed on to other accounts, nor MariaDB's, which it lost in version 11.
        "SUPER" => &[
            "BINLOG_ADMIN",
            "CONNECTION_ADMIN",
            "REPLICATION CLIENT",
            "REPLICATION_SLAVE_ADMIN",
            "ROLE_ADMIN",
            "SYSTEM_VARIABLES_ADMIN",
        ],
        _ => &[],
    };
    held == wanted || others.contains(&wanted)
}

/// Returns the account of a global grant, without the password hash that MariaDB appends.
fn grantee(line: &str) -> Option<&str> {
    let (_, account) = line.split_once(" ON *.* TO ")?;
    let (_, host) = name(account)?;
    let (_, rest) = name(host.strip_prefix('@')?)?;
    account.strip_suffix(rest)
}

/// Parses a leading name or `*`, and returns it with the rest of the text.
fn name(text: &str) -> Option<(Option<String>, &str)> {
    if let Some(rest) = text.strip_prefix('*') {
        return Some((None, rest));
    }
    let Some(quote) = text.chars().next().filter(|c| "`\"'".contains(*c)) else {
        // The server runs without sql_quote_show_create.
        let (name, rest) = text.split_at(text.find(['.', '@', ' ']).unwrap_or(text.len()));
        return Some((Some(name.to_string()), rest));
    };
    let mut rest = text.strip_prefix(quote)?;
    let mut out = String::new();
    loop {
        let (part, behind) = rest.split_once(quote)?;
        out.push_str(part);
        let Some(more) = behind.strip_prefix(quote) else {
            return Some((Some(out), behind));
        };
        out.push(quote);
        rest = more;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_is_reported_without_its_password_hash() {
        let line = "GRANT ALL PRIVILEGES ON *.* TO `m`@`%` IDENTIFIED BY PASSWORD '*AB'";
        let held = HeldPrivileges::parse(&[line.to_string()]);
        assert_eq!(held.account, "`m`@`%`");
        assert!(held.has("RELOAD") && !held.has(GRANT_OPTION));
    }

    #[test]
    fn partial_revoke_leaves_grants_on_tables() {
        let lines = [
            r#"GRANT SELECT ON *.* TO "m"@"%""#,
            r#"REVOKE SELECT ON "bank".* FROM "m"@"%""#,
            r#"GRANT SELECT ON "bank"."rates" TO "m"@"%""#,
        ];
        let held = HeldPrivileges::parse(&lines.map(String::from));
        assert!(held.has_on("SELECT", "shop", None));
        assert!(held.has_on("SELECT", "bank", Some("rates")));
        assert!(!held.has_on("SELECT", "bank", Some("ledger")));
    }
}
