//! The proxy and the binary build no SQL for servers. It belongs in the server commands
//! (`shard/src/commands/`), in `shard/schema/` for definitions, or in `router/` if it follows from a plan.

use crate::source::{Source, sources, strings};

/// Keywords that start a statement.
const FIRST_WORDS: &str = "ALTER ANALYZE BEGIN CALL CHECK CHECKSUM COMMIT CREATE DEALLOCATE DELETE \
    DESCRIBE DO DROP EXECUTE EXPLAIN FLUSH GRANT HANDLER INSERT KILL LOAD LOCK OPTIMIZE PREPARE RELEASE \
    RENAME REPAIR REPLACE RESET REVOKE ROLLBACK SAVEPOINT SELECT SET SHOW START TRUNCATE UNLOCK UPDATE \
    USE WITH XA";

/// Methods that send SQL verbatim: any literal passed to them is a statement, regardless of case.
const SENDERS: [&str; 3] = [".run(", ".query(", ".prepare("];

/// Exempt strings that look like statements: the file or directory, and the string's prefix.
const ALLOWED: &[(&str, &str)] = &[
    // Planned and admitted as the client's own statement, or as part of it.
    ("proxy/src/command.rs", "SHOW PROCESSLIST"),
    ("proxy/src/exec/set/cross_shard.rs", "SELECT * "),
    // Planned only to find its requirements, and never sent.
    ("proxy/src/exec/set/read_back.rs", "SELECT "),
    ("proxy/src/statement/set_statement.rs", "SET SESSION {text}"),
    // Statement names in errors, logs and session lists.
    ("proxy/src", "KILL QUERY did not"),
    ("proxy/src/session/branch.rs", "LOCK TABLES"),
    ("proxy/src/session/branch.rs", "SHOW STATUS"),
    ("proxy/src/statement/dynamic_sql.rs", "DEALLOCATE PREPARE"),
    ("proxy/src/show/grants.rs", "SHOW CREATE USER"),
    // Values in result rows sent to clients.
    ("proxy/src/show/grants.rs", "CREATE USER for"),
    (
        "proxy/src/show/sharding_advice.rs",
        "ALTER TABLE {table} RESHARD",
    ),
    // The quickstart is a client: its demo data, time zones, and printed examples.
    ("src/quickstart", ""),
    ("src/quickstart.rs", ""),
];

/// A single word does not count, since it is a keyword to match in a client's statement.
fn looks_like_statement(text: &str) -> bool {
    let text = text.trim_start_matches([' ', '(']);
    text.split_once(' ').is_some_and(|(first, rest)| {
        let has_verb = first.starts_with('{') && rest.starts_with("INTO ");
        has_verb || FIRST_WORDS.split(' ').any(|word| word == first)
    })
}

/// The SQL strings in a file's non-test code, each with its line number.
fn statements(s: &Source) -> Vec<(usize, &str)> {
    let is_sent = |at: usize| {
        let before = s.code[..at].trim_end().trim_end_matches('b');
        let before = before.trim_end_matches("format!(").trim_end_matches('&');
        SENDERS.iter().any(|call| before.trim_end().ends_with(call))
    };
    let found = strings(&s.text).into_iter();
    let found = found.filter(|(at, text)| looks_like_statement(text) || is_sent(*at));
    let found = found.map(|(at, text)| (1 + s.code[..at].matches('\n').count(), text));
    found.filter(|(line, _)| *line <= s.tests_begin()).collect()
}

#[test]
fn statements_for_servers_are_written_below_the_proxy() {
    let mut wrong = Vec::new();
    let mut unused = ALLOWED.to_vec();
    let is_above = |s: &&Source| s.path.starts_with("proxy/src") || s.path.starts_with("src");
    for s in sources().iter().filter(is_above) {
        for (line, text) in statements(s) {
            let allows =
                |(path, start): &(&str, &str)| s.path.starts_with(path) && text.starts_with(start);
            unused.retain(|entry| !allows(entry));
            if !ALLOWED.iter().any(allows) {
                wrong.push(format!("{}:{line}: {text}", s.path.display()));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "move this SQL into a server command or a plan function:\n{}",
        wrong.join("\n")
    );
    assert!(unused.is_empty(), "unused entries in ALLOWED: {unused:?}");
}

#[test]
fn statements_are_found_however_they_are_written() {
    let text = r##"
        let a = format!("SELECT {x} FROM t"); // "DROP TABLE t"
        let b = (b"SET ", r#"SHOW "x""#, format!("{verb} INTO t"));
        conn.run("COMMIT"); conn.query(b"select 1"); conn.run(&format!(
            "{x}"));
        is_word(b"SELECT"); other("SELECTED rows", "could not SET it", '"');
#[cfg(test)]
        conn.run("DO 1");
    "##;
    let s = Source {
        path: "proxy/src/a.rs".into(),
        text: text.to_string(),
        code: crate::source::code_of(text),
    };
    let expected = [
        (2, "SELECT {x} FROM t"),
        (3, "SET "),
        (3, "SHOW \"x\""),
        (3, "{verb} INTO t"),
        (4, "COMMIT"),
        (4, "select 1"),
        (5, "{x}"),
    ];
    assert_eq!(statements(&s), expected);
}
