//! Parser for the statements that manage users, roles and privileges. An unsupported feature is reported by
//! name. No message contains a password.

use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};

mod options;
mod privileges;
pub use options::{AccountOption, Secret};
pub use privileges::{GrantTarget, NamedPrivilege, PrivilegeChange};

/// A user or role as written in a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NamedUser {
    /// The user name; `None` for CURRENT_USER.
    pub name: Option<String>,
    /// The host part, if present.
    pub host: Option<String>,
}

/// Users with the passwords and options that a statement gives them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserList {
    /// The users.
    pub users: Vec<(NamedUser, Option<Secret>)>,
    /// The options, which apply to all of them.
    pub options: Vec<AccountOption>,
    /// DEFAULT ROLE.
    pub default_roles: Option<RoleChoice>,
}

/// The roles of SET ROLE or SET DEFAULT ROLE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoleChoice {
    /// DEFAULT.
    Default,
    /// `ALL [EXCEPT roles]`.
    AllExcept(Vec<NamedUser>),
    /// The listed roles; none for NONE.
    Listed(Vec<NamedUser>),
}

/// What CREATE USER or CREATE ROLE does with an account that exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfAccountExists {
    /// The statement fails.
    Fail,
    /// IF NOT EXISTS.
    Skip,
    /// OR REPLACE.
    Replace,
}

/// An account management statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccountStatement {
    /// CREATE USER or CREATE ROLE.
    Create {
        /// The accounts.
        list: UserList,
        /// What happens to existing ones.
        existing: IfAccountExists,
        /// CREATE ROLE.
        are_roles: bool,
    },
    /// ALTER USER, SET PASSWORD and SET DEFAULT ROLE.
    Alter {
        /// The users and their changes.
        list: UserList,
        /// IF EXISTS.
        if_exists: bool,
    },
    /// DROP USER or DROP ROLE.
    Drop {
        /// The accounts.
        users: Vec<NamedUser>,
        /// IF EXISTS.
        if_exists: bool,
        /// DROP ROLE.
        are_roles: bool,
    },
    /// RENAME USER, with the old and new names.
    Rename(Vec<(NamedUser, NamedUser)>),
    /// GRANT or REVOKE of privileges.
    Privileges(PrivilegeChange),
    /// REVOKE ALL PRIVILEGES, GRANT OPTION FROM users.
    RevokeAll(Vec<NamedUser>),
    /// GRANT or REVOKE of roles.
    Roles {
        /// REVOKE.
        revoke: bool,
        /// The roles.
        roles: Vec<NamedUser>,
        /// The grantees.
        users: Vec<NamedUser>,
        /// WITH ADMIN OPTION.
        with_admin: bool,
    },
    /// SET ROLE.
    SetRole(RoleChoice),
    /// An account management statement that uses the named unsupported feature.
    Unsupported(&'static str),
}

impl AccountStatement {
    /// Iterates over the passwords in the statement.
    pub fn secrets(&self) -> impl Iterator<Item = &Secret> {
        let list = match self {
            Self::Create { list, .. } | Self::Alter { list, .. } => Some(list),
            Self::Privileges(change) => Some(&change.grantees),
            _ => None,
        };
        list.into_iter()
            .flat_map(|list| &list.users)
            .flat_map(|(_, secret)| secret)
    }
}

/// A parse result whose error names the unsupported feature.
type ParseResult<T> = Result<T, &'static str>;

const SYNTAX: &str = "this syntax or option";

/// Parses an account management statement; returns `None` for other statements.
pub fn parse(mut at: Cursor<'_>) -> Option<AccountStatement> {
    let c = &mut at;
    let statement = match c.eat_one(&[
        "CREATE", "ALTER", "DROP", "RENAME", "GRANT", "REVOKE", "SET",
    ])? {
        "SET" if c.eat("PASSWORD") => set_password(c),
        "SET" if c.eat("ROLE") => role_choice(c).map(AccountStatement::SetRole),
        "SET" if c.eat_all(&["DEFAULT", "ROLE"]) => set_default_role(c),
        "SET" => return None,
        verb @ ("GRANT" | "REVOKE") => privileges::parse(c, verb == "REVOKE"),
        verb => {
            let or_replace = c.eat_all(&["OR", "REPLACE"]);
            let noun = c.eat_one(&["USER", "ROLE"])?;
            definition(c, verb, or_replace, noun)
        }
    };
    c.eat_op(Op::Semicolon);
    let whole = statement.and_then(|statement| c.at_end().then_some(statement).ok_or(SYNTAX));
    Some(whole.unwrap_or_else(AccountStatement::Unsupported))
}

fn definition(
    cursor: &mut Cursor<'_>,
    verb: &str,
    or_replace: bool,
    noun: &str,
) -> ParseResult<AccountStatement> {
    let are_roles = noun == "ROLE";
    if verb == "CREATE" {
        let existing = match cursor.eat_all(&["IF", "NOT", "EXISTS"]) {
            _ if or_replace => IfAccountExists::Replace,
            true => IfAccountExists::Skip,
            false => IfAccountExists::Fail,
        };
        let list = options::user_list(cursor)?;
        return Ok(AccountStatement::Create {
            list,
            existing,
            are_roles,
        });
    }
    let if_exists = cursor.eat_all(&["IF", "EXISTS"]);
    Ok(match verb {
        "DROP" => AccountStatement::Drop {
            users: list(cursor, named_user)?,
            if_exists,
            are_roles,
        },
        _ if are_roles => return Err(SYNTAX),
        "ALTER" => AccountStatement::Alter {
            list: options::user_list(cursor)?,
            if_exists,
        },
        _ => AccountStatement::Rename(list(cursor, |c| {
            let from = named_user(c)?;
            require(c.eat("TO"))?;
            Ok((from, named_user(c)?))
        })?),
    })
}

fn require(is_present: bool) -> ParseResult<()> {
    is_present.then_some(()).ok_or(SYNTAX)
}

/// `item [, item] ...`
fn list<T>(
    cursor: &mut Cursor<'_>,
    item: impl Fn(&mut Cursor<'_>) -> ParseResult<T>,
) -> ParseResult<Vec<T>> {
    let mut out = vec![item(cursor)?];
    while cursor.eat_op(Op::Comma) {
        out.push(item(cursor)?);
    }
    Ok(out)
}

pub(crate) fn named_user(cursor: &mut Cursor<'_>) -> ParseResult<NamedUser> {
    let is_current_user = cursor.is_word("CURRENT_USER");
    let is_user_function = cursor.is_word("USER");
    let name = cursor.name_or_string().ok_or(SYNTAX)?;
    let is_call = (is_current_user || is_user_function) && cursor.eat_empty_parentheses();
    if is_call || is_current_user {
        return Ok(NamedUser::default());
    }
    let host = cursor.peek().filter(|t| t.kind == TokenKind::UserVar);
    let host = host.map(|t| {
        cursor.next();
        let raw = String::from_utf8_lossy(cursor.bytes(t)).into_owned();
        let host = raw.trim_start_matches('@').trim();
        host.trim_matches(['\'', '"', '`']).to_string()
    });
    Ok(NamedUser {
        name: Some(name),
        host,
    })
}

/// `role [, role] ...`
pub(crate) fn role_list(c: &mut Cursor<'_>) -> ParseResult<Vec<NamedUser>> {
    list(c, named_user)
}

fn role_choice(cursor: &mut Cursor<'_>) -> ParseResult<RoleChoice> {
    Ok(match cursor.eat_one(&["NONE", "DEFAULT", "ALL"]) {
        Some("NONE") => RoleChoice::Listed(Vec::new()),
        Some("DEFAULT") => RoleChoice::Default,
        Some(_) if cursor.eat("EXCEPT") => RoleChoice::AllExcept(role_list(cursor)?),
        Some(_) => RoleChoice::AllExcept(Vec::new()),
        None => RoleChoice::Listed(role_list(cursor)?),
    })
}

/// Parses MySQL's `SET DEFAULT ROLE roles TO users` and MariaDB's `SET DEFAULT ROLE role [FOR user]`.
fn set_default_role(cursor: &mut Cursor<'_>) -> ParseResult<AccountStatement> {
    let default_roles = Some(role_choice(cursor)?);
    let users = match cursor.eat_one(&["TO", "FOR"]) {
        Some(_) => list(cursor, named_user)?,
        None => vec![NamedUser::default()],
    };
    let users = users.into_iter().map(|user| (user, None)).collect();
    let list = UserList {
        users,
        default_roles,
        ..UserList::default()
    };
    Ok(AccountStatement::Alter {
        list,
        if_exists: false,
    })
}

/// Parses `SET PASSWORD [FOR user] = 'text' | PASSWORD('text')`. MariaDB treats a plain string as a hash and
/// MySQL as the password, so a hash is recognized by its format.
fn set_password(cursor: &mut Cursor<'_>) -> ParseResult<AccountStatement> {
    let user = if cursor.eat("FOR") {
        named_user(cursor)?
    } else {
        NamedUser::default()
    };
    require(cursor.eat_op(Op::Eq))?;
    let secret = match options::hash_or_password(cursor)? {
        Secret::Hash(text) if !is_hash(&text) => Secret::Password(text),
        other => other,
    };
    let list = UserList {
        users: vec![(user, Some(secret))],
        options: Vec::from_iter(options::rotation(cursor)),
        ..UserList::default()
    };
    Ok(AccountStatement::Alter {
        list,
        if_exists: false,
    })
}

fn is_hash(text: &str) -> bool {
    let hex = text.strip_prefix('*').unwrap_or_default();
    hex.len() == 40 && hex.bytes().all(|b| b.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests;
