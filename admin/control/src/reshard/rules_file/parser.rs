//! Parses a rules file: an SQL script of CREATE SHARDING RULE statements for one database.

use sql::shard_by::{ForeignKeyMode, ForeignKeyOption, Rule, RuleStatement};
use sql::{Flavor, LexError, LexMode, Lexed, ObjectName, Statement, classify};

/// The rule of one table in a rules file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileRule {
    /// The line on which the statement starts, counted from 1.
    pub line: usize,
    pub table: String,
    pub rule: Rule,
}

/// The contents of a rules file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RulesFile {
    pub database: String,
    /// At most one rule per table, in the order of the file.
    pub rules: Vec<FileRule>,
    /// The statements that only declare foreign keys, by table.
    pub foreign_keys: Vec<(String, ForeignKeyOption)>,
    pub foreign_key_default: Option<ForeignKeyMode>,
}

impl RulesFile {
    /// Parses the rules for `database`, which qualifies unqualified names. Each error names its line.
    pub(crate) fn parse(text: &str, database: &str, flavor: Flavor) -> Result<Self, Vec<String>> {
        let text = text.trim_start_matches('\u{feff}').as_bytes();
        let mode = LexMode::default();
        let breaks = Vec::from_iter((0..text.len()).filter(|at| text[*at] == b'\n'));
        let line_of = |at: usize| 1 + breaks.partition_point(|end| *end < at);
        let lex = |start: usize, part: &[u8]| {
            Lexed::new(part, mode, flavor).map_err(|e| match e {
                LexError::Quote(at) => {
                    format!("line {}: a quote is not closed", line_of(start + at))
                }
                LexError::Comment(at) => {
                    format!("line {}: a comment is not closed", line_of(start + at))
                }
                other => other.to_string(),
            })
        };
        let mut file = RulesFile {
            database: database.to_string(),
            ..RulesFile::default()
        };
        let mut errors = Vec::new();
        for range in sql::split::statements(text, &lex(0, text).map_err(|e| vec![e])?.tokens) {
            let start = range.start;
            let part = &text[range];
            let lexed = lex(start, part).map_err(|e| vec![e])?;
            let mut line = line_of(start + lexed.tokens.first().map_or(0, |t| t.start as usize));
            let added = match classify(part, &lexed, mode) {
                Statement::Empty => Ok(()),
                Statement::Use(name) => file.check_database(&name),
                Statement::Rule(statement) => file.add(line, *statement),
                Statement::BadClause(e) => {
                    line = line_of(start + e.at);
                    Err(format!("syntax error: {}", e.expected))
                }
                _ => Err(ONLY_RULES.to_string()),
            };
            errors.extend(added.err().map(|why| format!("line {line}: {why}")));
        }
        let cyclic = file.rules.iter().filter(|one| file.depth(one).is_none());
        errors.extend(cyclic.map(|one| {
            format!(
                "line {}: the WITH clauses that start at {} form a cycle",
                one.line, one.table
            )
        }));
        let is_empty = file.rules.is_empty() && file.foreign_keys.is_empty();
        if errors.is_empty() && is_empty && file.foreign_key_default.is_none() {
            errors.push("it has no CREATE SHARDING RULE statement".to_string());
        }
        if errors.is_empty() {
            Ok(file)
        } else {
            Err(errors)
        }
    }

    fn add(&mut self, line: usize, statement: RuleStatement) -> Result<(), String> {
        match statement {
            RuleStatement::Create { table, rule } => {
                let table = self.own_table(table)?;
                if let Some(first) = self.rules.iter().find(|one| one.table == table) {
                    return Err(format!("{table} already has a rule on line {}", first.line));
                }
                self.rules.push(FileRule { line, table, rule });
            }
            RuleStatement::DeclareForeignKeys { table, keys } => {
                let table = self.own_table(table)?;
                self.foreign_keys
                    .extend(keys.into_iter().map(|key| (table.clone(), key)));
            }
            RuleStatement::CreateForDatabase { database, mode } => {
                self.check_database(&database)?;
                self.foreign_key_default = Some(mode);
            }
            _ => return Err(ONLY_RULES.to_string()),
        }
        Ok(())
    }

    fn own_table(&self, table: ObjectName) -> Result<String, String> {
        table
            .database
            .iter()
            .try_for_each(|name| self.check_database(name))?;
        Ok(table.name)
    }

    fn check_database(&self, name: &str) -> Result<(), String> {
        if name == self.database {
            return Ok(());
        }
        Err(format!(
            "the statement is for the database {name}, not {}: use one file per database",
            self.database
        ))
    }

    /// Counts the rules of this file that WITH clauses lead through; `None` if they form a cycle.
    fn depth(&self, start: &FileRule) -> Option<usize> {
        let mut with = start.rule.with.as_ref();
        for depth in 0..self.rules.len() {
            let own = with.filter(|w| w.database.as_ref().is_none_or(|d| *d == self.database));
            match own.and_then(|w| self.rules.iter().find(|one| one.table == w.name)) {
                Some(next) => with = next.rule.with.as_ref(),
                None => return Some(depth),
            }
        }
        None
    }

    /// Returns the rules, each after the rule of the table that its WITH names.
    pub(crate) fn in_dependency_order(&self) -> Vec<&FileRule> {
        let mut rules = Vec::from_iter(&self.rules);
        rules.sort_by_cached_key(|one| self.depth(one));
        rules
    }
}

const ONLY_RULES: &str = "a rules file may only contain CREATE SHARDING RULE and USE statements";

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<RulesFile, Vec<String>> {
        RulesFile::parse(text, "d", Flavor::default())
    }

    #[test]
    fn rules_follow_the_tables_that_they_join() {
        let file = parse(
            "-- A comment; with a semicolon.\nUSE d;\n\
             CREATE SHARDING RULE FOR c HASH (a) WITH d.b;\n\
             CREATE SHARDING RULE FOR d.b HASH (a) WITH a; # another\n\
             CREATE SHARDING RULE FOR DATABASE d FOREIGN KEYS NOT ENFORCED;\n\
             CREATE SHARDING RULE FOR c FOREIGN KEY (b) COLOCATED;\n\
             /* last */ CREATE SHARDING RULE FOR a HASH (id)\n-- end",
        );
        let file = file.unwrap();
        let order = file.in_dependency_order().into_iter();
        let order = Vec::from_iter(order.map(|one| (one.table.as_str(), one.line)));
        assert_eq!(order, [("a", 7), ("b", 4), ("c", 3)]);
        assert_eq!(file.foreign_key_default, Some(ForeignKeyMode::NotEnforced));
        assert_eq!(file.foreign_keys.len(), 1);
    }

    #[test]
    fn every_error_names_its_line() {
        let errors = parse(
            "CREATE SHARDING RULE FOR a HASH (id) WITH a;\n\
             CREATE SHARDING RULE FOR a REFERENCE;\n\
             CREATE SHARDING RULE FOR b\n  HASH id;\n\
             CREATE SHARDING RULE FOR other.c REFERENCE;\n\
             DROP TABLE a;",
        );
        let expected = [
            "line 2: a already has a rule on line 1",
            "line 4: syntax error: the sharding key",
            "line 5: the statement is for the database other",
            "line 6: a rules file may only contain",
            "line 1: the WITH clauses",
        ];
        let errors = errors.unwrap_err();
        assert_eq!(errors.len(), expected.len(), "{errors:?}");
        for (error, start) in errors.iter().zip(expected) {
            assert!(error.starts_with(start), "{error}");
        }
        assert_eq!(
            parse("\n\n`a").unwrap_err(),
            ["line 3: a quote is not closed"]
        );
        assert!(parse("-- nothing\n").is_err());
    }
}
