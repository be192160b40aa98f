//! The proxy and the binary write no statements for servers: those are verbs in `shard/src/verbs/`,
//! definitions in `shard/schema/`, or follow from a plan in `router/`.

use crate::source::{Source, sources, strings};

/// Words that statements begin with.
const FIRST_WORDS: &str = "ALTER ANALYZE BEGIN CALL CHECK CHECKSUM COMMIT CREATE DEALLOCATE DELETE \
    DESCRIBE DO DROP EXECUTE EXPLAIN FLUSH GRANT HANDLER INSERT KILL LOAD LOCK OPTIMIZE PREPARE RELEASE \
    RENAME REPAIR REPLACE RESET REVOKE ROLLBACK SAVEPOINT SELECT SET SHOW START TRUNCATE UNLOCK UPDATE \
    USE WITH XA";

/// What sends a text as it is: any literal there is a statement, in whatever case.
const SENDERS: [&str; 3] = [".run(", ".query(", ".prepare("];

/// Texts that read like statements: the file or folder, and how they begin.
const ALLOWED: [(&str, &str); 17] = [
    // Planned and admitted as the client's own statement, or as a part of it.
    ("proxy/src/command.rs", "SHOW PROCESSLIST"),
    ("proxy/src/exec/beside_temporary.rs", "SELECT {nothing}"),
    ("proxy/src/exec/set/from_several.rs", "SELECT * "),
    // Planned to see what it needs, and never sent.
    ("proxy/src/exec/set/on_server.rs", "SELECT "),
    ("proxy/src/statement/set_statement.rs", "SET SESSION {text}"),
    // Names of statements in errors, in the log and in lists of sessions.
    ("proxy/src/ddl/account.rs", "ALTER USER"),
    ("proxy/src/ddl/account.rs", "CREATE USER"),
    ("proxy/src/ddl/account.rs", "DROP USER"),
    ("proxy/src/ddl/create.rs", "CREATE TABLE ... SELECT"),
    ("proxy/src", "KILL QUERY did not"),
    ("proxy/src/session/branch.rs", "LOCK TABLES"),
    ("proxy/src/session/branch.rs", "SHOW STATUS"),
    ("proxy/src/statement/dynamic.rs", "DEALLOCATE PREPARE"),
    // Rows that clients get.
    ("proxy/src/show/advice.rs", "ALTER TABLE {table} RESHARD"),
    ("proxy/src/show/grants.rs", "GRANT "),
    // The quickstart is a client: its demo data, time zones, and examples that it prints.
    ("src/quickstart", ""),
    ("src/quickstart.rs", ""),
];

/// A word alone is one that is looked for in a client's text.
fn reads_like_statement(text: &str) -> bool {
    let text = text.trim_start_matches([' ', '(']);
    text.split_once(' ').is_some_and(|(first, rest)| {
        let has_verb = first.starts_with('{') && rest.starts_with("INTO ");
        has_verb || FIRST_WORDS.split(' ').any(|word| word == first)
    })
}

/// Those of a file, each with its line.
fn statements(s: &Source) -> Vec<(usize, &str)> {
    let is_sent = |at: usize| {
        let before = s.code[..at].trim_end().trim_end_matches('b');
        let before = before.trim_end_matches("format!(").trim_end_matches('&');
        SENDERS.iter().any(|call| before.trim_end().ends_with(call))
    };
    let found = strings(&s.text).into_iter();
    let found = found.filter(|(at, text)| reads_like_statement(text) || is_sent(*at));
    let found = found.map(|(at, text)| (1 + s.code[..at].matches('\n').count(), text));
    found.filter(|(line, _)| *line <= s.tests_begin()).collect()
}

#[test]
fn statements_for_servers_are_written_below_the_proxy() {
    let (mut wrong, mut unused) = (Vec::new(), ALLOWED.to_vec());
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
        "make verbs of these, or functions of a plan:\n{}",
        wrong.join("\n")
    );
    assert!(unused.is_empty(), "allowed, and not there: {unused:?}");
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
