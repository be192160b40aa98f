//! Parser for transaction control statements: BEGIN, COMMIT, SAVEPOINT and their variants.

use crate::cursor::Cursor;

/// The completion options of COMMIT or ROLLBACK.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Completion {
    /// AND CHAIN: a new transaction begins with the same characteristics.
    pub chain: bool,
    /// RELEASE: the session ends.
    pub release: bool,
}

/// A transaction control statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transaction {
    /// BEGIN or START TRANSACTION.
    Begin {
        /// WITH CONSISTENT SNAPSHOT.
        snapshot: bool,
        /// READ ONLY (true) or READ WRITE (false), if specified.
        read_only: Option<bool>,
    },
    /// COMMIT.
    Commit(Completion),
    /// ROLLBACK of the whole transaction.
    Rollback(Completion),
    /// SAVEPOINT name.
    Savepoint(String),
    /// ROLLBACK TO SAVEPOINT name.
    RollbackTo(String),
    /// RELEASE SAVEPOINT name.
    Release(String),
    /// Any XA statement.
    Xa,
}

/// Parses a transaction control statement; returns `None` for other statements and for invalid syntax.
pub fn parse(mut cursor: Cursor<'_>) -> Option<Transaction> {
    let out = if cursor.eat("BEGIN") {
        // BEGIN NOT ATOMIC opens a compound statement. A BEGIN inside a routine never reaches this parser.
        if cursor.is_word("NOT") {
            return None;
        }
        cursor.eat("WORK");
        Transaction::Begin {
            snapshot: false,
            read_only: None,
        }
    } else if cursor.eat_all(&["START", "TRANSACTION"]) {
        start(&mut cursor)?
    } else if cursor.eat("COMMIT") {
        cursor.eat("WORK");
        Transaction::Commit(completion(&mut cursor)?)
    } else if cursor.eat("ROLLBACK") {
        cursor.eat("WORK");
        if cursor.eat("TO") {
            // If nothing follows, SAVEPOINT is the savepoint's name.
            if !cursor.at(cursor.index + 1).at_end() {
                cursor.eat("SAVEPOINT");
            }
            Transaction::RollbackTo(cursor.spelling()?)
        } else {
            Transaction::Rollback(completion(&mut cursor)?)
        }
    } else if cursor.eat("SAVEPOINT") {
        Transaction::Savepoint(cursor.spelling()?)
    } else if cursor.eat_all(&["RELEASE", "SAVEPOINT"]) {
        Transaction::Release(cursor.spelling()?)
    } else if cursor.eat("XA") {
        return Some(Transaction::Xa);
    } else {
        return None;
    };
    cursor.at_end().then_some(out)
}

fn start(cursor: &mut Cursor<'_>) -> Option<Transaction> {
    let mut snapshot = false;
    let mut read_only = None;
    while !cursor.at_end() {
        if cursor.eat_all(&["WITH", "CONSISTENT", "SNAPSHOT"]) {
            snapshot = true;
        } else if cursor.eat_all(&["READ", "ONLY"]) && read_only.is_none() {
            read_only = Some(true);
        } else if cursor.eat_all(&["READ", "WRITE"]) && read_only.is_none() {
            read_only = Some(false);
        } else {
            return None;
        }
        // A comma is required between characteristics and allowed nowhere else.
        if cursor.eat_op(crate::Op::Comma) == cursor.at_end() {
            return None;
        }
    }
    Some(Transaction::Begin {
        snapshot,
        read_only,
    })
}

fn completion(cursor: &mut Cursor<'_>) -> Option<Completion> {
    let mut out = Completion::default();
    if cursor.eat("AND") {
        out.chain = !cursor.eat("NO");
        cursor.expect_word("CHAIN")?;
    }
    if cursor.eat("RELEASE") {
        out.release = true;
    } else if cursor.eat("NO") && !cursor.eat("RELEASE") {
        return None;
    }
    (!(out.chain && out.release)).then_some(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn p(sql: &str) -> Option<Transaction> {
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        parse(Cursor::new(sql.as_bytes(), &l.tokens, LexMode::default()))
    }

    #[test]
    fn variants() {
        use Transaction::*;
        let plain = Begin {
            snapshot: false,
            read_only: None,
        };
        assert_eq!(p("begin"), Some(plain.clone()));
        assert_eq!(p("START TRANSACTION;"), Some(plain));
        assert_eq!(
            p("start transaction with consistent snapshot, read only"),
            Some(Begin {
                snapshot: true,
                read_only: Some(true)
            })
        );
        let chain = Completion {
            chain: true,
            release: false,
        };
        assert_eq!(p("commit and chain"), Some(Commit(chain)));
        assert_eq!(
            p("rollback work and no chain no release"),
            Some(Rollback(Default::default()))
        );
        assert_eq!(p("rollback to `a b`"), Some(RollbackTo("a b".into())));
        assert_eq!(p("release savepoint x"), Some(Release("x".into())));
        assert_eq!(p("xa start 'x'"), Some(Xa));
        assert_eq!(p("commit and chain release"), None);
        assert_eq!(p("begin not atomic"), None);
        assert_eq!(p("select 1"), None);
    }
}
