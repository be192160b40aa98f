//! Classifies stored functions by their definitions, to decide whether cross-shard statements may call them.
//!
//! A function that depends only on its arguments returns the same value on every shard and in a gather. When
//! in doubt, a function is refused.

use crate::analyze::program::{Program, ProgramBody};
use crate::analyze::unknown_call::stored_calls;
use crate::parse::functions::{self, NameQuoting};
use crate::parse::statement_flags::{StatementFlags, StoredCalls};
use catalog::TableName;
use sql::{Flavor, LexMode, Lexed, ObjectName, Token};

/// Routine keywords and types that precede a parenthesis without being a function call.
const NO_CALLS: [&str; 10] = [
    "RETURN", "IF", "ELSEIF", "WHILE", "UNTIL", "DEFAULT", "ENUM", "SET", "TEXT", "BLOB",
];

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
    let program = Program::new(text, tokens);
    let all = stored_calls(text, tokens, flavor);
    let is_own = |f: &TableName| functions::find(&f.table, NameQuoting::Bare, flavor).is_none();
    all.map(|at| qualified(program.name_ending_at(at)?, database).filter(is_own))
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
        let program = Program::new(text, &lexed.tokens);
        let (_, keyword) = program.routine_kind()?;
        let (parameters, start) = program.parameters()?;
        let body = ProgramBody::of(program.tail(start), &parameters);
        // Start at the parenthesis after the routine name.
        let code = program.tail(keyword + 2);
        let flags = StatementFlags::of(text, code.tokens);
        let uses_session = flags.uses_session_values()
            || flags.last_insert_id
            || flags.reads_user_variables
            || flags.last_value;
        let server_specific =
            flags.server_specific || flags.named_locks || flags.into_file || flags.reads_file;
        if uses_session || server_specific || code.accesses_state() || !body.sets_own_variables() {
            return None;
        }
        let calls = code
            .function_positions(flavor)
            .filter(|at| !code.at(*at).is_any(&NO_CALLS))
            .map(|at| qualified(code.name_ending_at(at)?, Some(database)))
            .collect::<Option<_>>()?;
        let procedures: Vec<_> = code
            .procedures()
            .into_iter()
            .filter_map(|name| qualified(name, Some(database)))
            .collect();
        let allows = if program.follows(keyword, &["AGGREGATE"]) || flags.non_deterministic {
            StoredCalls::GatherOnly
        } else {
            StoredCalls::PerRow
        };
        let is_complete = procedures.len() == code.positions("CALL").count();
        is_complete.then_some(Self {
            allows,
            calls,
            procedures,
        })
    }
}

fn qualified(name: ObjectName, database: Option<&str>) -> Option<TableName> {
    let database = name.database.as_deref().or(database)?;
    Some(TableName::new(database, name.name))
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
