//! What a program may do to tables, the transaction and the session. It runs inside one server, which
//! restricts what it may contain.

use super::Program;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::{is_any_word, outward};
use catalog::routine::RoutineKind;
use errors::DdlError;
use sql::cursor::Cursor;
use sql::splice::Splices;
use sql::{ObjectName, Op, Token, TokenKind};

/// Keywords that start a DDL statement; all but the last are reserved.
const DDL_VERBS: [&str; 5] = ["CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE"];
/// The first words of statements that commit implicitly without being DDL.
const MAINTENANCE: [&str; 4] = ["ANALYZE", "OPTIMIZE", "REPAIR", "FLUSH"];
/// Parts of the names of the variables on which the undo log depends.
const UNDO_VARIABLES: [&str; 3] = ["shardwright", "unique_checks", "foreign_key_checks"];
/// Keywords with which a body accesses tables, sequences, the transaction or the session.
const STATEFUL_KEYWORDS: [&str; 18] = [
    "UPDATE",
    "DELETE",
    "INSERT",
    "REPLACE",
    "TABLE",
    "CREATE",
    "DROP",
    "OF",
    "NEXT",
    "NEXTVAL",
    "SETVAL",
    "SAVEPOINT",
    "ROLLBACK",
    "DIAGNOSTICS",
    "SHOW",
    "ROWNUM",
    "STATEMENT",
    "FROM",
];
/// Built-in functions whose argument syntax includes FROM.
const WITH_FROM: [&str; 4] = ["EXTRACT", "TRIM", "SUBSTRING", "SUBSTR"];

impl Program<'_> {
    /// Refuses DDL, connection-level statements, and dynamic SQL outside procedures. Skips the first token,
    /// which may be the CREATE or ALTER of the routine itself.
    pub fn check(self) -> Result<(), DdlError> {
        if !self.creates_procedure() && self.has_dynamic_sql() {
            return Err(DdlError::DynamicSqlInRoutine);
        }
        let own_drops = self.temporary_drops();
        for i in (1..self.tokens.len()).filter(|i| !own_drops.contains(i)) {
            if let Some(what) = self.connection_statement(i) {
                return Err(DdlError::ConnectionInRoutine { what });
            }
            let Some(word) = DDL_VERBS.iter().find(|w| self.is(i, w)) else {
                continue;
            };
            let harmless = match *word {
                // CREATE OR REPLACE TEMPORARY TABLE; DROP PREPARE does not affect the catalog either.
                "CREATE" => {
                    self.is(i + 1, "TEMPORARY")
                        || self.is(i + 1, "OR") && self.is(i + 3, "TEMPORARY")
                }
                "DROP" => self.is(i + 1, "TEMPORARY") || self.is(i + 1, "PREPARE"),
                // ALTER EVENT ... RENAME TO.
                "RENAME" => self.is(i + 1, "TO") && self.is(0, "ALTER"),
                // The function, or a column or label of that name.
                "TRUNCATE" => !self.may_be_verb(i),
                _ => false,
            };
            if !harmless && !self.follows_dot(i) {
                let word = word.to_string();
                return Err(DdlError::DdlInRoutine { word });
            }
        }
        Ok(())
    }

    fn creates_procedure(self) -> bool {
        self.is(0, "CREATE")
            && self
                .routine_kind()
                .is_some_and(|(kind, _)| kind == RoutineKind::Procedure)
    }

    /// True for the definition of a procedure that uses named locks, which therefore must be interpreted.
    pub fn is_procedure_with_locks(self) -> bool {
        self.creates_procedure() && StatementFlags::of(self.text, self.tokens).named_locks
    }

    /// True if the text has PREPARE or EXECUTE after its first token.
    pub fn has_dynamic_sql(self) -> bool {
        (1..self.tokens.len()).any(|i| {
            self.is(i, "PREPARE") && !self.is(i - 1, "DEALLOCATE") && !self.is(i - 1, "DROP")
                || self.is(i, "EXECUTE") && (self.is(i + 1, "IMMEDIATE") || self.may_be_verb(i))
        })
    }

    /// The positions of the DROP TABLE statements by which a procedure drops only temporary tables that it
    /// creates.
    fn temporary_drops(self) -> Vec<usize> {
        if !self.creates_procedure() {
            return Vec::new();
        }
        let created = |at: usize| {
            let mut c = self.at(at);
            c.expect_word("CREATE")?;
            c.eat_all(&["OR", "REPLACE"]);
            c.eat_all(&["TEMPORARY", "TABLE"]).then_some(())?;
            c.eat_all(&["IF", "NOT", "EXISTS"]);
            c.object_name()
        };
        let own: Vec<ObjectName> = (0..self.tokens.len()).filter_map(created).collect();
        let drops_own = |at: &usize| {
            let mut c = self.at(*at);
            if !c.eat_all(&["DROP", "TABLE"]) {
                return false;
            }
            c.eat_all(&["IF", "EXISTS"]);
            let tables = c.list(|c| c.object_name().filter(|name| own.contains(name)));
            tables.is_some() && c.is_op(Op::Semicolon)
        };
        (0..self.tokens.len()).filter(drops_own).collect()
    }

    /// Adds TEMPORARY where a procedure drops its own temporary tables, so that it never drops a base table
    /// of the same name. `None` if there is nothing to add.
    pub fn with_temporary_drops(self) -> Option<Vec<u8>> {
        let mut splices = Splices::default();
        for at in self.temporary_drops() {
            let end = self.tokens[at].end as usize;
            splices.replace(end..end, " TEMPORARY");
        }
        (!splices.is_empty()).then(|| splices.apply(self.text))
    }

    /// Names the statement at `at` if it would affect the proxy's connections or accounts, or expose other
    /// sessions that share them. The keywords are reserved, except XA and LASTVAL.
    fn connection_statement(self, at: usize) -> Option<&'static str> {
        if self.follows_dot(at) {
            return None;
        }
        let verbs = [
            "START", "BEGIN", "END", "PREPARE", "COMMIT", "ROLLBACK", "RECOVER",
        ];
        let shown = ["PROCESSLIST", "GRANTS", "ANALYZE", "EXPLAIN"];
        if self.is(at, "KILL") {
            Some("KILL")
        } else if self.is(at, "FOR") && self.is(at + 1, "CONNECTION") && !self.is(at + 2, "IN") {
            // EXPLAIN and its synonyms reveal what another session is running.
            Some("EXPLAIN FOR CONNECTION")
        } else if self.is(at, "GRANT") || self.is(at, "REVOKE") {
            Some("GRANT")
        } else if self.is(at, "XA") && self.is_any(at + 1, &verbs) {
            Some("XA")
        } else if self.is(at, "SHOW")
            && (self.is_any(at + 1, &shown)
                || self.is_any(at + 2, &["PROCESSLIST"])
                || self.is(at + 1, "CREATE") && self.is(at + 2, "USER"))
        {
            Some("this SHOW")
        } else if self.is(at, "LASTVAL") && self.is_op(at + 1, Op::LParen)
            || self.is(at, "PREVIOUS") && self.is(at + 1, "VALUE")
        {
            Some("LASTVAL()")
        } else if self.sets_tracking(at) {
            Some("SET session_track_*")
        } else {
            self.sets_account(at)
        }
    }

    /// True if the SET statement at `at` may stop the reports from which the proxy learns session changes.
    fn sets_tracking(self, at: usize) -> bool {
        self.set_targets(at).into_iter().any(|target| {
            // A scope can precede the name.
            let name = (target..self.tokens.len()).find(|i| self.is_assigned(*i));
            name.map(|i| self.tokens[i]).is_some_and(|name| {
                let text = String::from_utf8_lossy(&self.text[name.range()]).to_lowercase();
                name.kind != TokenKind::UserVar && text.contains("session_track_")
            })
        })
    }

    /// Names the SET statement at `at` if it changes the password or role of the executing account.
    fn sets_account(self, at: usize) -> Option<&'static str> {
        self.set_targets(at).into_iter().find_map(|target| {
            if self.is(target, "PASSWORD") {
                return Some("SET PASSWORD");
            }
            let names_role = self.is(target, "ROLE") && !self.is_assigned(target);
            (names_role || self.is(target, "DEFAULT")).then_some("SET ROLE")
        })
    }

    /// True if a statement in the text may modify `table`: the name follows a DML verb and is not in a query.
    pub fn may_modify(self, table: &str) -> bool {
        let verbs = ["INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "TRUNCATE"];
        let is_table = |name: String| name.eq_ignore_ascii_case(table);
        let begins =
            |c: &Cursor<'_>| c.is_op(Op::Semicolon) || c.is_word("SELECT") || c.is_any(&verbs);
        // `AFTER INSERT ON t`: the event on the trigger's own table.
        let is_event = |c: Cursor<'_>| {
            c.is_word_at(1, "ON") && c.at(c.index.saturating_sub(1)).is_any(&["BEFORE", "AFTER"])
        };
        (0..self.tokens.len())
            .filter(|at| self.at(*at).name().is_some_and(is_table))
            .filter_map(|at| outward(self.tokens, at).map(|i| self.at(i)).find(begins))
            .any(|verb| verb.is_any(&verbs) && !is_event(verb))
    }

    /// True if the text may commit or roll back the transaction that it runs in.
    pub fn may_end_transaction(self) -> bool {
        (0..self.tokens.len()).any(|i| {
            let to_savepoint =
                self.is(i + 1, "TO") || self.is(i + 1, "WORK") && self.is(i + 2, "TO");
            self.is(i, "COMMIT")
                || self.is(i, "ROLLBACK") && !to_savepoint
                || self.is(i, "START") && self.is(i + 1, "TRANSACTION")
                || self.is(i, "AUTOCOMMIT")
                || self.is(i, "EXECUTE") && self.may_be_verb(i)
                || self.tokens[i].kind == TokenKind::SysVar && {
                    let name = String::from_utf8_lossy(
                        self.text.get(self.tokens[i].range()).unwrap_or_default(),
                    );
                    name.to_ascii_lowercase().contains("autocommit")
                }
        })
    }

    /// False if the context shows that a non-reserved word is an identifier. A statement can start after
    /// almost anything, such as a routine header or the conditions of a handler.
    fn may_be_verb(self, at: usize) -> bool {
        const BEFORE_NAME: [&str; 22] = [
            "IN", "OUT", "INOUT", "WHILE", "UNTIL", "CASE", "WHEN", "IF", "RETURN", "SELECT",
            "DISTINCT", "BY", "FROM", "JOIN", "INTO", "UPDATE", "DECLARE", "WHERE", "AND", "OR",
            "ON", "CALL",
        ];
        const AFTER_NAME: [&str; 14] = [
            "FROM", "AS", "IS", "IN", "INTO", "THEN", "ELSE", "WHEN", "AND", "OR", "WHERE", "LIKE",
            "BETWEEN", "NOT",
        ];
        let is_one_of = |t: Token, words: &[&str]| is_any_word(self.text, t, words);
        let before = at.checked_sub(1).map(|i| self.tokens[i]);
        let may_begin = before.is_none_or(|t| match t.kind {
            TokenKind::Op(op) => matches!(op, Op::Semicolon | Op::RParen),
            _ => !is_one_of(t, &BEFORE_NAME),
        });
        let has_object = self.tokens.get(at + 1).is_some_and(|t| match t.kind {
            TokenKind::Op(op) => op == Op::Dot,
            _ => !is_one_of(*t, &AFTER_NAME),
        });
        may_begin && has_object
    }

    /// True if the program may use tables, sequences, savepoints or diagnostics.
    pub(crate) fn accesses_state(self) -> bool {
        // Indexes of the currently open parentheses.
        let mut open: Vec<usize> = Vec::new();
        (0..self.tokens.len()).any(|at| {
            match self.tokens[at].kind {
                TokenKind::Op(Op::LParen) => open.push(at),
                TokenKind::Op(Op::RParen) => drop(open.pop()),
                _ => {}
            }
            let is_argument = open
                .last()
                .is_some_and(|p| self.is_any(p.wrapping_sub(1), &WITH_FROM));
            let is_harmless = self.is_any(at, &["FROM"]) && is_argument
                || self.is_any(at, &["INSERT", "REPLACE"]) && self.is_op(at + 1, Op::LParen)
                || self.is_any(at, &["NEXT"]) && self.is_any(at + 1, &["ROW"]);
            self.is_any(at, &STATEFUL_KEYWORDS) && !is_harmless
        })
    }

    /// True if a procedure or compound statement may end the transaction, explicitly or not.
    pub(crate) fn may_commit(self) -> bool {
        self.may_end_transaction()
            || self.has_dynamic_sql()
            || self.check().is_err()
            || self.has_any(&MAINTENANCE)
    }

    /// True if a body may set a variable on which the undo log depends.
    pub(crate) fn may_bypass_undo(self) -> bool {
        self.tokens.iter().any(|t| {
            let word = String::from_utf8_lossy(&self.text[t.range()]).to_lowercase();
            let may_be_name = t.kind == TokenKind::UserVar && !word.is_ascii();
            may_be_name || UNDO_VARIABLES.iter().any(|name| word.contains(name))
        })
    }

    /// True if the definition of a routine names a user variable.
    pub(crate) fn has_user_variables(self) -> bool {
        let tokens = self.without_definer().tokens;
        tokens.iter().any(|t| t.kind == TokenKind::UserVar)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, LexMode, Lexed};

    #[test]
    fn writes_are_distinguished_from_reads() {
        let changes = |sql: &str| {
            let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
            Program::new(sql.as_bytes(), &l.tokens).may_modify("ref")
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
        match Program::new(sql.as_bytes(), &l.tokens).check() {
            Ok(()) => None,
            Err(DdlError::DdlInRoutine { word }) => Some(word),
            Err(DdlError::ConnectionInRoutine { what }) => Some(what.to_string()),
            Err(_) => Some("dynamic".to_string()),
        }
    }

    #[test]
    fn a_program_cannot_change_session_tracking() {
        for (assignment, is_refused) in [
            ("session_track_state_change = off", true),
            ("session session_track_system_variables = ''", true),
            ("x = 1, @@SESSION.SESSION_TRACK_STATE_CHANGE := 0", true),
            ("@@`session_track_state_change` = 0", true),
            ("@session_track_copy = 1", false),
            ("x = @@session_track_state_change = 1", false),
        ] {
            let sql = format!("create procedure p(x int) set {assignment}");
            assert_eq!(refused(&sql).is_some(), is_refused, "{sql}");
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
            let ends = Program::new(sql.as_bytes(), &l.tokens).may_end_transaction();
            (ends, Program::new(sql.as_bytes(), &l.tokens).procedures())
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
        let name = |d: Option<&str>, n: &str| ObjectName {
            database: d.map(str::to_string),
            name: n.to_string(),
        };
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
