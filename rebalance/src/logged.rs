//! Statements in the binary log. Proxies refuse to change the structure of a table that moves, and their
//! sessions log rows; a direct writer may do otherwise, and then the log names none of the rows.

use crate::Trouble;
use crate::names::MOVE_DATABASE;
use crate::table::MovingTable;
use catalog::{SameName, TableName};
use router::Mentions;
use router::traits::is_word;
use sql::ddl::{AlterAction, Ddl};
use sql::set::Set;
use sql::{Flavor, LexMode, Lexed, ObjectName, Statement, classify};

/// The values of sql_mode that decide what is a name and where a string ends.
const MODES: [&str; 4] = [
    "",
    "ANSI_QUOTES",
    "NO_BACKSLASH_ESCAPES",
    "ANSI_QUOTES,NO_BACKSLASH_ESCAPES",
];

/// What a statement may have done to a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    /// Changed its rows.
    Rows,
    /// Changed its structure, or replaced it.
    Structure,
    /// It names the table, and is not understood.
    Unknown,
}

/// An error if the copies cannot follow a statement that ran while this database was current.
pub(crate) fn check(
    tables: &[MovingTable],
    (database, text): (&str, &str),
    flavor: Flavor,
) -> Result<(), Trouble> {
    let logged = Logged::read(database, text, flavor);
    let harmed = |t: &MovingTable| {
        let name = &t.name;
        Some(match logged.harm(name, &t.views)? {
            Harm::Rows => Trouble::of_log(format!(
                "a change of {name} is in the binary log as a statement: set binlog_format = ROW"
            )),
            Harm::Structure => Trouble::lasting(format!(
                "{name} was changed on its shard past the proxies: cancel the job"
            )),
            Harm::Unknown => Trouble::lasting(format!(
                "{name} may have been changed on its shard past the proxies, by a statement that is not \
                 understood: cancel the job"
            )),
        })
    };
    tables.iter().find_map(harmed).map_or(Ok(()), Err)
}

struct Logged<'t> {
    database: &'t str,
    text: &'t str,
    /// What it is in each mode in which it is understood; `None` where it changes no table.
    statements: Vec<Option<Statement>>,
    /// Its names, in each mode in which it can be read.
    mentions: Vec<Mentions>,
}

impl<'t> Logged<'t> {
    fn read(database: &'t str, text: &'t str, flavor: Flavor) -> Self {
        let bytes = text.as_bytes();
        let read = |mode| Some((Lexed::new(bytes, mode, flavor).ok()?, mode));
        let modes = MODES.into_iter().map(LexMode::from_sql_mode);
        let readings: Vec<_> = modes.filter_map(read).collect();
        let names = |(lexed, _): &(Lexed, _)| Mentions::of(Some(database), bytes, &lexed.tokens);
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
        match self.mentions.is_empty() {
            true => self
                .text
                .to_lowercase()
                .contains(&table.table.to_lowercase()),
            false => self.mentions.iter().any(|m| m.may_mean(table)),
        }
    }

    fn harm(&self, table: &TableName, views: &[TableName]) -> Option<Harm> {
        let statements = self.statements.iter().flatten();
        statements
            .filter_map(|s| self.harm_of(s, table, views))
            .max()
    }

    fn harm_of(
        &self,
        statement: &Statement,
        table: &TableName,
        views: &[TableName],
    ) -> Option<Harm> {
        let is_named = || self.names(table) || views.iter().any(|v| self.names(v));
        match statement {
            Statement::Insert(_) | Statement::Update | Statement::Delete | Statement::Load(_) => {
                is_named().then_some(Harm::Rows)
            }
            // The job's own.
            _ if self.text.contains(MOVE_DATABASE) => None,
            Statement::Ddl(ddl) => self.changes(ddl, table).then_some(Harm::Structure),
            Statement::Account(_) | Statement::Transaction(_) => None,
            _ => is_named().then_some(Harm::Unknown),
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
            // Of a database that is there, only CREATE OR REPLACE succeeds.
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

/// The statement without SET STATEMENT ... FOR; `None` if its first word shows that it changes no table.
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

    fn harm(text: &str) -> Option<Harm> {
        let logged = Logged::read("d", text, Flavor::from_version("10.11.0-MariaDB"));
        logged.harm(&TableName::new("d", "t"), &[TableName::new("d", "seen")])
    }

    #[test]
    fn what_may_change_the_table_is_found() {
        for (text, wanted) in [
            (
                "SET STATEMENT max_statement_time=5 FOR UPDATE t SET v=9",
                Harm::Rows,
            ),
            ("UPDATE \"t\" SET v = 1", Harm::Rows),
            ("UPDATE t SET v = 'a\\'", Harm::Rows),
            ("UPDATE t SET v = 'shardwright_move'", Harm::Rows),
            ("DELETE FROM seen", Harm::Rows),
            ("LOAD DATA INFILE 'x' INTO TABLE `t` (`id`)", Harm::Rows),
            ("CREATE OR REPLACE TABLE t (id INT)", Harm::Structure),
            (
                "SET STATEMENT lock_wait_timeout=3 FOR TRUNCATE t",
                Harm::Structure,
            ),
            ("/*M!100100 TRUNCATE t */", Harm::Structure),
            (
                "ALTER TABLE p EXCHANGE PARTITION p0 WITH TABLE d.t",
                Harm::Structure,
            ),
            (
                "ALTER TABLE p CONVERT TABLE t TO PARTITION p1 VALUES IN (1)",
                Harm::Structure,
            ),
            ("DROP DATABASE d", Harm::Structure),
            ("CREATE OR REPLACE DATABASE d", Harm::Structure),
            ("TRUNCATE \"t\"", Harm::Structure),
            ("ALTER TABLE \"d\".\"t\" DROP v", Harm::Structure),
            ("IMPORT t", Harm::Unknown),
        ] {
            assert_eq!(harm(text), Some(wanted), "{text}");
        }
    }

    #[test]
    fn what_only_names_it_does_no_harm() {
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
            assert_eq!(harm(text), None, "{text}");
        }
    }
}
