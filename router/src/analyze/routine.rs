//! Checks of routines, triggers, events and compound statements. They run inside one server, which restricts
//! what they may contain. [`routing`] finds the argument by which a procedure or function can be routed.

mod body;
mod calls;
mod declaration;
mod obstacle;
mod proof;
mod table_access;
mod writes;

pub use calls::{RoutineCall, calls, is_called};
pub use declaration::kind_of;
pub use obstacle::RoutineObstacle;
pub use proof::{KeyArgument, RoutineKey, RoutineRouting, routing};
pub use writes::{StoredProgram, StoredWrites};

use crate::parse::tokens::{is_any_word, is_any_word_at, is_word, item_starts, outward};
use catalog::routine::RoutineKind;
use errors::DdlError;
use sql::cursor::{Cursor, is_op_at};
use sql::ident::name_of;
use sql::splice::Splices;
use sql::{LexMode, ObjectName, Op, Token, TokenKind};

/// Keywords that start a DDL statement; all but the last are reserved.
const DDL_VERBS: [&[u8]; 5] = [b"CREATE", b"ALTER", b"DROP", b"RENAME", b"TRUNCATE"];

/// Refuses DDL, connection-level statements, and dynamic SQL outside procedures. Skips the first token, which
/// may be the CREATE or ALTER of the routine itself.
pub fn check(text: &[u8], tokens: &[Token]) -> Result<(), DdlError> {
    let is = |i: usize, w: &[u8]| tokens.get(i).is_some_and(|t| is_word(text, *t, w));
    let op = |i: usize, op| is_op_at(tokens, i, op);
    if !creates_procedure(text, tokens) && has_dynamic_sql(text, tokens) {
        return Err(DdlError::DynamicSqlInRoutine);
    }
    let own_drops = temporary_drops(text, tokens);
    for i in (1..tokens.len()).filter(|i| !own_drops.contains(i)) {
        if let Some(what) = connection_statement(text, tokens, i) {
            return Err(DdlError::ConnectionInRoutine { what });
        }
        let Some(word) = DDL_VERBS.iter().find(|w| is(i, w)) else {
            continue;
        };
        let harmless = match *word {
            // CREATE OR REPLACE TEMPORARY TABLE; DROP PREPARE does not affect the catalog either.
            b"CREATE" => is(i + 1, b"TEMPORARY") || is(i + 1, b"OR") && is(i + 3, b"TEMPORARY"),
            b"DROP" => is(i + 1, b"TEMPORARY") || is(i + 1, b"PREPARE"),
            // ALTER EVENT ... RENAME TO.
            b"RENAME" => is(i + 1, b"TO") && is(0, b"ALTER"),
            // The function, or a column or label of that name.
            b"TRUNCATE" => !may_be_verb(text, tokens, i),
            _ => false,
        };
        if !harmless && !op(i - 1, Op::Dot) {
            let word = String::from_utf8_lossy(word).into_owned();
            return Err(DdlError::DdlInRoutine { word });
        }
    }
    Ok(())
}

fn creates_procedure(text: &[u8], tokens: &[Token]) -> bool {
    tokens.first().is_some_and(|t| is_word(text, *t, b"CREATE"))
        && kind_of(text, tokens).is_some_and(|(kind, _)| kind == RoutineKind::Procedure)
}

/// True if the text has PREPARE or EXECUTE after its first token.
pub fn has_dynamic_sql(text: &[u8], tokens: &[Token]) -> bool {
    let is = |i: usize, w: &[u8]| tokens.get(i).is_some_and(|t| is_word(text, *t, w));
    (1..tokens.len()).any(|i| {
        is(i, b"PREPARE") && !is(i - 1, b"DEALLOCATE") && !is(i - 1, b"DROP")
            || is(i, b"EXECUTE") && (is(i + 1, b"IMMEDIATE") || may_be_verb(text, tokens, i))
    })
}

/// The positions of the DROP TABLE statements by which a procedure drops only temporary tables that it
/// creates.
fn temporary_drops(text: &[u8], tokens: &[Token]) -> Vec<usize> {
    if !creates_procedure(text, tokens) {
        return Vec::new();
    }
    let start = Cursor::new(text, tokens, LexMode::default());
    let created = |at: usize| {
        let mut c = start.at(at);
        c.expect_word("CREATE")?;
        c.eat_all(&["OR", "REPLACE"]);
        c.eat_all(&["TEMPORARY", "TABLE"]).then_some(())?;
        c.eat_all(&["IF", "NOT", "EXISTS"]);
        c.object_name()
    };
    let own: Vec<ObjectName> = (0..tokens.len()).filter_map(created).collect();
    let drops_own = |at: &usize| {
        let mut c = start.at(*at);
        if !c.eat_all(&["DROP", "TABLE"]) {
            return false;
        }
        c.eat_all(&["IF", "EXISTS"]);
        let tables = c.list(|c| c.object_name().filter(|name| own.contains(name)));
        tables.is_some() && c.is_op(Op::Semicolon)
    };
    (0..tokens.len()).filter(drops_own).collect()
}

/// Adds TEMPORARY where a procedure drops its own temporary tables, so that it never drops a base table of
/// the same name. `None` if there is nothing to add.
pub fn with_temporary_drops(text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
    let mut splices = Splices::default();
    for at in temporary_drops(text, tokens) {
        let end = tokens[at].end as usize;
        splices.replace(end..end, " TEMPORARY");
    }
    (!splices.is_empty()).then(|| splices.apply(text))
}

/// Names the statement at `at` if it would affect the proxy's connections or accounts, or expose other
/// sessions that share them. The keywords are reserved, except XA and LASTVAL.
fn connection_statement(text: &[u8], tokens: &[Token], at: usize) -> Option<&'static str> {
    let any = |i: usize, words: &[&str]| is_any_word_at(text, tokens, i, words);
    let is = |i: usize, word: &str| any(i, &[word]);
    if at > 0 && tokens[at - 1].kind == TokenKind::Op(Op::Dot) {
        return None;
    }
    let opens = |i: usize| is_op_at(tokens, i, Op::LParen);
    // VARCHAR(9) CHARACTER SET latin1.
    let of_charset = at > 0 && any(at - 1, &["CHARACTER", "CHAR"]);
    let verbs = [
        "START", "BEGIN", "END", "PREPARE", "COMMIT", "ROLLBACK", "RECOVER",
    ];
    let shown = ["PROCESSLIST", "GRANTS", "ANALYZE", "EXPLAIN"];
    if is(at, "KILL") {
        Some("KILL")
    } else if is(at, "FOR") && is(at + 1, "CONNECTION") && !is(at + 2, "IN") {
        // EXPLAIN and its synonyms reveal what another session is running.
        Some("EXPLAIN FOR CONNECTION")
    } else if is(at, "GRANT") || is(at, "REVOKE") {
        Some("GRANT")
    } else if is(at, "XA") && any(at + 1, &verbs) {
        Some("XA")
    } else if is(at, "SHOW")
        && (any(at + 1, &shown)
            || any(at + 2, &["PROCESSLIST"])
            || is(at + 1, "CREATE") && is(at + 2, "USER"))
    {
        Some("this SHOW")
    } else if is(at, "LASTVAL") && opens(at + 1) || is(at, "PREVIOUS") && is(at + 1, "VALUE") {
        Some("LASTVAL()")
    } else if is(at, "SET") && !sets_columns(text, tokens, at) && !of_charset {
        sets_account(text, tokens, at)
    } else {
        None
    }
}

/// True for the SET clause of UPDATE, INSERT or LOAD DATA: one of these verbs precedes it in the statement.
fn sets_columns(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let any = |i: usize, words: &[&str]| is_any_word_at(text, tokens, i, words);
    let begins = ["BEGIN", "THEN", "ELSE", "DO", "LOOP", "REPEAT", "ROW"];
    for i in (0..at).rev() {
        if tokens[i].kind == TokenKind::Op(Op::Semicolon) || any(i, &begins) {
            return false;
        }
        // A trigger event, or a function such as REPLACE(a, b, c).
        let is_call = tokens[i + 1].kind == TokenKind::Op(Op::LParen);
        let is_column = i > 0 && tokens[i - 1].kind == TokenKind::Op(Op::Dot);
        let of_event = i > 0 && any(i - 1, &["BEFORE", "AFTER", "OR", "FOR", "KEY"]);
        let of_other = is_call || is_column || of_event;
        if any(i, &["UPDATE", "INSERT", "REPLACE", "LOAD"]) && !of_other {
            return true;
        }
    }
    false
}

/// Names the SET statement at `at` if it changes the password or role of the executing account.
fn sets_account(text: &[u8], tokens: &[Token], at: usize) -> Option<&'static str> {
    item_starts(text, tokens, at + 1).into_iter().find_map(|i| {
        let is = |word: &str| is_any_word_at(text, tokens, i, &[word]);
        if is("PASSWORD") {
            return Some("SET PASSWORD");
        }
        let assigns = is_op_at(tokens, i + 1, Op::Eq) || is_op_at(tokens, i + 1, Op::Assign);
        (is("ROLE") && !assigns || is("DEFAULT")).then_some("SET ROLE")
    })
}

/// True if a statement in the text may modify `table`: the name follows a DML verb and is not in a query.
pub fn changes(text: &[u8], tokens: &[Token], table: &str) -> bool {
    let start = Cursor::new(text, tokens, LexMode::default());
    let verbs = ["INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "TRUNCATE"];
    let is_table = |name: String| name.eq_ignore_ascii_case(table);
    let begins = |c: &Cursor<'_>| c.is_op(Op::Semicolon) || c.is_word("SELECT") || c.is_any(&verbs);
    // `AFTER INSERT ON t`: the event on the trigger's own table.
    let is_event = |c: Cursor<'_>| {
        c.is_word_at(1, "ON") && c.at(c.index.saturating_sub(1)).is_any(&["BEFORE", "AFTER"])
    };
    (0..tokens.len())
        .filter(|at| start.at(*at).name().is_some_and(is_table))
        .filter_map(|at| outward(tokens, at).map(|i| start.at(i)).find(begins))
        .any(|verb| verb.is_any(&verbs) && !is_event(verb))
}

/// True if the text may commit or roll back the transaction that it runs in.
pub fn may_end_transaction(text: &[u8], tokens: &[Token]) -> bool {
    let is = |i: usize, w: &[u8]| tokens.get(i).is_some_and(|t| is_word(text, *t, w));
    (0..tokens.len()).any(|i| {
        let to_savepoint = is(i + 1, b"TO") || is(i + 1, b"WORK") && is(i + 2, b"TO");
        is(i, b"COMMIT")
            || is(i, b"ROLLBACK") && !to_savepoint
            || is(i, b"START") && is(i + 1, b"TRANSACTION")
            || is(i, b"AUTOCOMMIT")
            || is(i, b"EXECUTE") && may_be_verb(text, tokens, i)
            || tokens[i].kind == TokenKind::SysVar && {
                let name = String::from_utf8_lossy(text.get(tokens[i].range()).unwrap_or_default());
                name.to_ascii_lowercase().contains("autocommit")
            }
    })
}

/// The procedures that the text calls, as (database if given, name).
pub fn called(text: &[u8], tokens: &[Token]) -> Vec<(Option<String>, String)> {
    let name = |i: usize| tokens.get(i).and_then(|t| name_of(text, *t));
    let is_dot = |i: usize| is_op_at(tokens, i, Op::Dot);
    let calls = (0..tokens.len()).filter(|i| is_word(text, tokens[*i], b"CALL"));
    let calls = calls.filter_map(|i| {
        if is_dot(i + 2) {
            Some((name(i + 1), name(i + 3)?))
        } else {
            Some((None, name(i + 1)?))
        }
    });
    calls.collect()
}

/// False if the context shows that a non-reserved word is an identifier. A statement can start after almost
/// anything, such as a routine header or the conditions of a handler.
fn may_be_verb(text: &[u8], tokens: &[Token], at: usize) -> bool {
    const BEFORE_NAME: [&str; 22] = [
        "IN", "OUT", "INOUT", "WHILE", "UNTIL", "CASE", "WHEN", "IF", "RETURN", "SELECT",
        "DISTINCT", "BY", "FROM", "JOIN", "INTO", "UPDATE", "DECLARE", "WHERE", "AND", "OR", "ON",
        "CALL",
    ];
    const AFTER_NAME: [&str; 14] = [
        "FROM", "AS", "IS", "IN", "INTO", "THEN", "ELSE", "WHEN", "AND", "OR", "WHERE", "LIKE",
        "BETWEEN", "NOT",
    ];
    let is_one_of = |t: Token, words: &[&str]| is_any_word(text, t, words);
    let before = at.checked_sub(1).map(|i| tokens[i]);
    let may_begin = before.is_none_or(|t| match t.kind {
        TokenKind::Op(op) => matches!(op, Op::Semicolon | Op::RParen),
        _ => !is_one_of(t, &BEFORE_NAME),
    });
    let has_object = tokens.get(at + 1).is_some_and(|t| match t.kind {
        TokenKind::Op(op) => op == Op::Dot,
        _ => !is_one_of(*t, &AFTER_NAME),
    });
    may_begin && has_object
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, LexMode, Lexed};

    #[test]
    fn writes_are_distinguished_from_reads() {
        let changes = |sql: &str| {
            let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
            super::changes(sql.as_bytes(), &l.tokens, "ref")
        };
        for sql in [
            "create trigger g after insert on one for each row update ref set n = n + 1",
            "create procedure p() begin update one set v = 1; delete from ref; end",
            "create procedure p() update one join d.ref on one.id = ref.id set ref.x = 1",
            "create procedure p() insert into ref select * from one",
            "create procedure p() update one join (select 1 x) d join ref set ref.n = 1",
            "create procedure p() update one join two on one.select = 1 join ref set ref.n = 1",
        ] {
            assert!(changes(sql), "{sql}");
        }
        for sql in [
            "create trigger g before update on one for each row set new.n = (select n from ref limit 1)",
            "create procedure p() insert into one select * from ref",
            "create procedure p() begin select n into x from ref; update one set v = x; end",
        ] {
            assert!(!changes(sql), "{sql}");
        }
    }

    fn refused(sql: &str) -> Option<String> {
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        match check(sql.as_bytes(), &l.tokens) {
            Ok(()) => None,
            Err(DdlError::DdlInRoutine { word }) => Some(word),
            Err(DdlError::ConnectionInRoutine { what }) => Some(what.to_string()),
            Err(_) => Some("dynamic".to_string()),
        }
    }

    #[test]
    fn ddl_and_dynamic_sql_are_refused() {
        for (sql, word) in [
            ("create procedure p() create table x (a int)", "CREATE"),
            ("create procedure p() begin drop table x; end", "DROP"),
            (
                "create or replace procedure p() begin alter table x add b int; end",
                "ALTER",
            ),
            ("create procedure p() rename table a to b", "RENAME"),
            ("create procedure p() truncate x", "TRUNCATE"),
            ("create procedure p() comment 'x' truncate x", "TRUNCATE"),
            (
                "begin not atomic declare exit handler for 1062 truncate x; end",
                "TRUNCATE",
            ),
            (
                "create procedure p() begin create temporary table x (a int); drop table x, y; end",
                "DROP",
            ),
            ("if 1 then execute `s` using 1; end if", "dynamic"),
            (
                "create procedure p() if 1 then truncate table x; end if",
                "TRUNCATE",
            ),
            (
                "create event e on schedule every 1 day do drop view v",
                "DROP",
            ),
            (
                "begin not atomic execute immediate 'select 1'; end",
                "dynamic",
            ),
            (
                "create event e on schedule every 1 day do begin prepare s from 'x'; drop prepare s; end",
                "dynamic",
            ),
        ] {
            assert_eq!(refused(sql).as_deref(), Some(word), "{sql}");
        }
    }

    #[test]
    fn account_and_connection_statements_are_refused() {
        for (sql, what) in [
            (
                "create procedure p() set password = password('x')",
                "SET PASSWORD",
            ),
            (
                "create procedure p() sql security invoker set @a = f(1, 2), password = 'x'",
                "SET PASSWORD",
            ),
            (
                "create trigger g after update on t for each row set password = 'x'",
                "SET PASSWORD",
            ),
            (
                "create procedure p() begin update t set a = 1; set role r; end",
                "SET ROLE",
            ),
            ("create procedure p() set default role r", "SET ROLE"),
            (
                "create procedure p() set statement max_statement_time = 1 for set password = 'x'",
                "SET PASSWORD",
            ),
            (
                "create procedure p() set statement max_statement_time = replace('1', '2', '3') for set \
                 password = 'x'",
                "SET PASSWORD",
            ),
            ("create procedure p() kill 5", "KILL"),
            ("create procedure p() show full processlist", "this SHOW"),
            ("create procedure p() show create user", "this SHOW"),
            ("create procedure p() xa recover", "XA"),
            (
                "create function f() returns int return lastval(s)",
                "LASTVAL()",
            ),
        ] {
            assert_eq!(refused(sql).as_deref(), Some(what), "{sql}");
        }
        for sql in [
            "create procedure p() update users set password = 'x', role = 'y'",
            "create function f(a varchar(5) character set utf8mb4, password varchar(5)) returns int return 1",
            "create procedure p() begin declare role, lastval int; set role = 'admin', lastval = 1; end",
            "create procedure p() insert into users set name = 'a', password = 'x'",
            "create procedure p() begin select t.password, xa from t; show warnings; end",
            "create trigger g before insert on t for each row set new.password = 'x'",
        ] {
            assert_eq!(refused(sql), None, "{sql}");
        }
    }

    #[test]
    fn transaction_ends_and_calls_are_detected() {
        let read = |sql: &str| {
            let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
            let ends = may_end_transaction(sql.as_bytes(), &l.tokens);
            (ends, called(sql.as_bytes(), &l.tokens))
        };
        for ends in [
            "begin insert into t values (1); commit; end",
            "begin rollback; end",
            "begin start transaction; end",
            "set autocommit = 1",
            "set @@session.AutoCommit = 1",
        ] {
            assert!(read(ends).0, "{ends}");
        }
        let name = |d: Option<&str>, n: &str| (d.map(str::to_string), n.to_string());
        let (ends, calls) =
            read("begin savepoint a; rollback work to a; call p(1); call `d`.q; end");
        assert!(!ends);
        assert_eq!(calls, [name(None, "p"), name(Some("d"), "q")]);
    }

    #[test]
    fn session_local_statements_are_allowed() {
        for sql in [
            "create procedure p() begin create temporary table x (a int); drop temporary table x; end",
            "create procedure p() begin drop table if exists x; create temporary table x (a int); end",
            "create or replace procedure p() create or replace temporary table x (a int)",
            "create function f() returns int return truncate(1.5, 1)",
            "create procedure p() select t.`create`, truncate(a, 1) from t",
            "alter event e rename to f",
            "create procedure p(in execute bool, out truncate int) while execute do select 1; end while",
            "create procedure p(execute int) begin declare truncate int; select execute e; end",
            "drop procedure if exists p",
            "create trigger g before insert on t for each row set new.a = truncate (new.a, 1)",
        ] {
            assert_eq!(refused(sql), None, "{sql}");
        }
    }
}
