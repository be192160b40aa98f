//! Brings the indexes, foreign keys and counter of a table into line with its definition.

use super::Session;
use super::definitions::counter_of;
use super::schema_change::unique;
use crate::failure::{Outcome, unsupported};
use catalog::{SameName, TableName};
use postgres_sql::PgTable;
use postgres_sql::ddl::{self, Index, PgAlteration};
use postgres_sql::names::{literal, quote, quote_table, stored};
use sql::literal::hex_utf8;

/// How a new foreign key treats the rows that its table already has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExistingRows {
    Validated,
    Trusted,
}

impl Session {
    pub(super) async fn index_names(&mut self, table: &TableName) -> Outcome<Vec<String>> {
        let sql = "SELECT relname FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid";
        let names = self
            .backend
            .run(&format!(
                "{sql} = {}::regclass",
                literal(&quote_table(table))
            ))
            .await?;
        Ok(names
            .into_iter()
            .flatten()
            .filter(|name| ddl::is_own_index(name))
            .collect())
    }

    /// Drops the foreign keys and indexes that `new` lacks, or whose columns now mean other ones.
    pub(super) async fn drop_constraints(
        &mut self,
        old: &PgTable,
        new: &PgTable,
        alteration: &PgAlteration,
    ) -> Outcome {
        let table = quote_table(&old.name);
        let mut sql = String::new();
        for key in old
            .foreign_keys
            .iter()
            .filter(|key| !new.foreign_keys.contains(key))
        {
            sql += &format!(
                "ALTER TABLE {table} DROP CONSTRAINT IF EXISTS {};",
                quote(&key.name)
            );
        }
        let is_renamed = |column: usize| {
            alteration
                .renamed
                .iter()
                .any(|(from, to)| from != to && to.is_name(&new.columns[column].name))
        };
        let kept = new
            .keys
            .iter()
            .filter(|key| !key.parts.iter().any(|part| is_renamed(part.column)));
        let kept = Vec::from_iter(kept.filter_map(|key| Some(Index::of(new, key)?.name_prefix())));
        for name in self
            .index_names(&old.name)
            .await?
            .iter()
            .filter(|name| !kept.iter().any(|prefix| name.starts_with(prefix)))
        {
            sql += &format!("DROP INDEX {}.{name} CASCADE;", quote(&old.name.database));
        }
        self.backend.run(&sql).await.map(drop)
    }

    /// Gives a table with the right columns its indexes, counter and foreign keys, and stores its definition.
    pub(super) async fn complete(&mut self, table: &PgTable) -> Outcome {
        self.define_collations(table).await?;
        let name = quote_table(&table.name);
        let mut existing = self.index_names(&table.name).await?;
        let mut sql = String::new();
        for index in Index::all(table) {
            if !existing
                .iter()
                .any(|name| name.starts_with(&index.name_prefix()))
            {
                sql += &index.create(table, &unique());
                existing.push(index.name_prefix());
            }
        }
        self.backend.run(&(sql + &ddl::publish(table))).await?;
        let counter = self
            .backend
            .value(&format!("SELECT {}", counter_of(&literal(&name))))
            .await?;
        match (
            table.auto_increment(),
            counter.filter(|counter| !counter.is_empty()),
        ) {
            (Some(column), counter) => {
                let mut lowest = table.next_id;
                if counter.is_none() {
                    self.backend
                        .run(&ddl::create_sequence(table, column, &unique()))
                        .await?;
                    let sql = format!(
                        "SELECT greatest(max({}), 0) + 1::numeric FROM {name}",
                        table.columns[column].quoted()
                    );
                    lowest = lowest.max(
                        self.backend
                            .value(&sql)
                            .await?
                            .and_then(|next| next.parse().ok())
                            .unwrap_or(0),
                    );
                }
                self.advance_ids(&table.name, None, 0, lowest).await?;
            }
            (None, Some(counter)) => drop(
                self.backend
                    .run(&format!("DROP SEQUENCE {counter}"))
                    .await?,
            ),
            (None, None) => {}
        }
        let rows = if self.variables.checks_foreign_keys {
            ExistingRows::Validated
        } else {
            ExistingRows::Trusted
        };
        self.add_foreign_keys(table, rows).await?;
        // A child may be older than its parent, as in a dump, or have lost its key with the parent's index.
        for child in self.children_of(&table.name).await? {
            self.add_foreign_keys(&child, ExistingRows::Trusted).await?;
        }
        Ok(())
    }

    /// Adds the foreign keys that PostgreSQL lacks and whose parents exist.
    async fn add_foreign_keys(&mut self, child: &PgTable, rows: ExistingRows) -> Outcome {
        let validates = rows == ExistingRows::Validated;
        let sql = format!(
            "SELECT conname FROM pg_constraint WHERE conrelid = {}::regclass",
            literal(&quote_table(&child.name))
        );
        let existing = self.backend.run(&sql).await?;
        for key in child
            .foreign_keys
            .iter()
            .filter(|key| !existing.contains(&vec![stored(&key.name)]))
        {
            match self.find_definition(&key.parent).await? {
                Some(parent) => drop(
                    self.backend
                        .run(&ddl::add_foreign_key(child, key, &parent, validates))
                        .await?,
                ),
                None if validates => {
                    return Err(unsupported(format!(
                        "the foreign key {} to {}, which is not on that shard",
                        key.name, key.parent
                    )));
                }
                None => {}
            }
        }
        Ok(())
    }

    /// Creates the key functions of the table's collations, from the dialect shard's weights.
    pub(super) async fn define_collations(&mut self, table: &PgTable) -> Outcome {
        let mut collations = Vec::from_iter(table.collations());
        collations.dedup();
        for collation in collations {
            let exists = format!(
                "SELECT to_regprocedure({}) IS NOT NULL",
                literal(&collation.key("text"))
            );
            if self.backend.value(&exists).await?.as_deref() == Some("t") {
                continue;
            }
            let charset = collation.name.split('_').next().unwrap_or_default();
            let characters = format!(
                "CONVERT({} USING {charset})",
                hex_utf8(collation.repertoire().as_bytes())
            );
            let sql = format!(
                "SELECT HEX(WEIGHT_STRING({characters} COLLATE {}))",
                collation.name
            );
            let rows = self
                .dialect
                .copying(&self.variables.restore)
                .run(&sql)
                .await?
                .text_rows()?;
            let weights = rows
                .iter()
                .flatten()
                .next()
                .and_then(|digits| hex::decode(digits.as_bytes()).ok());
            let functions = weights.and_then(|weights| collation.functions(&weights));
            let functions = functions.ok_or_else(|| {
                unsupported(format!("the collation {} of this server", collation.name))
            })?;
            self.backend
                .run(&format!(
                    "SELECT pg_advisory_xact_lock(hashtextextended('shardwright setup', \
                0)); {functions}"
                ))
                .await?;
        }
        Ok(())
    }
}
