//! Checks statement events in the binlog. Proxies refuse DDL on a moving table and their sessions log rows,
//! but a direct writer may do otherwise, and then the binlog does not identify the changed rows.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use crate::model::table_names::MOVE_DATABASE;
use catalog::{SameName, TableName};
use router::IdentifierSet;
use router::parse::tokens::is_word;
use sql::ddl::{AlterAction, Ddl};
use sql::set::Set;
use sql::{Flavor, LexMode, Lexed, ObjectName, Statement, classify};

/// The `sql_mode` values that affect how identifiers and strings are tokenized.
const MODES: [&str; 4] = [
    "",
    "ANSI_QUOTES",
    "NO_BACKSLASH_ESCAPES",
    "ANSI_QUOTES,NO_BACKSLASH_ESCAPES",
];

/// What a statement may have done to a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    /// The statement changed rows.
    Rows,
    /// The statement altered or replaced the table.
    Schema,
    /// The statement mentions the table but could not be classified.
    Unknown,
}

/// Fails if catch-up cannot reproduce a statement that ran with this default database.
pub(crate) fn check(
    tables: &[MovingTable],
    database: &str,
    text: &str,
    flavor: Flavor,
) -> Result<(), ReshardError> {
    let logged = LoggedStatement::read(database, text, flavor);
    let error_for = |t: &MovingTable| {
        let name = &t.name;
        Some(match logged.effect(name, &t.views)? {
            Effect::Rows => ReshardError::binlog_lost(format!(
                "a change of {name} is in the binary log as a statement: set binlog_format = ROW"
            )),
            Effect::Schema => ReshardError::permanent(format!(
                "{name} was changed on its shard, bypassing the proxies: cancel the job"
            )),
            Effect::Unknown => ReshardError::permanent(format!(
                "{name} may have been changed on its shard by an unrecognized statement that bypassed the \
                 proxies: cancel the job"
            )),
        })
    };
    tables.iter().find_map(error_for).map_or(Ok(()), Err)
}

struct LoggedStatement<'t> {
    database: &'t str,
    text: &'t str,
    /// The classification in each mode that recognizes the statement; `None` if it changes no table.
    statements: Vec<Option<Statement>>,
    /// The statement's identifiers, in each mode in which it can be tokenized.
    mentions: Vec<IdentifierSet>,
}

impl<'t> LoggedStatement<'t> {
    fn read(database: &'t str, text: &'t str, flavor: Flavor) -> Self {
        let bytes = text.as_bytes();
        let read = |mode| Some((Lexed::new(bytes, mode, flavor).ok()?, mode));
        let modes = MODES.into_iter().map(LexMode::from_sql_mode);
        let readings: Vec<_> = modes.filter_map(read).collect();
        let names =
            |(lexed, _): &(Lexed, _)| IdentifierSet::of(Some(database), bytes, &lexed.tokens);
        let mentions = readings.iter().map(names).collect();
        let statements = readings
            .into_iter()
            .map(|(lexed, mode)| innermost(bytes, lexed, mode));
        let mut statements: Vec<_> = statements
            .filter(|s| *s != Some(Statement::Other))
            .collect();
        if statements.is_empty() {
            statements.push(Some(Statement::Other));
        }
        Self {
            database,
            text,
            statements,
            mentions,
        }
    }

    fn names(&self, table: &TableName) -> bool {
        if self.mentions.is_empty() {
            self.text
                .to_lowercase()
                .contains(&table.table.to_lowercase())
        } else {
            self.mentions.iter().any(|m| m.may_reference(table))
        }
    }

    fn effect(&self, table: &TableName, views: &[TableName]) -> Option<Effect> {
        let statements = self.statements.iter().flatten();
        statements
            .filter_map(|s| self.effect_of(s, table, views))
            .max()
    }

    fn effect_of(
        &self,
        statement: &Statement,
        table: &TableName,
        views: &[TableName],
    ) -> Option<Effect> {
        let is_named = || self.names(table) || views.iter().any(|v| self.names(v));
        match statement {
            Statement::Insert(_) | Statement::Update | Statement::Delete | Statement::Load(_) => {
                is_named().then_some(Effect::Rows)
            }
            // The job's own statement.
            _ if self.text.contains(MOVE_DATABASE) => None,
            Statement::Ddl(ddl) => self.changes(ddl, table).then_some(Effect::Schema),
            Statement::Account(_) | Statement::Transaction(_) => None,
            _ => is_named().then_some(Effect::Unknown),
        }
    }

    fn changes(&self, ddl: &Ddl, table: &TableName) -> bool {
        let is_it = |o: &ObjectName| {
            let database = o.database.as_deref().unwrap_or(self.database);
            database.is_name(&table.database) && o.name.is_name(&table.table)
        };
        let takes_rows = |action: &AlterAction| match action {
            AlterAction::ExchangePartition(Some(other)) => is_it(other),
            AlterAction::ExchangePartition(None) => self.names(table),
            _ => false,
        };
        match ddl {
            Ddl::CreateTable(c) => c.or_replace && !c.temporary && is_it(&c.table),
            Ddl::DropTable {
                tables, temporary, ..
            } => !temporary && tables.iter().any(is_it),
            Ddl::AlterTable { table, actions, .. } => {
                is_it(table) || actions.iter().any(takes_rows)
            }
            Ddl::RenameTable { pairs, .. } => pairs.iter().any(|(from, _)| is_it(from)),
            Ddl::CreateIndex { table, .. } | Ddl::Truncate(table) | Ddl::DropIndex(table) => {
                is_it(table)
            }
            // If the database exists, only CREATE OR REPLACE succeeds.
            Ddl::CreateDatabase {
                name,
                if_not_exists: false,
                ..
            }
            | Ddl::DropDatabase { name, .. } => *name == table.database,
            Ddl::CreateDatabase { .. }
            | Ddl::AlterDatabase(_)
            | Ddl::CreateView { .. }
            | Ddl::DropView { .. }
            | Ddl::Routine(_)
            | Ddl::Maintain(_) => false,
        }
    }
}

/// Classifies a statement after stripping `SET STATEMENT ... FOR`; `None` if its first keyword shows that it
/// changes no table.
fn innermost(text: &[u8], mut lexed: Lexed, mode: LexMode) -> Option<Statement> {
    loop {
        let first = *lexed.tokens.first()?;
        let harmless = ["GRANT", "REVOKE", "FLUSH"];
        if harmless.iter().any(|w| is_word(text, first, w.as_bytes())) {
            return None;
        }
        match classify(text, &lexed, mode) {
            Statement::Set(Set::Statement(at)) if (1..lexed.tokens.len()).contains(&at) => {
                lexed.tokens.drain(..at);
            }
            statement => return Some(statement),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effect(text: &str) -> Option<Effect> {
        let logged = LoggedStatement::read("d", text, Flavor::from_version("10.11.0-MariaDB"));
        logged.effect(&TableName::new("d", "t"), &[TableName::new("d", "seen")])
    }

    #[test]
    fn statements_that_may_change_the_table_are_detected() {
        for (text, wanted) in [
            (
                "SET STATEMENT max_statement_time=5 FOR UPDATE t SET v=9",
                Effect::Rows,
            ),
            ("UPDATE \"t\" SET v = 1", Effect::Rows),
            ("UPDATE t SET v = 'a\\'", Effect::Rows),
            ("UPDATE t SET v = 'shardwright_move'", Effect::Rows),
            ("DELETE FROM seen", Effect::Rows),
            ("LOAD DATA INFILE 'x' INTO TABLE `t` (`id`)", Effect::Rows),
            ("CREATE OR REPLACE TABLE t (id INT)", Effect::Schema),
            (
                "SET STATEMENT lock_wait_timeout=3 FOR TRUNCATE t",
                Effect::Schema,
            ),
            ("/*M!100100 TRUNCATE t */", Effect::Schema),
            (
                "ALTER TABLE p EXCHANGE PARTITION p0 WITH TABLE d.t",
                Effect::Schema,
            ),
            (
                "ALTER TABLE p CONVERT TABLE t TO PARTITION p1 VALUES IN (1)",
                Effect::Schema,
            ),
            ("DROP DATABASE d", Effect::Schema),
            ("CREATE OR REPLACE DATABASE d", Effect::Schema),
            ("TRUNCATE \"t\"", Effect::Schema),
            ("ALTER TABLE \"d\".\"t\" DROP v", Effect::Schema),
            ("IMPORT t", Effect::Unknown),
        ] {
            assert_eq!(effect(text), Some(wanted), "{text}");
        }
    }

    #[test]
    fn statements_that_only_mention_the_table_are_ignored() {
        for text in [
            "COMMIT",
            "UPDATE o SET v = 't'",
            "CREATE OR REPLACE TABLE o LIKE t",
            "CREATE TABLE IF NOT EXISTS t (id INT)",
            "CREATE DATABASE IF NOT EXISTS d",
            "ALTER TABLE o ADD t INT",
            "ANALYZE TABLE t",
            "ANALYZE TABLE \"t\"",
            "CREATE TABLE \"o\" (\"t\" INT)",
            "ALTER TABLE \"o\" MODIFY \"t\" BIGINT",
            "FLUSH TABLES t",
            "GRANT SELECT, TRIGGER ON `d`.`t` TO x@y",
            "CREATE DEFINER=`x`@`y` TRIGGER g AFTER INSERT ON t FOR EACH ROW SET @a = 1",
            "CREATE ALGORITHM=UNDEFINED DEFINER=`x`@`y` SQL SECURITY DEFINER VIEW `seen` AS SELECT * FROM t",
            "RENAME TABLE d.t TO shardwright_move.old_1_1",
        ] {
            assert_eq!(effect(text), None, "{text}");
        }
    }
}
