//! Parses the files in `tests/compare/schemas`: DDL, rows, query templates and writes (edits).

use std::collections::BTreeSet;
use std::path::Path;

/// The line that starts the edits section of a file.
const EDITS: &str = "\n-- EDITS\n";
/// How many times the edits run. `$n` is the round (1, 2, ...) and `$m` is `$n + ROUNDS`.
const ROUNDS: usize = 3;

/// A schema with its data and statements.
pub struct Script {
    /// The name of the file, also used for the database.
    pub name: String,
    /// CREATE and SET statements, run on both sides.
    pub definitions: Vec<String>,
    /// Statements that load the standalone server, from which the rows are copied.
    pub rows: Vec<String>,
    /// Query templates: `{{a // b}}` expands to two statements, each of which may begin with marks.
    pub reads: Vec<String>,
    /// Statements that both sides run once each, in order, after the reads.
    pub edits: Vec<String>,
}

impl Script {
    /// Reads all script files and adapts them to a cluster with `shards` shards.
    pub fn all(shards: usize) -> Vec<Script> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compare/schemas");
        let mut files: Vec<_> = dir.read_dir().unwrap().map(|f| f.unwrap().path()).collect();
        files.sort();
        files.iter().map(|f| Script::read(f, shards)).collect()
    }

    fn read(file: &Path, shards: usize) -> Script {
        let mut script = Script {
            name: file.file_stem().unwrap().to_str().unwrap().to_string(),
            definitions: Vec::new(),
            rows: Vec::new(),
            reads: Vec::new(),
            edits: Vec::new(),
        };
        let text = std::fs::read_to_string(file).unwrap();
        let (text, edits) = text.split_once(EDITS).unwrap_or((&text, ""));
        for n in 1..=ROUNDS {
            let edits = edits.replace("$n", &n.to_string());
            let edits = edits.replace("$m", &(n + ROUNDS).to_string());
            script.edits.extend(statements(&edits));
        }
        for sql in &statements(text) {
            let section = match sql.split([' ', '\n']).next() {
                Some("CREATE" | "SET") => &mut script.definitions,
                Some("INSERT" | "UPDATE") => &mut script.rows,
                _ => &mut script.reads,
            };
            section.push(on_shards(sql, shards));
        }
        script
    }
}

/// A replacement for one of the sequence tables that MariaDB has built in and MySQL does not.
pub struct SequenceTable {
    pub name: String,
    pub create: String,
    pub insert: String,
}

/// Returns the tables named `seq_FIRST_to_LAST` that `statements` use.
pub fn sequence_tables<'s>(statements: impl Iterator<Item = &'s String>) -> Vec<SequenceTable> {
    let words = statements.flat_map(|sql| sql.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let names = BTreeSet::from_iter(words.filter(|word| word.starts_with("seq_")));
    let table = |name: &str| {
        let (first, last) = name.strip_prefix("seq_")?.split_once("_to_")?;
        let numbers = first.parse::<u32>().ok()?..=last.parse().ok()?;
        let rows = Vec::from_iter(numbers.map(|number| format!("({number})")));
        Some(SequenceTable {
            name: name.to_string(),
            create: format!("CREATE TABLE {name} (seq BIGINT PRIMARY KEY)"),
            insert: format!("INSERT INTO {name} VALUES {}", rows.join(", ")),
        })
    };
    names.into_iter().filter_map(table).collect()
}

fn statements(text: &str) -> Vec<String> {
    let lines = text.lines().filter(|l| !l.starts_with("--"));
    let text = lines.map(str::trim_end).collect::<Vec<_>>().join("\n");
    let all = text.split(";\n").map(|s| s.trim().trim_end_matches(';'));
    all.filter(|s| !s.is_empty()).map(str::to_string).collect()
}

/// Maps partitions to existing shards: with four shards, `on s5` becomes `on s1`.
fn on_shards(sql: &str, shards: usize) -> String {
    let mut parts = sql.split(" on s");
    let mut out = parts.next().unwrap_or_default().to_string();
    for part in parts {
        let end = part
            .find(|c: char| !c.is_ascii_digit())
            .unwrap_or(part.len());
        match part[..end].parse::<usize>() {
            Ok(n) => out += &format!(" on s{}{}", (n - 1) % shards + 1, &part[end..]),
            Err(_) => out += &format!(" on s{part}"),
        }
    }
    out
}

/// Expands a template into all its statements.
pub fn expand(template: &str) -> Vec<String> {
    let Some((before, rest)) = template.split_once("{{") else {
        return vec![template.to_string()];
    };
    let (choices, after) = rest.split_once("}}").expect("unmatched {{ without }}");
    let ends = expand(after);
    let mut out = Vec::new();
    for choice in choices.split("//").map(str::trim) {
        out.extend(ends.iter().map(|end| format!("{before}{choice}{end}")));
    }
    out
}

/// Returns at most `n` statements, evenly spaced.
pub fn sample(all: Vec<String>, n: usize) -> Vec<String> {
    let step = all.len().div_ceil(n).max(1);
    // A step that shares a factor with the number of alternatives would always pick the same one.
    let step = if step > 1 { step | 1 } else { 1 };
    all.into_iter().step_by(step).collect()
}

/// Whether the statement defines its row order, that is, has ORDER BY outside parentheses.
pub fn has_order(sql: &str) -> bool {
    let mut depth = 0;
    let outside: String = sql
        .chars()
        .filter(|c| {
            match c {
                '(' => depth += 1,
                ')' => depth -= 1,
                _ => {}
            }
            depth == 0
        })
        .collect();
    outside.contains("ORDER BY")
}
