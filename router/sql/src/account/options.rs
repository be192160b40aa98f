//! Parser for the passwords and options of users.

use super::{ParseResult, SYNTAX, UserList, list, named_user, require, role_choice};
use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};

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

/// An option of CREATE USER, ALTER USER or GRANT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccountOption {
    /// REQUIRE SSL or NONE.
    RequiresTls(bool),
    /// ACCOUNT LOCK or UNLOCK.
    Locked(bool),
    /// PASSWORD EXPIRE.
    Expired,
    /// PASSWORD EXPIRE INTERVAL, in days; 0 for NEVER and DEFAULT.
    Lifetime(u32),
    /// FAILED_LOGIN_ATTEMPTS.
    FailedLoginsMax(u32),
    /// PASSWORD_LOCK_TIME, in days; `u32::MAX` for UNBOUNDED.
    LockTime(u32),
    /// MAX_USER_CONNECTIONS.
    ConnectionsMax(u32),
    /// WITH GRANT OPTION.
    GrantOption,
}

/// Options that only restate a default, as in the output of SHOW CREATE USER.
const DEFAULTS: [&[&str]; 3] = [
    &["PASSWORD", "HISTORY", "DEFAULT"],
    &["PASSWORD", "REUSE", "INTERVAL", "DEFAULT"],
    &["PASSWORD", "REQUIRE", "CURRENT", "DEFAULT"],
];

/// Parses `user [IDENTIFIED ...] [, ...] [options]`.
pub(super) fn user_list(c: &mut Cursor<'_>) -> ParseResult<UserList> {
    let users = list(c, |c| {
        let user = named_user(c)?;
        Ok((user, c.eat("IDENTIFIED").then(|| secret(c)).transpose()?))
    })?;
    let default_roles = c
        .eat_all(&["DEFAULT", "ROLE"])
        .then(|| role_choice(c))
        .transpose()?;
    let mut options = Vec::new();
    while !c.at_end() && !c.is_op(Op::Semicolon) {
        if !DEFAULTS.iter().any(|words| c.eat_all(words)) {
            c.eat("WITH");
            options.push(option(c)?);
        }
    }
    Ok(UserList {
        users,
        options,
        default_roles,
    })
}

fn option(c: &mut Cursor<'_>) -> ParseResult<AccountOption> {
    use AccountOption::*;
    let words = [
        "REQUIRE",
        "ACCOUNT",
        "PASSWORD",
        "FAILED_LOGIN_ATTEMPTS",
        "PASSWORD_LOCK_TIME",
        "MAX_USER_CONNECTIONS",
        "GRANT",
    ];
    Ok(match c.eat_one(&words).ok_or(SYNTAX)? {
        "REQUIRE" => {
            RequiresTls(c.eat_one(&["SSL", "NONE"]).ok_or("client certificates")? == "SSL")
        }
        "ACCOUNT" => Locked(c.eat_one(&["LOCK", "UNLOCK"]).ok_or(SYNTAX)? == "LOCK"),
        "PASSWORD" if !c.eat("EXPIRE") => return Err("password history and verification"),
        "PASSWORD" => match c.eat_one(&["NEVER", "DEFAULT", "INTERVAL"]) {
            None => Expired,
            Some("INTERVAL") => {
                let days = number(c)?;
                require(c.eat("DAY") && days > 0)?;
                Lifetime(days)
            }
            Some(_) => Lifetime(0),
        },
        "FAILED_LOGIN_ATTEMPTS" => FailedLoginsMax(number(c)?),
        "PASSWORD_LOCK_TIME" if c.eat("UNBOUNDED") => LockTime(u32::MAX),
        "PASSWORD_LOCK_TIME" => LockTime(number(c)?),
        "MAX_USER_CONNECTIONS" => ConnectionsMax(number(c)?),
        _ => require(c.eat("OPTION")).map(|()| GrantOption)?,
    })
}

fn number(c: &mut Cursor<'_>) -> ParseResult<u32> {
    let token = c
        .next()
        .filter(|t| t.kind == TokenKind::Int)
        .ok_or(SYNTAX)?;
    String::from_utf8_lossy(c.bytes(token))
        .parse()
        .map_err(|_| SYNTAX)
}

/// Parses the authentication option after IDENTIFIED.
fn secret(c: &mut Cursor<'_>) -> ParseResult<Secret> {
    if c.eat("BY") {
        let secret = if c.eat("PASSWORD") {
            Secret::Hash
        } else {
            Secret::Password
        };
        return c
            .string()
            .map(secret)
            .ok_or("passwords that are not plain string literals");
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
        .ok_or("a plugin without a password")?;
    hash_or_password(c)
}

/// Parses `PASSWORD('text')` or a hash.
pub(super) fn hash_or_password(c: &mut Cursor<'_>) -> ParseResult<Secret> {
    if !c.eat("PASSWORD") {
        return c.string().map(Secret::Hash).ok_or(SYNTAX);
    }
    require(c.eat_op(Op::LParen))?;
    let text = c.string().ok_or(SYNTAX)?;
    require(c.eat_op(Op::RParen)).map(|()| Secret::Password(text))
}
