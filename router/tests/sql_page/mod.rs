//! docs/reference/sql-examples.md: the statements of golden/examples.txt, sorted by what the planner does with them.

use std::fmt::Write;

const HEAD: &str = "# SQL over several shards

<!-- Made by the planner from router/tests/golden/examples.txt:
UPDATE_GOLDEN=1 cargo test -p shardwright-router -->

A statement gets the answer that one server would give, or error 1235 with the reason. This page shows what
each kind of statement costs; `EXPLAIN SHARD` shows it for any statement, and [limits](limits.md) has all that
is refused.

In the examples `users` and `bills` are sharded by `id`, `orders` by `user_id`, and `events` by ranges of
`day`. `city` is a reference table; `notes` and `logs` are single tables of different shards.
";

/// Heading, the kinds of plans under it, and what they mean.
const SECTIONS: [(&str, &[&str], &str); 10] = [
    (
        "Sent to one shard",
        &["one shard", "any shard"],
        "The statement goes there unchanged, whatever else it has.",
    ),
    (
        "Pushed down to several shards",
        &[
            "scatter",
            "write",
            "replicate",
            "insert",
            "lock on every shard",
        ],
        "Each shard does its part. There is no limit of size, and writes stay on all shards or on none.",
    ),
    (
        "Merged",
        &["merge"],
        "Each shard sorts, groups and limits its rows, and the proxy merges the streams in bounded memory.\n\
         Values that turn out not to compare or add up exactly are gathered instead.",
    ),
    (
        "Folded",
        &["fold"],
        "Aggregates that depend on the order of all rows: shards send a value for each row, sorted, and\n\
         the proxy computes as one server does, in bounded memory and with no limit of rows.",
    ),
    (
        "Finished from the aggregates of each shard",
        &["aggregates"],
        "Shards send a row for each of their groups to one of them, which finishes the statement.",
    ),
    (
        "Subqueries resolved first",
        &["subqueries first"],
        "Shards send their aggregates, and the statement is planned anew with constants in their place.",
    ),
    (
        "Found first",
        &["find by id"],
        "A read without locks finds the shard of the rows, which then runs the statement alone.",
    ),
    (
        "Gathered",
        &["gather"],
        "The rows and columns that may matter are copied to one shard, where the statement runs: up to\n\
         `[pool] gather_rows_max`, `gather_bytes_max` and `gather_timeout_ms`.",
    ),
    (
        "Written by way of copies",
        &["write on copies"],
        "The same for writes: what changed on the copies is then changed on the shards, all or nothing.",
    ),
    ("Refused", &["refuse"], "Nothing is run."),
];

/// The page; `plan` gives the lines of EXPLAIN SHARD. Each statement has a comment that says what it shows.
pub(crate) fn markdown(examples: &str, plan: impl Fn(&str) -> String) -> String {
    let (mut tables, mut about) = (vec![String::new(); SECTIONS.len()], "");
    for line in examples
        .lines()
        .filter(|l| !l.is_empty() && !l.starts_with(' '))
    {
        if let Some(comment) = line.strip_prefix("# ") {
            about = comment;
            continue;
        }
        let plan = plan(line);
        let item = |name: &str| plan.lines().find_map(|l| l.trim().strip_prefix(name));
        let kind = item("kind: ").unwrap();
        let section = SECTIONS.iter().position(|s| s.1.contains(&kind)).unwrap();
        let error = item("error: ").map_or(String::new(), |e| format!("<br>{e}"));
        writeln!(tables[section], "| {about} | `{line}`{error} |").unwrap();
    }
    let mut out = HEAD.to_string();
    for ((heading, _, meaning), table) in SECTIONS.iter().zip(tables) {
        write!(
            out,
            "\n## {heading}\n\n{meaning}\n\n| what | example |\n|---|---|\n{table}"
        )
        .unwrap();
    }
    out
}
