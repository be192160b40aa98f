//! Maps a statement to its `Com_` counter in SHOW STATUS, for example `select` for `Com_select`.

use crate::cursor::Cursor;
use crate::insert::InsertSource;
use crate::lexer::Op;
use crate::statement::Statement;
use crate::transaction::Transaction;

/// Object keywords of CREATE, ALTER, DROP and RENAME, with their spelling in counter names.
const OBJECTS: [(&str, &str); 15] = [
    ("TABLE", "table"),
    ("TABLES", "table"),
    ("VIEW", "view"),
    ("INDEX", "index"),
    ("DATABASE", "db"),
    ("SCHEMA", "db"),
    ("USER", "user"),
    ("ROLE", "role"),
    ("PROCEDURE", "procedure"),
    ("FUNCTION", "function"),
    ("TRIGGER", "trigger"),
    ("EVENT", "event"),
    ("SEQUENCE", "sequence"),
    ("SERVER", "server"),
    ("PACKAGE", "package"),
];

/// Counters that are determined by a statement's leading keywords.
const KEYWORD_COUNTERS: [(&[&str], &str); 26] = [
    (&["SET", "PASSWORD"], "set_password"),
    (&["SET"], "set_option"),
    (&["USE"], "change_db"),
    (&["CALL"], "call_procedure"),
    (&["DO"], "do"),
    (&["TRUNCATE"], "truncate"),
    (&["LOCK"], "lock_tables"),
    (&["UNLOCK"], "unlock_tables"),
    (&["PREPARE"], "prepare_sql"),
    (&["EXECUTE", "IMMEDIATE"], "execute_immediate"),
    (&["EXECUTE"], "execute_sql"),
    (&["DEALLOCATE"], "dealloc_sql"),
    (&["DROP", "PREPARE"], "dealloc_sql"),
    (&["ANALYZE", "TABLE"], "analyze"),
    (&["CHECKSUM"], "checksum"),
    (&["CHECK"], "check"),
    (&["OPTIMIZE"], "optimize"),
    (&["REPAIR"], "repair"),
    (&["KILL"], "kill"),
    (&["FLUSH"], "flush"),
    (&["GRANT"], "grant"),
    (&["REVOKE", "ALL"], "revoke_all"),
    (&["REVOKE"], "revoke"),
    (&["LOAD"], "load"),
    (&["HELP"], "help"),
    (&["GET"], "get_diagnostics"),
];

/// Counters of SHOW statements, by the keywords after SHOW.
const SHOW_COUNTERS: [(&[&str], &str); 29] = [
    (&["STATUS"], "show_status"),
    (&["VARIABLES"], "show_variables"),
    (&["TABLES"], "show_tables"),
    (&["TABLE", "STATUS"], "show_table_status"),
    (&["OPEN", "TABLES"], "show_open_tables"),
    (&["DATABASES"], "show_databases"),
    (&["SCHEMAS"], "show_databases"),
    (&["COLUMNS"], "show_fields"),
    (&["FIELDS"], "show_fields"),
    (&["INDEX"], "show_keys"),
    (&["INDEXES"], "show_keys"),
    (&["KEYS"], "show_keys"),
    (&["WARNINGS"], "show_warnings"),
    (&["ERRORS"], "show_errors"),
    (&["PROCESSLIST"], "show_processlist"),
    (&["GRANTS"], "show_grants"),
    (&["ENGINES"], "show_storage_engines"),
    (&["CHARACTER", "SET"], "show_charsets"),
    (&["COLLATION"], "show_collations"),
    (&["PLUGINS"], "show_plugins"),
    (&["PRIVILEGES"], "show_privileges"),
    (&["TRIGGERS"], "show_triggers"),
    (&["EVENTS"], "show_events"),
    (&["FUNCTION", "STATUS"], "show_function_status"),
    (&["PROCEDURE", "STATUS"], "show_procedure_status"),
    (&["CREATE", "PROCEDURE"], "show_create_proc"),
    (&["CREATE", "FUNCTION"], "show_create_func"),
    (&["CREATE", "VIEW"], "show_create_table"),
    (&["CREATE", "SCHEMA"], "show_create_db"),
];

/// Returns the counter name without the `Com_` prefix, or `None` if servers have no counter for the
/// statement.
pub fn status_counter_name(statement: &Statement, cursor: Cursor<'_>) -> Option<String> {
    let name = match statement {
        Statement::Query => "select",
        Statement::Insert(i) => {
            let is_query = |i: &crate::insert::Insert| matches!(i.source, InsertSource::Select(_));
            match (
                cursor.is_word("REPLACE"),
                i.as_deref().is_some_and(is_query),
            ) {
                (false, false) => "insert",
                (false, true) => "insert_select",
                (true, false) => "replace",
                (true, true) => "replace_select",
            }
        }
        Statement::Update if has_multiple_tables(cursor, "SET") => "update_multi",
        Statement::Update => "update",
        Statement::Delete if is_multi_table_delete(cursor) => "delete_multi",
        Statement::Delete => "delete",
        Statement::Transaction(t) => transaction_counter(t),
        _ => return keyword_counter(cursor),
    };
    Some(name.to_string())
}

fn transaction_counter(transaction: &Transaction) -> &'static str {
    match transaction {
        Transaction::Begin { .. } => "begin",
        Transaction::Commit(_) => "commit",
        Transaction::Rollback(_) => "rollback",
        Transaction::Savepoint(_) => "savepoint",
        Transaction::RollbackTo(_) => "rollback_to_savepoint",
        Transaction::Release(_) => "release_savepoint",
        Transaction::Xa => "xa_start",
    }
}

fn keyword_counter(mut cursor: Cursor<'_>) -> Option<String> {
    if cursor.eat("SHOW") {
        return show_counter(cursor);
    }
    if cursor.eat_any(&["DESCRIBE", "DESC"]) {
        return Some("show_fields".to_string());
    }
    if let Some(known) = first_match(&KEYWORD_COUNTERS, cursor) {
        return Some(known);
    }
    let verb = cursor.eat_one(&["CREATE", "ALTER", "DROP", "RENAME"])?;
    // Skip OR REPLACE, TEMPORARY, UNIQUE, DEFINER = ... up to the object keyword.
    let mut temporary = "";
    while !cursor.at_end() {
        if cursor.is_word("TEMPORARY") {
            temporary = "temporary_";
        }
        if let Some((_, object)) = OBJECTS.iter().find(|(word, _)| cursor.is_word(word)) {
            return Some(format!("{}_{temporary}{object}", verb.to_lowercase()));
        }
        cursor.next();
    }
    None
}

fn show_counter(mut cursor: Cursor<'_>) -> Option<String> {
    while cursor.eat_any(&["FULL", "EXTENDED", "GLOBAL", "SESSION", "LOCAL", "STORAGE"]) {}
    if let Some(known) = first_match(&SHOW_COUNTERS, cursor) {
        return Some(known);
    }
    cursor.expect_word("CREATE")?;
    let object = OBJECTS.iter().find(|(word, _)| cursor.is_word(word));
    object.map(|(_, object)| format!("show_create_{object}"))
}

fn first_match(list: &[(&[&str], &str)], c: Cursor<'_>) -> Option<String> {
    let begins = |words: &[&str]| words.iter().enumerate().all(|(n, w)| c.is_word_at(n, w));
    let found = list.iter().find(|(words, _)| begins(words));
    found.map(|(_, name)| name.to_string())
}

/// True if more than one table is listed before the keyword `end`.
fn has_multiple_tables(mut c: Cursor<'_>, end: &str) -> bool {
    c.skip_until(|c| c.is_op(Op::Comma) || c.is_any(&["JOIN", "STRAIGHT_JOIN", end]));
    !c.at_end() && !c.is_word(end)
}

fn is_multi_table_delete(mut cursor: Cursor<'_>) -> bool {
    cursor.next();
    while cursor.eat_any(&["LOW_PRIORITY", "QUICK", "IGNORE", "HISTORY"]) {}
    if !cursor.eat("FROM") {
        return true;
    }
    while !cursor.at_end() && !cursor.is_word("WHERE") {
        if cursor.is_word("USING") {
            return true;
        }
        cursor.next();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed, classify};

    fn of(sql: &str) -> Option<String> {
        let text = sql.as_bytes();
        let mode = LexMode::default();
        let lexed = Lexed::new(text, mode, Flavor::default()).unwrap();
        let statement = classify(text, &lexed, mode);
        status_counter_name(&statement, Cursor::new(text, &lexed.tokens, mode))
    }

    #[test]
    fn counter_names_match_the_servers() {
        for (sql, name) in [
            ("(SELECT 1)", "select"),
            ("WITH c AS (SELECT 1) SELECT * FROM c", "select"),
            ("INSERT INTO t VALUES (1)", "insert"),
            ("REPLACE INTO t SELECT * FROM u", "replace_select"),
            ("UPDATE t SET a = (SELECT 1, 2)", "update"),
            ("UPDATE t, u SET a = 1", "update_multi"),
            ("UPDATE t JOIN u USING (a) SET b = 1", "update_multi"),
            ("DELETE FROM t WHERE a = 1", "delete"),
            ("DELETE LOW_PRIORITY t FROM t JOIN u", "delete_multi"),
            ("DELETE FROM t USING t, u", "delete_multi"),
            ("START TRANSACTION", "begin"),
            ("ROLLBACK TO a", "rollback_to_savepoint"),
            ("SET @a = 1", "set_option"),
            ("use d", "change_db"),
            (
                "CREATE OR REPLACE TEMPORARY TABLE t (a INT)",
                "create_temporary_table",
            ),
            ("CREATE UNIQUE INDEX i ON t (a)", "create_index"),
            ("DROP TABLE t", "drop_table"),
            ("DROP PREPARE p", "dealloc_sql"),
            ("ALTER SCHEMA d COLLATE utf8mb4_bin", "alter_db"),
            ("SHOW GLOBAL STATUS", "show_status"),
            ("SHOW FULL COLUMNS FROM t", "show_fields"),
            ("SHOW CREATE TABLE t", "show_create_table"),
            ("SHOW CREATE DATABASE d", "show_create_db"),
            ("DESC t", "show_fields"),
        ] {
            assert_eq!(of(sql).as_deref(), Some(name), "{sql}");
        }
        assert_eq!(of("SHOW SHARDS"), None);
    }
}
