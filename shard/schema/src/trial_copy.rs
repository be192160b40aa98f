//! A hidden copy of a table, on which an ALTER TABLE can be tried with or without the table's rows.

use crate::{exact_definition, read, show_create};
use catalog::{Table, TableDefinition, TableName};
use errors::number::ER_TABLEACCESS_DENIED_ERROR;
use router::plan::ddl::validation::TrialCopy;
use shard::{ServerConn, ShardError};
use sql::Flavor;
use sql::cursor::Cursor;
use sql::ddl::AlterClauses;
use sql::literal::quote_string;
use sql::shown_table::{ShownTable, TableItemKind};

/// What the account that alters a copy needs on it.
const PRIVILEGES: &str = "ALTER, CREATE, DROP, INDEX, INSERT";

/// An ALTER TABLE, CREATE INDEX or DROP INDEX, and the copy of its table. The table's DDL lock protects it.
#[derive(Clone, Copy)]
pub struct AlterTrial<'a> {
    /// The table.
    pub table: &'a Table,
    /// The name of the copy.
    pub copy: &'a TableName,
    /// The statement.
    pub text: &'a [u8],
    /// The statement's first token.
    pub start: Cursor<'a>,
    /// The statement's clauses.
    pub clauses: &'a AlterClauses,
}

/// The definition of a copy after its ALTER TABLE.
#[derive(Debug, Clone)]
pub struct AlteredCopy {
    /// The definition, with the table's current foreign keys and triggers.
    pub definition: TableDefinition,
    /// CREATE TABLE after the table name, without foreign keys.
    pub create: String,
}

/// Creates `copy` without rows, in place of one that a crash may have left behind.
pub async fn create_copy(
    manager: &mut ServerConn,
    table: &TableName,
    copy: &TableName,
) -> Result<(), ShardError> {
    let like = format!("CREATE TABLE {} LIKE {}", copy.quoted(), table.quoted());
    match manager.run(&like).await {
        Err(ShardError::Server { .. }) => {
            drop_copy(manager, copy).await?;
            manager.run(&like).await.map(drop)
        }
        created => created.map(drop),
    }
}

/// Creates `copy` without rows, with the definition of another shard's altered copy.
pub async fn create_altered_copy(
    manager: &mut ServerConn,
    copy: &TableName,
    altered: &AlteredCopy,
) -> Result<(), ShardError> {
    drop_copy(manager, copy).await?;
    let create = format!("CREATE TABLE {} {}", copy.quoted(), altered.create);
    manager.run(&create).await.map(drop)
}

/// Drops a copy, if it exists.
pub async fn drop_copy(manager: &mut ServerConn, copy: &TableName) -> Result<(), ShardError> {
    let sql = format!("DROP TABLE IF EXISTS {}", copy.quoted());
    manager.run(&sql).await.map(drop)
}

/// Reads the definition of a copy of `table`.
pub async fn describe_copy(
    manager: &mut ServerConn,
    table: &Table,
    copy: &TableName,
) -> Result<AlteredCopy, ShardError> {
    let found = read::table(manager, copy).await?;
    let create = exact_definition::definition(manager, copy).await?;
    let create = show_create::body_of(&create, &copy.table);
    let Some((found, create)) = found.zip(create) else {
        return Err(manager.broken(format!("the definition of {copy} could not be read")));
    };
    // MySQL names CHECK constraints after their table.
    let [copied, own] =
        [copy, &table.name].map(|t| format!("`{}_chk_", t.table.replace('`', "``")));
    Ok(AlteredCopy {
        definition: TableDefinition {
            foreign_keys: table.definition.foreign_keys.clone(),
            triggers: table.definition.triggers.clone(),
            ..found.definition
        },
        create: create.replace(&copied, &own),
    })
}

/// Returns the name and the condition of each CHECK constraint of a table.
async fn checks_of(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Vec<(String, String)>, ShardError> {
    let create = exact_definition::rounded_definition(conn, table).await?;
    let Some(shown) = ShownTable::parse(&create, Flavor::from_version(&conn.version)) else {
        return Ok(Vec::new());
    };
    let checks = shown
        .items
        .iter()
        .filter(|item| item.kind == TableItemKind::Check);
    let named = checks.filter_map(|item| {
        let condition = shown.find_word(item, "CHECK")?..item.tokens.end;
        Some((item.name.clone(), shown.slice(condition)))
    });
    Ok(named.collect())
}

impl AlterTrial<'_> {
    /// Runs the statement on the copy. `user` has the client's privileges and session settings, and `manager`
    /// the management account's. A server's error has the table's own names.
    pub async fn run(
        &self,
        user: &mut ServerConn,
        manager: &mut ServerConn,
    ) -> Result<(), ShardError> {
        let keys = self.table.definition.foreign_keys.iter();
        let copy = TrialCopy {
            name: self.copy.quoted(),
            foreign_keys: keys.map(|key| key.name.clone()).collect(),
            checks: self.renamed_checks(manager).await?,
        };
        let sql = copy.statement(self.text, self.start, self.clauses);
        let sql = String::from_utf8_lossy(&sql);
        let mut done = user.run(&sql).await.map(drop);
        if matches!(&done, Err(ShardError::Server { err, .. }) if err.code == ER_TABLEACCESS_DENIED_ERROR)
        {
            done = self.run_with_grant(user, manager, &sql).await;
        }
        if let Err(ShardError::Server { err, .. }) = &mut done {
            for (own, copied) in &copy.checks {
                err.message = err
                    .message
                    .replace(&format!("'{copied}'"), &format!("'{own}'"));
            }
            err.message = err
                .message
                .replace(&self.copy.table, &self.table.name.table);
        }
        done
    }

    /// Pairs the names of the table's CHECK constraints with those that MySQL has generated for the copy.
    async fn renamed_checks(
        &self,
        manager: &mut ServerConn,
    ) -> Result<Vec<(String, String)>, ShardError> {
        if Flavor::from_version(&manager.version).mariadb {
            return Ok(Vec::new());
        }
        let mut copied = checks_of(manager, self.copy).await?;
        let mut pairs = Vec::new();
        if !copied.is_empty() {
            for (name, condition) in checks_of(manager, &self.table.name).await? {
                let same = copied.iter().position(|(_, other)| *other == condition);
                pairs.extend(same.map(|at| (name, copied.remove(at).0)));
            }
        }
        Ok(pairs)
    }

    /// Runs `sql` for a user whose privileges are on the table alone.
    async fn run_with_grant(
        &self,
        user: &mut ServerConn,
        manager: &mut ServerConn,
        sql: &str,
    ) -> Result<(), ShardError> {
        let current = user
            .rows_of("SELECT CURRENT_USER()")
            .await?
            .concat()
            .concat();
        let Some((name, host)) = current.rsplit_once('@') else {
            return Err(user.broken("the current account has no host"));
        };
        let account = format!("{}@{}", quote_string(name), quote_string(host));
        let privileges = format!("{PRIVILEGES} ON {}", self.copy.quoted());
        manager
            .run(&format!("GRANT {privileges} TO {account}"))
            .await?;
        let done = user.run(sql).await;
        // The synchronization of accounts may have revoked them already, and does so otherwise.
        let _ = manager
            .run(&format!("REVOKE {privileges} FROM {account}"))
            .await;
        done.map(drop)
    }
}
