//! Parser for the passwords and options of users.

use super::{ParseResult, SYNTAX, UserList, list, named_user, require, role_choice};
use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};

/// A password in the form that the statement gives.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// The plaintext password.
    Password(String),
    /// The hash that a server stores for mysql_native_password or caching_sha2_password.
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
    /// RETAIN CURRENT PASSWORD.
    RetainPassword,
    /// DISCARD OLD PASSWORD.
    DiscardOldPassword,
}

/// Options that only restate a default, as in the output of SHOW CREATE USER.
const DEFAULTS: [&[&str]; 3] = [
    &["PASSWORD", "HISTORY", "DEFAULT"],
    &["PASSWORD", "REUSE", "INTERVAL", "DEFAULT"],
    &["PASSWORD", "REQUIRE", "CURRENT", "DEFAULT"],
];

/// Parses `user [IDENTIFIED ...] [, ...] [options]`.
pub(super) fn user_list(cursor: &mut Cursor<'_>) -> ParseResult<UserList> {
    let users = list(cursor, |c| {
        let user = named_user(c)?;
        Ok((user, c.eat("IDENTIFIED").then(|| secret(c)).transpose()?))
    })?;
    let mut options = Vec::from_iter(rotation(cursor));
    if let Some(rotation) = options.first() {
        if users.len() > 1 || cursor.is_op(Op::Comma) {
            return Err("RETAIN or DISCARD with several users; use one statement for each");
        }
        let needs_secret = *rotation == AccountOption::RetainPassword;
        require(
            users
                .iter()
                .all(|(_, secret)| secret.is_some() == needs_secret),
        )?;
    }
    let default_roles = cursor
        .eat_all(&["DEFAULT", "ROLE"])
        .then(|| role_choice(cursor))
        .transpose()?;
    while !cursor.at_end() && !cursor.is_op(Op::Semicolon) {
        if !DEFAULTS.iter().any(|words| cursor.eat_all(words)) {
            cursor.eat("WITH");
            options.push(option(cursor)?);
        }
    }
    Ok(UserList {
        users,
        options,
        default_roles,
    })
}

/// Parses RETAIN CURRENT PASSWORD or DISCARD OLD PASSWORD, if it is next.
pub(super) fn rotation(cursor: &mut Cursor<'_>) -> Option<AccountOption> {
    if cursor.eat_all(&["RETAIN", "CURRENT", "PASSWORD"]) {
        return Some(AccountOption::RetainPassword);
    }
    cursor
        .eat_all(&["DISCARD", "OLD", "PASSWORD"])
        .then_some(AccountOption::DiscardOldPassword)
}

fn option(cursor: &mut Cursor<'_>) -> ParseResult<AccountOption> {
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
    Ok(match cursor.eat_one(&words).ok_or(SYNTAX)? {
        "REQUIRE" => RequiresTls(
            cursor
                .eat_one(&["SSL", "NONE"])
                .ok_or("client certificates")?
                == "SSL",
        ),
        "ACCOUNT" => Locked(cursor.eat_one(&["LOCK", "UNLOCK"]).ok_or(SYNTAX)? == "LOCK"),
        "PASSWORD" if !cursor.eat("EXPIRE") => return Err("password history and verification"),
        "PASSWORD" => match cursor.eat_one(&["NEVER", "DEFAULT", "INTERVAL"]) {
            None => Expired,
            Some("INTERVAL") => {
                let days = number(cursor)?;
                require(cursor.eat("DAY") && days > 0)?;
                Lifetime(days)
            }
            Some(_) => Lifetime(0),
        },
        "FAILED_LOGIN_ATTEMPTS" => FailedLoginsMax(number(cursor)?),
        "PASSWORD_LOCK_TIME" if cursor.eat("UNBOUNDED") => LockTime(u32::MAX),
        "PASSWORD_LOCK_TIME" => LockTime(number(cursor)?),
        "MAX_USER_CONNECTIONS" => ConnectionsMax(number(cursor)?),
        _ => require(cursor.eat("OPTION")).map(|()| GrantOption)?,
    })
}

fn number(cursor: &mut Cursor<'_>) -> ParseResult<u32> {
    let token = cursor
        .next()
        .filter(|t| t.kind == TokenKind::Int)
        .ok_or(SYNTAX)?;
    String::from_utf8_lossy(cursor.bytes(token))
        .parse()
        .map_err(|_| SYNTAX)
}

/// Parses the authentication option after IDENTIFIED.
fn secret(cursor: &mut Cursor<'_>) -> ParseResult<Secret> {
    if cursor.eat("BY") {
        let secret = if cursor.eat("PASSWORD") {
            Secret::Hash
        } else {
            Secret::Password
        };
        return cursor
            .string()
            .map(secret)
            .ok_or("passwords that are not plain string literals");
    }
    cursor.eat_one(&["WITH", "VIA"]).ok_or(SYNTAX)?;
    let plugin = cursor.name_or_string().ok_or(SYNTAX)?;
    let plugins = ["mysql_native_password", "caching_sha2_password"];
    if !plugins.iter().any(|p| plugin.eq_ignore_ascii_case(p)) {
        return Err(
            "authentication plugins other than mysql_native_password and caching_sha2_password",
        );
    }
    if cursor.eat("BY") {
        return cursor.string().map(Secret::Password).ok_or(SYNTAX);
    }
    cursor
        .eat_one(&["USING", "AS"])
        .ok_or("a plugin without a password")?;
    let Some(token) = cursor.peek().filter(|t| t.kind == TokenKind::Hex) else {
        return hash_or_password(cursor);
    };
    cursor.next();
    // The literal is 0x... or X'...'.
    let digits = cursor.bytes(token).get(2..).unwrap_or_default();
    let bytes = hex::decode(digits.strip_suffix(b"'").unwrap_or(digits)).map_err(|_| SYNTAX)?;
    String::from_utf8(bytes)
        .map(Secret::Hash)
        .map_err(|_| SYNTAX)
}

/// Parses `PASSWORD('text')` or a hash.
pub(super) fn hash_or_password(cursor: &mut Cursor<'_>) -> ParseResult<Secret> {
    if !cursor.eat("PASSWORD") {
        return cursor.string().map(Secret::Hash).ok_or(SYNTAX);
    }
    require(cursor.eat_op(Op::LParen))?;
    let text = cursor.string().ok_or(SYNTAX)?;
    require(cursor.eat_op(Op::RParen)).map(|()| Secret::Password(text))
}
