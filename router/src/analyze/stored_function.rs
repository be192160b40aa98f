//! Classifies stored functions by their definitions, to decide whether cross-shard statements may call them.
//!
//! A function that depends only on its arguments returns the same value on every shard and in a gather. When
//! in doubt, a function is refused.

use crate::analyze::routine;
use crate::analyze::unknown_call::stored_calls;
use crate::parse::functions;
use crate::parse::statement_flags::{StatementFlags, StoredCalls};
use crate::parse::tokens::{is_any_word_at, is_word, item_starts};
use catalog::{SameName, TableName};
use sql::cursor::is_op_at;
use sql::ident::name_of;
use sql::{Flavor, LexMode, Lexed, Op, Token, TokenKind};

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
/// Routine keywords and types that precede a parenthesis without being a function call.
const NO_CALLS: [&str; 10] = [
    "RETURN", "IF", "ELSEIF", "WHILE", "UNTIL", "DEFAULT", "ENUM", "SET", "TEXT", "BLOB",
];
/// Condition items that SIGNAL sets.
const SIGNAL_ITEMS: [&str; 2] = ["MESSAGE_TEXT", "MYSQL_ERRNO"];

/// The result of analyzing a function definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFunction {
    /// The classification of the function's own body, ignoring what it calls.
    pub allows: StoredCalls,
    /// The stored functions that the body calls.
    pub calls: Vec<TableName>,
    /// The procedures that the body calls, which are classified in the same way.
    pub procedures: Vec<TableName>,
}

/// The stored functions that a statement may call. `None` if the database of one is unknown, or if one has
/// the name of a built-in function, with which the planner could confuse it.
pub fn called(
    text: &[u8],
    tokens: &[Token],
    database: Option<&str>,
    flavor: Flavor,
) -> Option<Vec<TableName>> {
    let words = Words { text, tokens };
    let all = stored_calls(text, tokens, flavor);
    let is_own = |f: &TableName| functions::find(&f.table, false, flavor).is_none();
    all.map(|at| words.function(at, database).filter(is_own))
        .collect()
}

impl StoredFunction {
    /// Analyzes the SHOW CREATE FUNCTION or SHOW CREATE PROCEDURE output of a routine in `database`. `None`
    /// if the routine may depend on more than its arguments.
    pub fn read(create: &str, sql_mode: &str, database: &str, flavor: Flavor) -> Option<Self> {
        let text = create.as_bytes();
        let mode = LexMode::from_sql_mode(sql_mode);
        // Under sql_mode ORACLE a function can be called without parentheses.
        (!mode.oracle_grammar).then_some(())?;
        let lexed = Lexed::new(text, mode, flavor).ok()?;
        let head = lexed
            .tokens
            .iter()
            .position(|t| is_word(text, *t, b"FUNCTION") || is_word(text, *t, b"PROCEDURE"))?;
        let is_aggregate = is_word(text, *lexed.tokens.get(head.checked_sub(1)?)?, b"AGGREGATE");
        // Start at the parenthesis after the routine name.
        let tokens = lexed.tokens.get(head + 2..)?;
        let words = Words { text, tokens };
        let t = StatementFlags::of(text, tokens);
        let uses_session =
            t.uses_session_values() || t.last_insert_id || t.reads_user_variables || t.last_value;
        let server_specific = t.server_specific || t.named_locks || t.into_file || t.reads_file;
        if uses_session || server_specific || words.accesses_state() || !words.sets_own_variables()
        {
            return None;
        }
        let calls = stored_calls(text, tokens, flavor);
        let calls = calls
            .filter(|at| !words.is(*at, &NO_CALLS) || words.is_op(at.wrapping_sub(1), Op::Dot));
        let calls = calls.filter(|at| !words.is_procedure(*at));
        let procedure = |(own, name): (Option<String>, _)| {
            TableName::new(own.as_deref().unwrap_or(database), name)
        };
        let procedures = Vec::from_iter(routine::called(text, tokens).into_iter().map(procedure));
        let named = (0..tokens.len())
            .filter(|at| words.is(*at, &["CALL"]))
            .count();
        (procedures.len() == named).then_some(Self {
            procedures,
            allows: if is_aggregate || t.non_deterministic {
                StoredCalls::GatherOnly
            } else {
                StoredCalls::PerRow
            },
            calls: calls
                .map(|at| words.function(at, Some(database)))
                .collect::<Option<_>>()?,
        })
    }
}

/// False if a routine may assign anything but its own variables. `tokens` start at its parameter list.
pub(crate) fn sets_own_variables(text: &[u8], tokens: &[Token]) -> bool {
    Words { text, tokens }.sets_own_variables()
}

#[derive(Clone, Copy)]
struct Words<'a> {
    text: &'a [u8],
    tokens: &'a [Token],
}

impl Words<'_> {
    fn is(self, at: usize, words: &[&str]) -> bool {
        is_any_word_at(self.text, self.tokens, at, words)
    }

    fn is_op(self, at: usize, op: Op) -> bool {
        is_op_at(self.tokens, at, op)
    }

    fn name(self, at: usize) -> Option<String> {
        name_of(self.text, *self.tokens.get(at)?)
    }

    /// True for a name after CALL.
    fn is_procedure(self, at: usize) -> bool {
        let back = if self.is_op(at.wrapping_sub(1), Op::Dot) {
            3
        } else {
            1
        };
        self.is(at.wrapping_sub(back), &["CALL"])
    }

    /// The qualified name of the function called at `at`.
    fn function(self, at: usize, database: Option<&str>) -> Option<TableName> {
        let database = if self.is_op(at.wrapping_sub(1), Op::Dot) {
            self.name(at.checked_sub(2)?)?
        } else {
            database?.to_string()
        };
        Some(TableName::new(database, self.name(at)?))
    }

    fn accesses_state(self) -> bool {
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
                .is_some_and(|p| self.is(p.wrapping_sub(1), &WITH_FROM));
            let is_harmless = self.is(at, &["FROM"]) && is_argument
                || self.is(at, &["INSERT", "REPLACE"]) && self.is_op(at + 1, Op::LParen)
                || self.is(at, &["NEXT"]) && self.is(at + 1, &["ROW"]);
            self.is(at, &STATEFUL_KEYWORDS) && !is_harmless
        })
    }

    /// The parameters, and the variables of the outermost block. Other variables are not in scope in the
    /// whole body, and elsewhere their names would refer to system variables.
    fn declared(self) -> Vec<String> {
        let parameters = item_starts(self.text, self.tokens, 1).into_iter();
        let mut places: Vec<usize> = parameters
            .map(|at| at + usize::from(self.is(at, &["IN", "OUT", "INOUT"])))
            .collect();
        let compound = ["BEGIN", "IF", "CASE", "LOOP", "WHILE", "REPEAT", "FOR"];
        let first = (0..self.tokens.len()).find(|at| self.is(*at, &compound));
        if let Some(begin) = first.filter(|at| self.is(*at, &["BEGIN"])) {
            let outermost =
                (begin + 1..self.tokens.len()).take_while(|at| !self.is(*at, &["BEGIN"]));
            for declare in outermost.filter(|at| self.is(*at, &["DECLARE"])) {
                let mut at = declare + 1;
                while self.is_op(at + 1, Op::Comma) {
                    places.push(at);
                    at += 2;
                }
                if !self.is(at + 1, &["CONDITION", "CURSOR", "HANDLER"]) {
                    places.push(at);
                }
            }
        }
        places.into_iter().filter_map(|at| self.name(at)).collect()
    }

    /// False if a SET may assign a system variable.
    fn sets_own_variables(self) -> bool {
        let after = |word: &'static str| {
            let places = (0..self.tokens.len()).filter(move |at| self.is(*at, &[word]));
            places.map(|at| at + 1)
        };
        let declared = self.declared();
        let is_type =
            |at: usize| self.is_op(at, Op::LParen) || self.is(at - 2, &["CHARACTER", "CHAR"]);
        let mut assigned = after("SET")
            .filter(|at| !is_type(*at))
            .flat_map(|at| item_starts(self.text, self.tokens, at));
        assigned.all(|at| {
            let is_own = self
                .name(at)
                .is_some_and(|name| declared.iter().any(|d| d.is_name(&name)));
            let assigns = self.is_op(at + 1, Op::Eq) || self.is_op(at + 1, Op::Assign);
            assigns && (is_own || self.is(at, &SIGNAL_ITEMS))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: &str, body: &str) -> Option<StoredFunction> {
        let create = format!(
            "CREATE DEFINER=`a`@`b` {kind} `f`(x INT, IN y DECIMAL(9,2)) RETURNS int(11) {body}"
        );
        StoredFunction::read(&create, "", "d", Flavor::default())
    }

    #[test]
    fn pure_functions_run_on_any_shard() {
        let allows = |kind, body| read(kind, body).map(|f| f.allows);
        for body in [
            "RETURN (x + EXTRACT(YEAR FROM NOW()))",
            "BEGIN DECLARE a, b INT DEFAULT (1); SET a = IF(x, 1, 2), y = 2; RETURN REPLACE(a, 1, 2); END",
            "BEGIN IF (x < 0) THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'a'; END IF; RETURN 1; END",
        ] {
            assert_eq!(
                allows("FUNCTION", body),
                Some(StoredCalls::PerRow),
                "{body}"
            );
        }
        let sums = "BEGIN LOOP FETCH GROUP NEXT ROW; END LOOP; END";
        assert_eq!(
            allows("AGGREGATE FUNCTION", sums),
            Some(StoredCalls::GatherOnly)
        );
        assert_eq!(
            allows("FUNCTION", "RETURN RAND()"),
            Some(StoredCalls::GatherOnly)
        );
        let calls = read("FUNCTION", "RETURN (g(x) + e.h(y))").unwrap().calls;
        assert_eq!(calls, [TableName::new("d", "g"), TableName::new("e", "h")]);
        let f = read("FUNCTION", "BEGIN CALL p(g(x)); CALL e.q; RETURN 1; END").unwrap();
        assert_eq!(f.calls, [TableName::new("d", "g")]);
        assert_eq!(
            f.procedures,
            [TableName::new("d", "p"), TableName::new("e", "q")]
        );
    }

    #[test]
    fn functions_that_use_tables_or_session_state_are_refused() {
        for body in [
            "RETURN (SELECT COUNT(*) FROM t)",
            "RETURN TRIM((SELECT a FROM t))",
            "BEGIN INSERT t VALUES (1); RETURN 1; END",
            "BEGIN DECLARE a TYPE OF t.a; RETURN 1; END",
            "BEGIN SET x = 1, time_zone = '+01:00'; RETURN 1; END",
            "BEGIN DECLARE EXIT HANDLER FOR 1062 SET x = 1, time_zone = '+01:00'; RETURN 1; END",
            "BEGIN BEGIN DECLARE time_zone INT; END; SET time_zone = '+01:00'; RETURN 1; END",
            "BEGIN DECLARE time_zone CONDITION FOR 1062; SET time_zone = '+01:00'; RETURN 1; END",
            "IF x THEN BEGIN DECLARE sql_mode INT; END; ELSE SET sql_mode = 4; RETURN 1; END IF",
            "BEGIN SET SESSION sql_mode = ''; RETURN 1; END",
            "BEGIN SET @@sql_mode = ''; RETURN 1; END",
            "RETURN @n := @n + 1",
            "RETURN NEXT VALUE FOR s",
            "RETURN NEXTVAL(s)",
            "RETURN CONNECTION_ID()",
            "RETURN @@port",
        ] {
            assert_eq!(read("FUNCTION", body), None, "{body}");
        }
    }
}
