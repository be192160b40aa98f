//! The definitions of the shard's tables. Each is stored as its table's comment, so it changes in the same
//! transaction as the table, and follows it through renames and dumps.

use super::Session;
use crate::backend::Sql;
use crate::failure::{Outcome, unsupported};
use crate::plans;
use catalog::TableName;
use errors::ClientError;
use postgres_sql::PgTable;
use postgres_sql::gather::Mention;
use postgres_sql::names::{array, literal, quote_table, stored};
use sql::ObjectName;
use std::rc::Rc;

/// The databases that only the dialect shard has.
const SERVER_DATABASES: [&str; 4] = ["information_schema", "mysql", "performance_schema", "sys"];
/// The start of the names of the proxy's own databases.
const INTERNAL_PREFIX: &str = "shardwright_";

/// Returns true for the proxy's own tables, including the shadow tables of resharding.
pub(super) fn is_internal(name: &TableName) -> bool {
    name.database.starts_with(INTERNAL_PREFIX)
}

/// Returns true for a name such as `seq_1_to_10`, whose rows MariaDB computes.
fn is_sequence_engine(name: &TableName) -> bool {
    let words = Vec::from_iter(
        name.table
            .split('_')
            .filter(|word| word.parse::<u64>().is_err()),
    );
    name.table.contains("_to_") && matches!(words[..], ["seq", "to"] | ["seq", "to", "step"])
}

pub(super) fn no_such_table(name: &TableName) -> ClientError {
    ClientError::no_such_table(&name.database, &name.table)
}

/// Returns the expression for the sequence that is a table's AUTO_INCREMENT counter, or NULL.
pub(super) fn counter_of(table: &str) -> String {
    format!(
        "(SELECT d.objid::regclass FROM pg_depend d JOIN pg_sequence s ON s.seqrelid = d.objid \
         WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = {table}::regclass AND d.deptype = 'a')"
    )
}

impl Session {
    pub(super) fn full_name(&self, name: &ObjectName) -> Outcome<TableName> {
        let database = name
            .database
            .as_ref()
            .or(self.variables.settings.database.as_ref());
        Ok(TableName::new(
            database.ok_or_else(ClientError::no_database)?,
            &name.name,
        ))
    }

    /// Reads the current definitions of those of these tables that exist.
    pub(super) async fn read_definitions(&mut self, names: &[&TableName]) -> Outcome<Vec<PgTable>> {
        let sql = "SELECT w.n::int, d.description FROM unnest($1, $2) WITH ORDINALITY w(s, t, n) \
            JOIN pg_namespace s ON s.nspname = w.s::name \
            JOIN pg_class c ON c.relnamespace = s.oid AND c.relname = w.t::name AND c.relkind = 'r' \
            JOIN pg_description d ON d.objoid = c.oid AND d.classoid = 'pg_class'::regclass AND d.objsubid \
            = 0";
        let parts = |part: fn(&TableName) -> &str| {
            Some(array(names.iter().map(|name| Some(stored(part(name))))))
        };
        let parameters = [parts(|name| &name.database), parts(|name| &name.table)];
        let (rows, _) = self
            .backend
            .query(Sql::OnArrays(sql, 2), &parameters)
            .await?;
        let parse = |row: &tokio_postgres::Row| {
            let name = names[row.try_get::<_, i32>(0)? as usize - 1];
            PgTable::parse(name, row.try_get(1)?).map_err(unsupported)
        };
        rows.iter().map(parse).collect()
    }

    pub(super) async fn find_definition(&mut self, name: &TableName) -> Outcome<Option<PgTable>> {
        Ok(self.read_definitions(&[name]).await?.pop())
    }

    pub(super) async fn definition(&mut self, name: &TableName) -> Outcome<PgTable> {
        Ok(self
            .find_definition(name)
            .await?
            .ok_or_else(|| no_such_table(name))?)
    }

    /// Returns the definitions of the tables that have a foreign key to `parent`, which need not exist.
    pub(super) async fn children_of(&mut self, parent: &TableName) -> Outcome<Vec<PgTable>> {
        let sql = format!(
            "SELECT s.nspname, c.relname FROM pg_description d JOIN pg_class c ON c.oid = d.objoid \
             JOIN pg_namespace s ON s.oid = c.relnamespace \
             WHERE d.classoid = 'pg_class'::regclass AND d.objsubid = 0 AND strpos(d.description, {}) > 0",
            literal(&format!(" REFERENCES {} (", parent.quoted()))
        );
        let stored_names = self.backend.run(&sql).await?;
        let catalog = self.catalog.borrow().clone();
        let known = catalog
            .tables
            .keys()
            .map(|name| (vec![stored(&name.database), stored(&name.table)], name));
        let known = Vec::from_iter(known.filter(|(own, _)| stored_names.contains(own)));
        let name = |row: &Vec<String>| match known.iter().find(|(own, _)| own == row) {
            Some((_, name)) => TableName::clone(name),
            None => TableName::new(&row[0], &row[1]),
        };
        let names = Vec::from_iter(stored_names.iter().map(name));
        self.read_definitions(&Vec::from_iter(&names)).await
    }

    /// Returns the tables on PostgreSQL among those that a statement may name, and the first certain name
    /// that is none of them and no table of the dialect shard's own.
    pub(super) async fn tables_of(
        &mut self,
        mentions: Vec<Mention>,
    ) -> Outcome<(Vec<Rc<PgTable>>, Option<TableName>)> {
        let is_here = |m: &Mention| {
            !self.temporary_tables.contains(&m.name)
                && !SERVER_DATABASES.contains(&m.name.database.to_lowercase().as_str())
        };
        let mentions = Vec::from_iter(mentions.into_iter().filter(is_here));
        let mut tables = Vec::from_iter(
            mentions
                .iter()
                .filter_map(|m| plans::table(&self.login.shard, &m.name)),
        );
        let is_missing =
            |m: &&Mention, tables: &[Rc<PgTable>]| !tables.iter().any(|table| table.name == m.name);
        let unknown = Vec::from_iter(
            mentions
                .iter()
                .filter(|m| is_missing(m, &tables))
                .map(|m| &m.name),
        );
        if !unknown.is_empty() {
            for table in self
                .read_definitions(&unknown)
                .await?
                .into_iter()
                .map(Rc::new)
            {
                plans::put_table(&self.login.shard, &table);
                tables.push(table);
            }
        }
        let missing = mentions
            .iter()
            .find(|m| m.is_certain && is_missing(m, &tables) && !is_sequence_engine(&m.name))
            .map(|m| m.name.clone());
        Ok((tables, missing))
    }

    /// Returns a table's next AUTO_INCREMENT value; see `advance_ids` in setup.sql.
    pub(super) async fn advance_ids(
        &mut self,
        table: &TableName,
        expected: Option<u64>,
        count: u64,
        lowest: u64,
    ) -> Outcome<u64> {
        let sql = format!(
            "SELECT shardwright_sys.advance_ids({}, $2, $3, $4)",
            counter_of("$1::text")
        );
        let number = |n: u64| n.min(i64::MAX as u64 - 1).to_string();
        let parameters = [
            Some(quote_table(table)),
            expected.map(number),
            Some(number(count)),
            Some(number(lowest)),
        ];
        let (rows, _) = self.backend.query(Sql::Internal(&sql), &parameters).await?;
        let next = rows
            .first()
            .map(|row| row.try_get::<_, Option<i64>>(0))
            .transpose()?
            .flatten();
        Ok(next.map_or(1, |next| next as u64))
    }
}
