//! Parses the SQL corpora in `tests/compare`: one statement per line, after its marks. `docs/testing.md`
//! describes the marks.

pub mod checker;

use crate::query::pushdown::{folded_aggregates, partial_results, predicates};
use std::path::Path;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compare");

/// The corpora that need other servers, or a session for each script.
const WITH_OWN_RUNNER: [&str; 2] = ["name_case", "session_state"];

/// A property of one execution of a statement, to which a mark can be limited.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Condition {
    MariaDb,
    MySql,
    MySql80,
    MySql9,
    Postgres,
    Compensating,
    Gather,
    Repartition,
    Text,
    Prepared,
    Shards(usize),
}

impl Condition {
    fn parse(word: &str) -> Condition {
        match word {
            "mariadb" => Condition::MariaDb,
            "mysql" => Condition::MySql,
            "mysql-8.0" => Condition::MySql80,
            "mysql-9" => Condition::MySql9,
            "postgres" => Condition::Postgres,
            "compensating" => Condition::Compensating,
            "gather" => Condition::Gather,
            "repartition" => Condition::Repartition,
            "text" => Condition::Text,
            "prepared" => Condition::Prepared,
            _ => match word.strip_suffix("-shards") {
                Some(count) => Condition::Shards(count.parse().unwrap()),
                None => panic!("a mark has the unknown condition {word}"),
            },
        }
    }
}

/// What a mark says about its statement.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Claim {
    Sorted,
    Error(u16),
    SameCode,
    Refused,
    Differs,
    Skipped,
}

#[derive(Clone)]
struct Mark {
    claim: Claim,
    /// The mark applies if all conditions of any one alternative hold.
    alternatives: Vec<Vec<Condition>>,
}

impl Mark {
    /// Parses `CLAIM` or `CLAIM on a, b+c`. Returns `None` for the start of a statement.
    fn parse(text: &str) -> Option<Mark> {
        let (claim, conditions) = text.split_once(" on ").unwrap_or((text, ""));
        let claim = match claim {
            "sorted" => Claim::Sorted,
            "same code" => Claim::SameCode,
            "refused" => Claim::Refused,
            "differs" => Claim::Differs,
            "skipped" => Claim::Skipped,
            _ => Claim::Error(claim.strip_prefix("error ")?.parse().ok()?),
        };
        let alternative = |text: &str| text.split_terminator('+').map(Condition::parse).collect();
        Some(Mark {
            claim,
            alternatives: conditions.split(", ").map(alternative).collect(),
        })
    }
}

/// A statement and its marks.
#[derive(Clone)]
pub struct Line {
    /// Where the statement is written, for reports.
    place: String,
    /// The number of blank lines before the statement.
    pub paragraph: usize,
    pub sql: String,
    marks: Vec<Mark>,
}

impl Line {
    /// Splits `text` into its marks and its statement.
    pub fn parse(place: &str, mut text: &str) -> Line {
        let mut marks = Vec::new();
        while let Some((head, rest)) = text.split_once(": ")
            && let Some(mark) = Mark::parse(head)
        {
            marks.push(mark);
            text = rest;
        }
        Line {
            place: place.to_string(),
            paragraph: 0,
            sql: text.to_string(),
            marks,
        }
    }

    /// Whether the statement is safe to repeat.
    pub fn is_read(&self) -> bool {
        self.sql.to_ascii_lowercase().starts_with("select")
    }

    /// Whether the statement is marked as having no defined row order on any server.
    pub fn is_sorted(&self) -> bool {
        self.claims(&[]).contains(&Claim::Sorted)
    }

    /// Returns the claims of the marks that apply under `conditions`.
    fn claims(&self, conditions: &[Condition]) -> Vec<Claim> {
        let holds = |all: &Vec<Condition>| all.iter().all(|one| conditions.contains(one));
        let applies = |mark: &&Mark| mark.alternatives.iter().any(holds);
        Vec::from_iter(self.marks.iter().filter(applies).map(|mark| mark.claim))
    }
}

/// A list of statements.
pub struct Corpus {
    pub lines: Vec<Line>,
    /// Whether the corpus has the line `-- reads: cross-shard`.
    pub has_cross_shard_reads: bool,
}

impl Corpus {
    /// Reads `tests/compare/{name}.sql`, and generates the rows of each `INSERT ... VALUES ROWS`.
    pub fn file(name: &str) -> Corpus {
        let file = format!("{name}.sql");
        let text = std::fs::read_to_string(Path::new(DIRECTORY).join(&file)).expect(&file);
        Corpus::parse(&file, &text).map(|sql| {
            let Some(insert) = sql.strip_suffix(" VALUES ROWS") else {
                return sql.to_string();
            };
            let table = insert.split(' ').nth(2).unwrap();
            let rows = match name {
                "folded_aggregates" => folded_aggregates::rows(table),
                "partial_results" => partial_results::rows(table),
                "predicate_pushdown" => predicates::rows(),
                _ => panic!("{file} has no generated rows"),
            };
            format!("{insert} VALUES {}", rows.join(", "))
        })
    }

    /// Parses the text of a corpus, which reports call `name`.
    pub fn parse(name: &str, text: &str) -> Corpus {
        let mut lines = Vec::new();
        let mut paragraph = 0;
        let mut section_mark = None;
        for (text, number) in text.lines().map(str::trim).zip(1..) {
            if text.is_empty() {
                paragraph += 1;
            } else if let Some(mark) = text.strip_prefix("-- mark: ") {
                section_mark = (mark != "none").then(|| Mark::parse(mark).expect(text));
            } else if !text.starts_with("--") {
                let mut line = Line::parse(&format!("{name}:{number}"), text);
                line.paragraph = paragraph;
                line.marks.extend(section_mark.clone());
                lines.push(line);
            }
        }
        Corpus {
            lines,
            has_cross_shard_reads: text.lines().any(|line| line == "-- reads: cross-shard"),
        }
    }

    /// Rewrites each statement.
    pub fn map(mut self, mut rewrite: impl FnMut(&str) -> String) -> Corpus {
        for line in &mut self.lines {
            line.sql = rewrite(&line.sql);
        }
        self
    }

    /// Returns the names of the files that run in one session on servers with default options, or those
    /// that `SHARDWRIGHT_CORPORA` lists.
    pub fn names() -> Vec<String> {
        if let Ok(names) = std::env::var("SHARDWRIGHT_CORPORA") {
            return names.split(',').map(String::from).collect();
        }
        let files = std::fs::read_dir(DIRECTORY).unwrap();
        let files = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        let mut names =
            Vec::from_iter(files.filter_map(|file| file.strip_suffix(".sql").map(String::from)));
        names.retain(|name| !WITH_OWN_RUNNER.contains(&name.as_str()));
        names.sort();
        names
    }
}
