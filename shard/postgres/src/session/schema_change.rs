//! Schema changes. The dialect shard has already applied a client's statement to its own table of that name,
//! so the table in PostgreSQL is given the definition found there, in one transaction.

use super::Session;
use super::definitions::{counter_of, is_internal};
use crate::failure::{Outcome, unsupported};
use crate::plans;
use crate::request::Request;
use crate::responder::Reply;
use catalog::{SameName, TableName};
use errors::{ClientError, MetadataError, NameError};
use postgres_sql::PgTable;
use postgres_sql::ddl::{self, PgAlteration};
use postgres_sql::names::{digest, literal, quote, quote_table};
use postgres_sql::table::PgForeignKey;
use sql::cursor::Cursor;
use sql::ddl::{CreateTable, Ddl};
use sql::{Lexed, Op};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;
use wire::reply::OkPacket;

/// The database of the shadow tables. Resharding names it in every ALTER TABLE of its own.
const MOVE_DATABASE: &str = "shardwright_move";

/// Returns a suffix that no other name has.
pub(super) fn unique() -> String {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    digest(&format!(
        "{:?} {} {}",
        SystemTime::now(),
        std::process::id(),
        COUNT.fetch_add(1, Ordering::Relaxed)
    ))
}

/// Skips to the clauses of an ALTER TABLE.
fn after_table_name(mut cursor: Cursor<'_>) -> Cursor<'_> {
    while !cursor.at_end() && !cursor.eat("TABLE") {
        cursor.next();
    }
    cursor.eat_all(&["IF", "EXISTS"]);
    cursor.object_name();
    cursor
}

impl Session {
    pub(super) async fn change_schema(
        &mut self,
        request: &Request<'_>,
        lexed: &Lexed,
    ) -> Outcome<Reply> {
        let c = Cursor::new(request.text, &lexed.tokens, self.variables.settings.mode);
        let verb =
            String::from_utf8_lossy(c.peek().map_or(&[], |token| c.bytes(token))).to_uppercase();
        let ddl = sql::ddl::parse(c)
            .and_then(Result::ok)
            .ok_or_else(|| unsupported(format!("this {verb} statement")))?;
        if let Some(done) = self.change_temporary_table(request, lexed, &ddl).await {
            return done;
        }
        if let Ddl::Maintain(tables) = &ddl {
            let note = "PostgreSQL maintains the table itself";
            let row = |name| {
                Ok(vec![
                    self.full_name(name)?.to_string(),
                    verb.to_lowercase(),
                    "note".into(),
                    note.into(),
                ])
            };
            return Ok(Reply::table(
                &["Table", "Op", "Msg_type", "Msg_text"],
                tables.iter().map(row).collect::<Outcome<_>>()?,
            ));
        }
        if !self.is_privileged() {
            return Err(unsupported(format!("this {verb} statement")));
        }
        self.conditions = Some(Vec::new());
        let wait_s = if sql::ddl::has_nowait(c) {
            Some(0)
        } else {
            sql::ddl::lock_wait_seconds(c).map(u64::from)
        };
        self.begin_as_owner(wait_s.unwrap_or(self.variables.lock_wait_s[1]))
            .await?;
        self.apply_ddl(&ddl, c, request).await?;
        plans::forget_all();
        // As on a MySQL server, this also ends LOCK TABLES.
        self.backend.end("COMMIT").await?;
        let warnings = self.conditions.as_ref().map_or(0, Vec::len) as u16;
        Ok(Reply::Ok(OkPacket {
            warnings,
            ..OkPacket::default()
        }))
    }

    /// Starts a transaction with the privileges of the tables' owner, unless LOCK TABLES has started one.
    pub(super) async fn begin_as_owner(&mut self, lock_wait_s: u64) -> Outcome {
        self.backend
            .configure(&self.variables.for_server(lock_wait_s, 0))
            .await?;
        self.backend.begin_implicit().await?;
        self.backend
            .run("SET LOCAL ROLE shardwright_owner")
            .await
            .map(drop)
    }

    /// Runs a statement on the proxy's temporary tables; `None` if it is about other tables.
    async fn change_temporary_table(
        &mut self,
        request: &Request<'_>,
        lexed: &Lexed,
        ddl: &Ddl,
    ) -> Option<Outcome<Reply>> {
        match ddl {
            Ddl::CreateTable(create) if create.temporary => {
                let name = self.full_name(&create.table).ok()?;
                let done = if create.query.is_some() {
                    self.on_tables(request, lexed).await
                } else {
                    self.pass(request).await
                };
                self.temporary_tables.extend(
                    (done.is_ok() && !self.temporary_tables.contains(&name)).then_some(name),
                );
                Some(done)
            }
            Ddl::DropTable {
                tables,
                temporary: true,
                ..
            } => {
                let names =
                    Vec::from_iter(tables.iter().filter_map(|name| self.full_name(name).ok()));
                let done = self.pass(request).await;
                self.temporary_tables.retain(|name| !names.contains(name));
                Some(done)
            }
            Ddl::AlterTable { table, .. }
            | Ddl::CreateIndex { table, .. }
            | Ddl::Truncate(table) => {
                let is_temporary = self.temporary_tables.contains(&self.full_name(table).ok()?);
                if is_temporary {
                    Some(self.pass(request).await)
                } else {
                    None
                }
            }
            _ => None,
        }
    }

    async fn apply_ddl(&mut self, ddl: &Ddl, cursor: Cursor<'_>, request: &Request<'_>) -> Outcome {
        match ddl {
            Ddl::CreateTable(create) => self.create_table(create, request.text).await?,
            Ddl::DropTable {
                tables, if_exists, ..
            } => {
                for name in tables {
                    let name = self.full_name(name)?;
                    match self.find_definition(&name).await? {
                        Some(table) => self.drop_table(&table).await?,
                        None if *if_exists => {}
                        None => {
                            return Err(ClientError::from(NameError::UnknownTables {
                                tables: name.to_string(),
                            })
                            .into());
                        }
                    }
                }
            }
            Ddl::AlterTable { table, .. } => {
                let c = after_table_name(cursor);
                let is_own = self.is_manager()
                    && String::from_utf8_lossy(request.text).contains(MOVE_DATABASE);
                let name = self.full_name(table)?;
                if is_own {
                    self.alter_moving_table(&name, c).await?
                } else {
                    self.alter_table(&name, PgAlteration::of(c)).await?
                }
            }
            Ddl::CreateIndex { table, .. } | Ddl::DropIndex(table) => {
                self.alter_table(&self.full_name(table)?, PgAlteration::default())
                    .await?
            }
            Ddl::RenameTable { pairs, .. } => {
                for (from, to) in pairs {
                    self.rename_table(&self.full_name(from)?, &self.full_name(to)?)
                        .await?;
                }
            }
            Ddl::Truncate(name) => self.truncate(&self.full_name(name)?).await?,
            Ddl::CreateDatabase { name, .. } if name == MOVE_DATABASE => {
                // Temporary tables need their database.
                self.dialect
                    .session()
                    .run(&format!("CREATE DATABASE IF NOT EXISTS {MOVE_DATABASE}"))
                    .await?;
                self.backend.run(&ddl::create_schema(name)).await?;
            }
            Ddl::DropDatabase { name, .. } => drop(
                self.backend
                    .run(&format!("DROP SCHEMA IF EXISTS {} CASCADE", quote(name)))
                    .await?,
            ),
            Ddl::Routine(_) if sql::ddl::trigger(cursor).is_some() && cursor.is_word("CREATE") => {
                return Err(unsupported("triggers"));
            }
            // These exist on the dialect shard. A schema is created with its first table.
            Ddl::CreateDatabase { .. }
            | Ddl::AlterDatabase(_)
            | Ddl::CreateView { .. }
            | Ddl::DropView { .. }
            | Ddl::Routine(_)
            | Ddl::Maintain(_) => {}
        }
        Ok(())
    }

    async fn create_table(&mut self, create: &CreateTable, text: &[u8]) -> Outcome {
        let name = self.full_name(&create.table)?;
        let restore = &self.variables.clone().restore;
        if create.query.is_some() {
            return Err(unsupported("CREATE TABLE ... SELECT"));
        }
        match self.find_definition(&name).await? {
            Some(_) if create.if_not_exists => return Ok(()),
            Some(old) if create.or_replace => self.drop_table(&old).await?,
            Some(_) => {
                return Err(ClientError::from(MetadataError::ObjectExists {
                    what: format!("Table {name}"),
                })
                .into());
            }
            None => {}
        }
        if is_internal(&name) {
            let text = String::from_utf8_lossy(text);
            let body = schema::show_create::table_body(&text);
            let collation = if name.database == MOVE_DATABASE {
                ""
            } else {
                " COLLATE=utf8mb4_bin"
            };
            let create = format!("CREATE TEMPORARY TABLE {} {body}{collation}", name.quoted());
            self.dialect.create(restore, &name, &create);
        }
        let table = self.dialect.definition(restore, &name).await?;
        self.backend.run(&ddl::create_table(&table)).await?;
        self.complete(&table).await
    }

    async fn drop_table(&mut self, table: &PgTable) -> Outcome {
        // The dialect shard has checked the foreign keys that refer to it.
        self.backend
            .run(&format!("DROP TABLE {} CASCADE", quote_table(&table.name)))
            .await
            .map(drop)
    }

    async fn truncate(&mut self, name: &TableName) -> Outcome {
        self.definition(name).await?;
        let is_referenced = self
            .children_of(name)
            .await?
            .iter()
            .any(|child| child.name != *name);
        let table = quote_table(name);
        let counter = counter_of(&literal(&quote_table(name)));
        // Such a table is truncated only with foreign key checks off, which PostgreSQL honors only in DELETE.
        let verb = if is_referenced {
            "DELETE FROM"
        } else {
            "TRUNCATE"
        };
        self.backend
            .run(&format!("{verb} {table}; SELECT setval({counter}, 0)"))
            .await
            .map(drop)
    }

    /// Changes the foreign keys in the stored definitions of the children of `parent`.
    async fn update_children(
        &mut self,
        parent: &TableName,
        change: impl Fn(&mut PgForeignKey),
    ) -> Outcome {
        for mut child in self.children_of(parent).await? {
            let retract = ddl::retract(&child);
            child
                .foreign_keys
                .iter_mut()
                .filter(|key| key.parent == *parent)
                .for_each(&change);
            self.backend.run(&(retract + &ddl::publish(&child))).await?;
        }
        Ok(())
    }

    async fn rename_table(&mut self, from: &TableName, to: &TableName) -> Outcome {
        self.definition(from).await?;
        if self.find_definition(to).await?.is_some() {
            return Err(ClientError::from(MetadataError::ObjectExists {
                what: format!("Table {to}"),
            })
            .into());
        }
        self.update_children(from, |key| key.parent = to.clone())
            .await?;
        // The table must not meet one of its old name in the new schema.
        let passing = format!("shardwright_{}", unique());
        let [old, new] = [from, to].map(|name| quote(&name.database));
        let sql = format!(
            "ALTER TABLE {} RENAME TO {passing}; {} ALTER TABLE {old}.{passing} SET SCHEMA {new}; \
             ALTER TABLE {new}.{passing} RENAME TO {}",
            quote_table(from),
            ddl::create_schema(&to.database),
            quote(&to.table)
        );
        self.backend.run(&sql).await.map(drop)
    }

    async fn alter_table(&mut self, name: &TableName, alteration: PgAlteration) -> Outcome {
        let mut name = name.clone();
        if let Some(to) = alteration
            .new_name
            .as_ref()
            .map(|to| self.full_name(to))
            .transpose()?
            .filter(|to| *to != name)
        {
            self.rename_table(&name, &to).await?;
            name = to;
        }
        // The dialect shard is asked first: its clients may hold locks there while they wait for this table.
        let new = self
            .dialect
            .definition(&self.variables.clone().restore, &name)
            .await?;
        self.redefine(new, alteration).await
    }

    /// Checks that the rows fit the definition `body`, which `statement` will give the table.
    pub(super) async fn try_alter(
        &mut self,
        name: &TableName,
        body: &str,
        statement: &str,
    ) -> Outcome {
        self.refresh_variables().await?;
        let mode = self.variables.settings.mode;
        let lexed =
            Lexed::new(statement.as_bytes(), mode, self.dialect.flavor).map_err(unsupported)?;
        let clauses = after_table_name(Cursor::new(statement.as_bytes(), &lexed.tokens, mode));
        self.begin_as_owner(self.variables.lock_wait_s[1]).await?;
        self.redefine(
            PgTable::parse(name, body).map_err(unsupported)?,
            PgAlteration::of(clauses),
        )
        .await?;
        self.backend.end("ROLLBACK").await
    }

    async fn redefine(&mut self, new: PgTable, alteration: PgAlteration) -> Outcome {
        let name = new.name.clone();
        let changes_columns = self.definition(&name).await?.columns != new.columns;
        let mode = if changes_columns {
            "ACCESS EXCLUSIVE"
        } else {
            "SHARE ROW EXCLUSIVE"
        };
        self.backend
            .run(&format!("LOCK TABLE {} IN {mode} MODE", quote_table(&name)))
            .await?;
        if !alteration.renamed.is_empty() {
            let rename = |column: &mut String| {
                let found = alteration
                    .renamed
                    .iter()
                    .find(|(from, _)| from.is_name(column));
                found.into_iter().for_each(|(_, to)| column.clone_from(to));
            };
            self.update_children(&name, |key| key.referenced.iter_mut().for_each(rename))
                .await?;
        }
        let old = self.definition(&name).await?;
        self.backend.run(&ddl::retract(&old)).await?;
        self.drop_constraints(&old, &new, &alteration).await?;
        self.change_columns(&old, &new, &alteration.origins(&old, &new))
            .await?;
        self.complete(&new).await
    }

    /// Applies one of resharding's statements, which set the counter, or add and drop foreign keys.
    async fn alter_moving_table(&mut self, name: &TableName, mut cursor: Cursor<'_>) -> Outcome {
        let old = self.definition(name).await?;
        let mut new = old.clone();
        let unknown = || unsupported("this ALTER TABLE of a shadow table");
        while !cursor.at_end() {
            if cursor.eat_all(&["DROP", "FOREIGN", "KEY"]) {
                let dropped = cursor.spelling().ok_or_else(unknown)?;
                new.foreign_keys.retain(|key| key.name != dropped);
            } else if cursor.eat("ADD") {
                new.foreign_keys
                    .push(PgForeignKey::parse(&mut cursor, &name.database).ok_or_else(unknown)?);
            } else if cursor.eat("AUTO_INCREMENT") && cursor.eat_op(Op::Eq) {
                let value = cursor
                    .next()
                    .and_then(|token| std::str::from_utf8(cursor.bytes(token)).ok()?.parse().ok());
                new.next_id = value.ok_or_else(unknown)?;
            } else {
                return Err(unknown());
            }
            cursor.eat_op(Op::Comma);
        }
        new.check().map_err(unsupported)?;
        self.backend.run(&ddl::retract(&old)).await?;
        self.drop_constraints(&old, &new, &PgAlteration::default())
            .await?;
        self.complete(&new).await
    }
}
