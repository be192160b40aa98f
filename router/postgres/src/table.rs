//! Table definitions, parsed from SHOW CREATE TABLE.

mod column_line;

use crate::Obstacle;
use crate::collation::PgCollation;
use crate::column::{Kind, PgColumn};
use crate::names::{digest, quote_table};
use catalog::{SameName, TableName};
use sql::cursor::Cursor;
use sql::ident::quote_name;
use sql::shown_table::{ShownTable, TableItem, TableItemKind};
use sql::{Flavor, LexMode};

/// The invisible column that identifies the rows of a temporary table.
pub const ROW_NUMBER: &str = "shardwright_row";

/// A column of an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PgKeyPart {
    /// The column's position in the table.
    pub column: usize,
    /// The length of an indexed prefix.
    pub prefix: Option<u32>,
}

/// An index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    /// The name; `PRIMARY` for the primary key.
    pub name: String,
    /// True for the primary key and unique keys.
    pub is_unique: bool,
    /// The columns, in order.
    pub parts: Vec<PgKeyPart>,
}

/// A foreign key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PgForeignKey {
    /// The constraint's name.
    pub name: String,
    /// The child's columns.
    pub columns: Vec<String>,
    /// The parent table.
    pub parent: TableName,
    /// The parent's columns.
    pub referenced: Vec<String>,
    /// The actions ON DELETE and ON UPDATE.
    pub actions: [&'static str; 2],
}

/// A table that PostgreSQL can hold.
#[derive(Debug, Clone, PartialEq)]
pub struct PgTable {
    /// The name.
    pub name: TableName,
    /// The columns, in order.
    pub columns: Vec<PgColumn>,
    /// The indexes.
    pub keys: Vec<Key>,
    /// The foreign keys.
    pub foreign_keys: Vec<PgForeignKey>,
    /// True if a CHECK constraint must be evaluated for every written row.
    pub has_checks: bool,
    /// The AUTO_INCREMENT table option; 0 if there is none.
    pub next_id: u64,
    /// The lines of columns, indexes and CHECK constraints.
    lines: Vec<String>,
    /// The table options, without the AUTO_INCREMENT counter.
    options: String,
    /// The default collation.
    collation: String,
}

impl PgForeignKey {
    /// Parses `CONSTRAINT name FOREIGN KEY ...`; `database` is that of an unqualified parent.
    pub fn parse(cursor: &mut Cursor<'_>, database: &str) -> Option<Self> {
        let name = cursor.eat("CONSTRAINT").then(|| cursor.spelling())??;
        let columns = cursor
            .eat_all(&["FOREIGN", "KEY"])
            .then(|| cursor.name_list())??;
        let parent = cursor.eat("REFERENCES").then(|| cursor.object_name())??;
        let parent = TableName::new(parent.database.as_deref().unwrap_or(database), parent.name);
        let referenced = cursor.name_list()?;
        let mut actions = ["RESTRICT"; 2];
        while cursor.eat("ON") {
            let event = usize::from(cursor.eat_one(&["DELETE", "UPDATE"])? == "UPDATE");
            if cursor.eat("CASCADE") {
                actions[event] = "CASCADE";
            } else if cursor.eat_all(&["SET", "NULL"]) {
                actions[event] = "SET NULL";
            } else if !cursor.eat("RESTRICT") && !cursor.eat_all(&["NO", "ACTION"]) {
                return None;
            }
        }
        Some(Self {
            name,
            columns,
            parent,
            referenced,
            actions,
        })
    }

    /// Returns the constraint in MySQL's syntax, with a qualified parent.
    pub fn clause(&self) -> String {
        let list = |names: &[String]| sql::ident::quote_names(names);
        let events = ["DELETE", "UPDATE"].iter().zip(self.actions);
        let actions = events.filter(|(_, action)| *action != "RESTRICT");
        format!(
            "CONSTRAINT {} FOREIGN KEY ({}) REFERENCES {} ({}){}",
            quote_name(&self.name),
            list(&self.columns),
            self.parent.quoted(),
            list(&self.referenced),
            String::from_iter(actions.map(|(event, action)| format!(" ON {event} {action}")))
        )
    }
}

impl PgTable {
    /// Parses the output of SHOW CREATE TABLE, or of [`Self::body`], with names in backticks.
    ///
    /// # Errors
    /// The table has a feature that PostgreSQL cannot provide exactly.
    pub fn parse(name: &TableName, create: &str) -> Result<Self, Obstacle> {
        let shown = ShownTable::parse(create, Flavor::from_version("8.4.0"))
            .ok_or("a definition that cannot be parsed")?;
        if let Some(engine) = shown.option("ENGINE")
            && !engine.eq_ignore_ascii_case("InnoDB")
        {
            return Err(Obstacle(format!("the storage engine {engine}")));
        }
        if shown.is_versioned() {
            return Err("system versioning".into());
        }
        if shown.partitioning.is_some() {
            return Err("PARTITION BY".into());
        }
        let counter = shown.option("AUTO_INCREMENT").unwrap_or_default();
        let options_start = shown.bytes(shown.item_list.clone()).end;
        let mut table = Self {
            name: name.clone(),
            columns: Vec::new(),
            keys: Vec::new(),
            foreign_keys: Vec::new(),
            has_checks: false,
            next_id: counter.parse().unwrap_or(0),
            lines: Vec::new(),
            options: shown.without_counter().split_off(options_start),
            collation: match shown.option("COLLATE") {
                Some(collation) => collation.to_string(),
                None => column_line::default_collation(shown.option("CHARSET").unwrap_or_default()),
            },
        };
        for item in &shown.items {
            table.add_item(&shown, item)?;
        }
        table.check()?;
        Ok(table)
    }

    fn add_item(&mut self, shown: &ShownTable<'_>, item: &TableItem) -> Result<(), Obstacle> {
        let text = &shown.text[..item.bytes.end];
        let line = &text[item.bytes.start..];
        let tokens = &shown.tokens[item.tokens.clone()];
        let mut cursor = Cursor::new(text.as_bytes(), tokens, LexMode::default());
        match item.kind {
            TableItemKind::ForeignKey => {
                let key = PgForeignKey::parse(&mut cursor, &self.name.database);
                self.foreign_keys
                    .push(key.ok_or("this foreign key action")?);
                return Ok(());
            }
            TableItemKind::Column => {
                let (column, has_check) = column_line::parse(cursor, text, &self.collation)?;
                self.columns.push(column);
                self.has_checks |= has_check;
            }
            TableItemKind::Check => self.has_checks = true,
            TableItemKind::SpecialKey | TableItemKind::Period => {
                let kind = cursor.spelling().unwrap_or_default();
                return Err(Obstacle(format!("a {kind} index")));
            }
            TableItemKind::PrimaryKey | TableItemKind::UniqueKey | TableItemKind::Key => {
                self.add_key(item)?
            }
        }
        self.lines.push(line.to_string());
        Ok(())
    }

    fn add_key(&mut self, key: &TableItem) -> Result<(), Obstacle> {
        let name = key.name.clone();
        let is_unique = key.is_unique_key();
        let parts = key.parts.iter().map(|part| {
            Some(PgKeyPart {
                column: self.position(part.column.as_deref()?)?,
                prefix: part.prefix,
            })
        });
        let parts: Option<Vec<PgKeyPart>> = parts.collect();
        match parts {
            Some(parts) => self.keys.push(Key {
                name,
                is_unique,
                parts,
            }),
            None if is_unique => {
                return Err(Obstacle(format!("the expression in unique key {name}")));
            }
            None => {}
        }
        Ok(())
    }

    /// Checks that PostgreSQL can enforce the unique and foreign keys.
    pub fn check(&self) -> Result<(), Obstacle> {
        for key in self.unique_keys() {
            for column in key.parts.iter().map(|part| &self.columns[part.column]) {
                if let Kind::Text { collation, .. } = &column.kind
                    && !collation.has_key()
                {
                    return Err(Obstacle(format!(
                        "the unique key {} with the collation {} (use utf8mb4_general_ci or utf8mb4_bin)",
                        key.name, collation.name
                    )));
                }
            }
        }
        for key in &self.foreign_keys {
            let mut columns = key.columns.iter().filter_map(|name| self.position(name));
            if columns.any(|n| self.columns[n].kind.collation().is_some()) {
                return Err(Obstacle(format!(
                    "the foreign key {} on a string column",
                    key.name
                )));
            }
        }
        Ok(())
    }

    /// Returns the position of a column.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|c| c.name.is_name(name))
    }

    /// Returns the primary key and the unique keys.
    pub fn unique_keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter(|key| key.is_unique)
    }

    /// Returns the primary key.
    pub fn primary_key(&self) -> Option<&Key> {
        self.keys.iter().find(|key| key.name == "PRIMARY")
    }

    /// Returns the position of the AUTO_INCREMENT column.
    pub fn auto_increment(&self) -> Option<usize> {
        self.columns.iter().position(|c| c.is_auto_increment)
    }

    /// Returns the collations whose functions statements on this table may call.
    pub fn collations(&self) -> impl Iterator<Item = &PgCollation> {
        let all = self.columns.iter().filter_map(|c| c.kind.collation());
        all.filter(|collation| collation.has_key())
    }

    /// Returns the definition after the table's name. PostgreSQL stores it as the table's comment.
    pub fn body(&self) -> String {
        let lines = self.lines.iter().cloned();
        let lines = Vec::from_iter(lines.chain(self.foreign_keys.iter().map(PgForeignKey::clause)));
        format!("(\n  {}\n){}", lines.join(",\n  "), self.options)
    }

    /// Returns the name of a function that exists only while the table has this definition.
    pub(crate) fn version_function(&self) -> String {
        format!("shardwright_sys.version_{}", digest(&self.body()))
    }

    /// Returns a condition that is true, and makes a statement fail if the table has been redefined or
    /// replaced. PostgreSQL resolves it after locking the table, and folds it into a constant.
    pub(crate) fn version_check(&self) -> String {
        format!(
            "{}(NULL::{})",
            self.version_function(),
            quote_table(&self.name)
        )
    }

    /// Returns the statement that creates a temporary table with this name on the dialect shard. With
    /// `next_id`, it is a write's target: it has that AUTO_INCREMENT counter and the column [`ROW_NUMBER`].
    pub fn temporary_table(&self, next_id: Option<u64>) -> String {
        let mut lines = self.lines.clone();
        lines.extend(next_id.map(|_| format!("{ROW_NUMBER} INT NULL INVISIBLE")));
        format!(
            "CREATE TEMPORARY TABLE {} ({}) ENGINE=InnoDB AUTO_INCREMENT={} COLLATE={}",
            self.name.quoted(),
            lines.join(", "),
            next_id.unwrap_or(1),
            self.collation
        )
    }

    /// Returns the CHECK constraints of the table and its columns.
    pub fn checks(&self) -> Vec<&str> {
        self.lines
            .iter()
            .filter_map(|line| Some(line.split_once("CHECK (")?.1))
            .collect()
    }

    /// Returns the table's default collation, which the definitions of its columns leave out.
    pub fn default_collation(&self) -> &str {
        &self.collation
    }

    /// Returns the expression by which an index stores `value`, a value of the key part.
    pub(crate) fn key_expression(&self, part: &PgKeyPart, value: &str) -> String {
        let value = match part.prefix {
            Some(length) => format!("substring({value}, 1, {length})"),
            None => value.to_string(),
        };
        match self.columns[part.column].kind.collation() {
            Some(collation) if collation.has_key() => collation.key(&value),
            _ => value,
        }
    }

    /// Returns the expressions of the primary key for the table alias `alias`; none without such a key.
    pub(crate) fn primary_key_of(&self, alias: &str) -> Vec<String> {
        let parts = self.primary_key().into_iter().flat_map(|key| &key.parts);
        let value = |part: &PgKeyPart| format!("{alias}.{}", self.columns[part.column].quoted());
        parts
            .map(|part| self.key_expression(part, &value(part)))
            .collect()
    }
}
