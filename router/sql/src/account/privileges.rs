//! Parser for GRANT and REVOKE.

use super::{
    AccountStatement, ParseResult, SYNTAX, UserList, list, named_user, options, require, role_list,
};
use crate::ObjectName;
use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};

/// What follows ON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantTarget {
    /// `*.*`.
    Global,
    /// `database.*`, with its wildcards and escapes; `None` for `*`, the current database.
    Database(Option<String>),
    /// A table or view.
    Table(ObjectName),
    /// A procedure.
    Procedure(ObjectName),
    /// A function.
    Function(ObjectName),
}

/// A privilege as written in GRANT or REVOKE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedPrivilege {
    /// The name in upper case, such as `CREATE VIEW`. ALL PRIVILEGES is `ALL`.
    pub name: String,
    /// The columns that it is limited to, if any.
    pub columns: Vec<String>,
}

/// GRANT or REVOKE of privileges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrivilegeChange {
    /// REVOKE.
    pub revoke: bool,
    /// The privileges.
    pub privileges: Vec<NamedPrivilege>,
    /// What they apply to.
    pub target: GrantTarget,
    /// The grantees. On MariaDB, GRANT may also give them passwords and options.
    pub grantees: UserList,
}

/// Parses the rest of a GRANT or REVOKE statement.
pub(super) fn parse(cursor: &mut Cursor<'_>, revoke: bool) -> ParseResult<AccountStatement> {
    let preposition = if revoke { "FROM" } else { "TO" };
    let start = *cursor;
    let privileges = list(cursor, privilege).unwrap_or_default();
    let names = privileges.iter().map(|privilege| privilege.name.as_str());
    if revoke && names.eq(["ALL", "GRANT OPTION"]) && cursor.eat("FROM") {
        return Ok(AccountStatement::RevokeAll(list(cursor, named_user)?));
    }
    if privileges.is_empty() || !cursor.eat("ON") {
        *cursor = start;
        let roles = role_list(cursor)?;
        require(cursor.eat(preposition))?;
        let users = list(cursor, named_user)?;
        let with_admin = !revoke && cursor.eat_all(&["WITH", "ADMIN", "OPTION"]);
        return Ok(AccountStatement::Roles {
            revoke,
            roles,
            users,
            with_admin,
        });
    }
    let target = target(cursor)?;
    require(cursor.eat(preposition))?;
    let grantees = options::user_list(cursor)?;
    let has_only_names =
        grantees.options.is_empty() && grantees.users.iter().all(|u| u.1.is_none());
    require(grantees.default_roles.is_none() && (!revoke || has_only_names))?;
    Ok(AccountStatement::Privileges(PrivilegeChange {
        revoke,
        privileges,
        target,
        grantees,
    }))
}

fn privilege(cursor: &mut Cursor<'_>) -> ParseResult<NamedPrivilege> {
    let mut words = Vec::new();
    while let Some(word) = cursor.peek().filter(|t| t.kind == TokenKind::Word)
        && !cursor.is_any(&["ON", "TO", "FROM"])
    {
        words.push(String::from_utf8_lossy(cursor.bytes(word)).to_ascii_uppercase());
        cursor.next();
    }
    require(!words.is_empty())?;
    let name = words.join(" ").replace("ALL PRIVILEGES", "ALL");
    let mut columns = Vec::new();
    if name != "ALL" && cursor.is_op(Op::LParen) {
        columns = cursor.name_list().ok_or(SYNTAX)?;
    }
    Ok(NamedPrivilege { name, columns })
}

fn target(cursor: &mut Cursor<'_>) -> ParseResult<GrantTarget> {
    let is_qualifier = cursor.is_op_at(1, Op::Dot);
    let kinds: &[&str] = if is_qualifier {
        &[]
    } else {
        &["PROCEDURE", "FUNCTION", "TABLE"]
    };
    match cursor.eat_one(kinds) {
        Some("PROCEDURE") => {
            return cursor
                .object_name()
                .map(GrantTarget::Procedure)
                .ok_or(SYNTAX);
        }
        Some("FUNCTION") => {
            return cursor
                .object_name()
                .map(GrantTarget::Function)
                .ok_or(SYNTAX);
        }
        _ => {}
    }
    if cursor.eat_op(Op::Star) {
        if !cursor.eat_op(Op::Dot) {
            return Ok(GrantTarget::Database(None));
        }
        return require(cursor.eat_op(Op::Star)).map(|()| GrantTarget::Global);
    }
    let start = *cursor;
    let database = cursor.name().ok_or(SYNTAX)?;
    if !(cursor.eat_op(Op::Dot) && cursor.eat_op(Op::Star)) {
        *cursor = start;
        return cursor.object_name().map(GrantTarget::Table).ok_or(SYNTAX);
    }
    Ok(GrantTarget::Database(Some(database)))
}
