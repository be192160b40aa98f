//! Maps the privileges in GRANT and REVOKE to the catalog's privilege groups: read, write and ddl.

use super::{ParseResult, SYNTAX};
use crate::cursor::Cursor;
use crate::lexer::Op;

/// The catalog privileges that a privilege list maps to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GrantedPrivileges {
    /// ALL PRIVILEGES.
    All,
    /// A set of privilege groups; USAGE sets none.
    Some {
        /// SELECT.
        read: bool,
        /// INSERT, UPDATE and DELETE.
        write: bool,
        /// CREATE, ALTER and DROP.
        ddl: bool,
    },
}

/// Each privilege's keywords, its group, and whether the group requires it. Where one privilege is a prefix
/// of another, the longer one comes first.
const PRIVILEGES: [(&[&str], Group, bool); 22] = [
    (&["SELECT"], Group::Read, true),
    (&["SHOW", "VIEW"], Group::Read, false),
    (&["INSERT"], Group::Write, true),
    (&["UPDATE"], Group::Write, true),
    (&["DELETE", "HISTORY"], Group::Write, false),
    (&["DELETE"], Group::Write, true),
    (&["EXECUTE"], Group::Write, false),
    (&["LOCK", "TABLES"], Group::Write, false),
    (&["CREATE", "TEMPORARY", "TABLES"], Group::Write, false),
    (&["CREATE", "VIEW"], Group::Ddl, false),
    (&["CREATE", "ROUTINE"], Group::Ddl, false),
    (&["CREATE"], Group::Ddl, true),
    (&["ALTER", "ROUTINE"], Group::Ddl, false),
    (&["ALTER"], Group::Ddl, true),
    (&["DROP"], Group::Ddl, true),
    (&["INDEX"], Group::Ddl, false),
    (&["REFERENCES"], Group::Ddl, false),
    (&["TRIGGER"], Group::Ddl, false),
    (&["EVENT"], Group::Ddl, false),
    (&["SHOW", "CREATE", "ROUTINE"], Group::Read, false),
    (&["USAGE"], Group::None, false),
    (&["SHOW", "DATABASES"], Group::None, false),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Group {
    None,
    Read,
    Write,
    Ddl,
}

/// Parses a privilege list. Groups cannot be granted in part, so the list must name all required privileges
/// of a group: a user must not get one that the statement does not name.
pub(super) fn parse(c: &mut Cursor<'_>) -> ParseResult<GrantedPrivileges> {
    if c.eat("ALL") {
        c.eat("PRIVILEGES");
        return Ok(GrantedPrivileges::All);
    }
    let mut named: Vec<usize> = Vec::new();
    loop {
        let at = PRIVILEGES.iter().position(|(words, ..)| c.eat_all(words));
        named.push(
            at.ok_or("roles, or privileges other than those for tables, views and routines")?,
        );
        if c.is_op(Op::LParen) {
            return Err("column privileges");
        }
        if !c.eat_op(Op::Comma) {
            break;
        }
    }
    named.sort_unstable();
    named.dedup();
    let has = |group: Group| {
        let in_group = |n: &&usize| PRIVILEGES[**n].1 == group;
        let required = PRIVILEGES.iter().filter(|p| p.1 == group && p.2).count();
        let core = named
            .iter()
            .filter(in_group)
            .filter(|n| PRIVILEGES[**n].2)
            .count();
        match named.iter().filter(in_group).count() {
            0 => Ok(false),
            _ if core >= required => Ok(true),
            _ => Err(
                "partial privilege groups (name a whole group: `write` is INSERT, UPDATE, DELETE and \
                 includes EXECUTE, LOCK TABLES, CREATE TEMPORARY TABLES; `ddl` is CREATE, ALTER, DROP and \
                 includes INDEX and similar privileges; `read` is SELECT)",
            ),
        }
    };
    if named.is_empty() {
        return Err(SYNTAX);
    }
    Ok(GrantedPrivileges::Some {
        read: has(Group::Read)?,
        write: has(Group::Write)?,
        ddl: has(Group::Ddl)?,
    })
}
