//! Parser for CREATE, ALTER and DROP USER, GRANT, REVOKE and SET PASSWORD, limited to the features that the
//! catalog's users have. An unsupported feature is reported by name. No message contains a password.

use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};

mod privileges;
pub use privileges::GrantedPrivileges;

/// A user as written in a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedUser {
    /// The user name; `None` for CURRENT_USER.
    pub name: Option<String>,
    /// The host part, if present.
    pub host: Option<String>,
}

/// A password in the form that the statement gives.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// The plaintext password.
    Password(String),
    /// The mysql_native_password hash.
    Hash(String),
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(secret)")
    }
}

/// An account management statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccountStatement {
    /// CREATE USER.
    Create {
        /// Users with their passwords.
        users: Vec<(NamedUser, Secret)>,
        /// IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// ALTER USER and SET PASSWORD.
    Password {
        /// Users with their new passwords.
        users: Vec<(NamedUser, Secret)>,
        /// IF EXISTS.
        if_exists: bool,
    },
    /// DROP USER.
    Drop {
        /// The users.
        users: Vec<NamedUser>,
        /// IF EXISTS.
        if_exists: bool,
    },
    /// GRANT, or REVOKE.
    Privileges {
        /// REVOKE.
        revoke: bool,
        /// The privileges to grant or revoke.
        granted: GrantedPrivileges,
        /// The database: `*` for all databases, `None` for the current one.
        database: Option<String>,
        /// The users.
        users: Vec<NamedUser>,
    },
    /// REVOKE ALL PRIVILEGES, GRANT OPTION FROM users.
    RevokeAll(Vec<NamedUser>),
    /// An account management statement that uses the named unsupported feature.
    Unsupported(&'static str),
}

impl AccountStatement {
    /// Returns the users that the statement names.
    pub fn users(&self) -> Vec<&NamedUser> {
        match self {
            Self::Create { users, .. } | Self::Password { users, .. } => {
                users.iter().map(|(user, _)| user).collect()
            }
            Self::Drop { users, .. } | Self::Privileges { users, .. } | Self::RevokeAll(users) => {
                users.iter().collect()
            }
            Self::Unsupported(_) => Vec::new(),
        }
    }
}

/// A parse result whose error names the unsupported feature.
type ParseResult<T> = Result<T, &'static str>;

const SYNTAX: &str = "this syntax";
const ROLES: &str = "roles";
const OPTIONS: &str = "account options other than IDENTIFIED BY";

/// Parses an account management statement; returns `None` for other statements.
pub fn parse(c: Cursor<'_>) -> Option<AccountStatement> {
    let mut at = c;
    let statement = match at.eat_one(&[
        "CREATE", "ALTER", "DROP", "RENAME", "GRANT", "REVOKE", "SET",
    ])? {
        "SET" if at.eat("PASSWORD") => set_password(&mut at),
        "SET" if at.is_word("ROLE") || at.is_word("DEFAULT") => Err(ROLES),
        "SET" => return None,
        "GRANT" => grant_or_revoke(&mut at, false),
        "REVOKE" => grant_or_revoke(&mut at, true),
        verb => {
            let or_replace = at.eat_all(&["OR", "REPLACE"]);
            match at.eat_one(&["USER", "ROLE"])? {
                "ROLE" => Err(ROLES),
                _ if or_replace => Err("OR REPLACE for users"),
                _ => users(&mut at, verb),
            }
        }
    };
    Some(statement.unwrap_or_else(AccountStatement::Unsupported))
}

fn finish<T>(c: &mut Cursor<'_>, value: T, otherwise: &'static str) -> ParseResult<T> {
    c.eat_op(Op::Semicolon);
    if c.at_end() {
        Ok(value)
    } else {
        Err(otherwise)
    }
}

fn users(c: &mut Cursor<'_>, verb: &str) -> ParseResult<AccountStatement> {
    match verb {
        "CREATE" => {
            let if_not_exists = c.eat_all(&["IF", "NOT", "EXISTS"]);
            let users = users_with_passwords(c)?;
            let statement = AccountStatement::Create {
                users,
                if_not_exists,
            };
            finish(c, statement, OPTIONS)
        }
        "ALTER" => {
            let if_exists = c.eat_all(&["IF", "EXISTS"]);
            let users = users_with_passwords(c)?;
            finish(c, AccountStatement::Password { users, if_exists }, OPTIONS)
        }
        "DROP" => {
            let if_exists = c.eat_all(&["IF", "EXISTS"]);
            let users = user_list(c)?;
            finish(c, AccountStatement::Drop { users, if_exists }, SYNTAX)
        }
        _ => Err("RENAME USER"),
    }
}

/// `user [, user] ...`
fn user_list(c: &mut Cursor<'_>) -> ParseResult<Vec<NamedUser>> {
    let mut out = vec![named_user(c)?];
    while c.eat_op(Op::Comma) {
        out.push(named_user(c)?);
    }
    Ok(out)
}

pub(crate) fn named_user(c: &mut Cursor<'_>) -> ParseResult<NamedUser> {
    let is_current_user = c.is_word("CURRENT_USER");
    let name = c.name_or_string().ok_or(SYNTAX)?;
    if is_current_user {
        c.eat_empty_parentheses();
        return Ok(NamedUser {
            name: None,
            host: None,
        });
    }
    let host = c.peek().filter(|t| t.kind == TokenKind::UserVar);
    let host = host.map(|t| {
        c.next();
        let raw = String::from_utf8_lossy(c.bytes(t)).into_owned();
        let host = raw.trim_start_matches('@').trim();
        host.trim_matches(['\'', '"', '`']).to_string()
    });
    Ok(NamedUser {
        name: Some(name),
        host,
    })
}

/// Parses `user IDENTIFIED ... [, ...]` and skips trailing options that only restate the defaults.
fn users_with_passwords(c: &mut Cursor<'_>) -> ParseResult<Vec<(NamedUser, Secret)>> {
    let mut out = Vec::new();
    loop {
        let user = named_user(c)?;
        if !c.eat("IDENTIFIED") {
            return Err("users without IDENTIFIED BY 'password'");
        }
        out.push((user, secret(c)?));
        if !c.eat_op(Op::Comma) {
            break;
        }
    }
    while c.eat_all(&["REQUIRE", "NONE"])
        || c.eat_all(&["ACCOUNT", "UNLOCK"])
        || c.eat_all(&["PASSWORD", "EXPIRE", "NEVER"])
        || c.eat_all(&["PASSWORD", "EXPIRE", "DEFAULT"])
    {}
    Ok(out)
}

/// Parses the authentication option after IDENTIFIED.
fn secret(c: &mut Cursor<'_>) -> ParseResult<Secret> {
    if c.eat("BY") {
        let hashed = c.eat("PASSWORD");
        let text = c
            .string()
            .ok_or("passwords that are not plain string literals")?;
        return Ok(if hashed {
            Secret::Hash(text)
        } else {
            Secret::Password(text)
        });
    }
    c.eat_one(&["WITH", "VIA"]).ok_or(SYNTAX)?;
    let plugin = c.name_or_string().ok_or(SYNTAX)?;
    let plugins = ["mysql_native_password", "caching_sha2_password"];
    if !plugins.iter().any(|p| plugin.eq_ignore_ascii_case(p)) {
        return Err(
            "authentication plugins other than mysql_native_password and caching_sha2_password",
        );
    }
    if c.eat("BY") {
        return c.string().map(Secret::Password).ok_or(SYNTAX);
    }
    c.eat_one(&["USING", "AS"])
        .ok_or("users without a password")?;
    value(c)
}

/// Parses `PASSWORD('text')` or a hash.
fn value(c: &mut Cursor<'_>) -> ParseResult<Secret> {
    if c.eat("PASSWORD") {
        let open = c.eat_op(Op::LParen);
        let text = c.string().filter(|_| open).ok_or(SYNTAX)?;
        let closed = c.eat_op(Op::RParen);
        return Some(Secret::Password(text))
            .filter(|_| closed)
            .ok_or(SYNTAX);
    }
    c.string().map(Secret::Hash).ok_or(SYNTAX)
}

/// Parses `SET PASSWORD [FOR user] = 'text' | PASSWORD('text')`. MariaDB treats a plain string as a hash and
/// MySQL as the password, so a hash is recognized by its format.
fn set_password(c: &mut Cursor<'_>) -> ParseResult<AccountStatement> {
    let user = if c.eat("FOR") {
        named_user(c)?
    } else {
        NamedUser {
            name: None,
            host: None,
        }
    };
    if !c.eat_op(Op::Eq) {
        return Err(SYNTAX);
    }
    let secret = match value(c)? {
        Secret::Hash(text) if !is_hash(&text) => Secret::Password(text),
        other => other,
    };
    let statement = AccountStatement::Password {
        users: vec![(user, secret)],
        if_exists: false,
    };
    finish(c, statement, SYNTAX)
}

fn is_hash(text: &str) -> bool {
    let hex = text.strip_prefix('*').unwrap_or_default();
    hex.len() == 40 && hex.bytes().all(|b| b.is_ascii_hexdigit())
}

/// Parses the rest of a GRANT or REVOKE statement.
fn grant_or_revoke(c: &mut Cursor<'_>, revoke: bool) -> ParseResult<AccountStatement> {
    let granted = privileges::parse(c)?;
    if revoke && granted == GrantedPrivileges::All && c.eat_op(Op::Comma) {
        if !(c.eat_all(&["GRANT", "OPTION"]) && c.eat("FROM")) {
            return Err(SYNTAX);
        }
        let users = user_list(c)?;
        return finish(c, AccountStatement::RevokeAll(users), SYNTAX);
    }
    if !c.eat("ON") {
        return Err(ROLES);
    }
    let database = scope(c)?;
    if !c.eat(if revoke { "FROM" } else { "TO" }) {
        return Err(SYNTAX);
    }
    let users = user_list(c)?;
    if c.is_word("IDENTIFIED") {
        return Err(
            "creating users or changing passwords with GRANT (use CREATE USER or ALTER USER)",
        );
    }
    let with_grant_option = !revoke && c.eat_all(&["WITH", "GRANT", "OPTION"]);
    // A superuser can always grant privileges, so only there is the option accepted.
    if with_grant_option && !(granted == GrantedPrivileges::All && database.as_deref() == Some("*"))
    {
        return Err("WITH GRANT OPTION other than with ALL PRIVILEGES ON *.*");
    }
    let statement = AccountStatement::Privileges {
        revoke,
        granted,
        database,
        users,
    };
    finish(c, statement, SYNTAX)
}

/// Parses `*.*`, `database.*` or `*`.
fn scope(c: &mut Cursor<'_>) -> ParseResult<Option<String>> {
    const OBJECT_PRIVILEGES: &str = "privileges on tables, columns or routines";
    if c.is_word("FUNCTION") || c.is_word("PROCEDURE") || c.is_word("PACKAGE") {
        return Err(OBJECT_PRIVILEGES);
    }
    c.eat("TABLE");
    if c.eat_op(Op::Star) {
        if !c.eat_op(Op::Dot) {
            return Ok(None);
        }
        return if c.eat_op(Op::Star) {
            Ok(Some("*".to_string()))
        } else {
            Err(SYNTAX)
        };
    }
    let database = c.name().ok_or(SYNTAX)?;
    if c.eat_op(Op::Dot) && c.eat_op(Op::Star) {
        // GRANT treats the database name as a pattern; the catalog stores literal names.
        Ok(Some(database.replace("\\_", "_").replace("\\%", "%")))
    } else {
        Err(OBJECT_PRIVILEGES)
    }
}

#[cfg(test)]
mod tests;
