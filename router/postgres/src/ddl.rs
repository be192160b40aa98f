//! The PostgreSQL statements that give a table a definition. Defaults, ranges and CHECK constraints are not
//! among them: every write has been evaluated before it arrives.

use crate::PgTable;
use crate::column::Kind;
use crate::names::{digest, literal, quote, quote_table};
use crate::table::{Key, PgForeignKey};
use catalog::SameName;
use sql::cursor::Cursor;
use sql::{ObjectName, Op};

/// The start of the names of indexes and sequences, which share a namespace with the tables.
const PREFIX: &str = "shardwright_";

/// What an ALTER TABLE does that its result does not show.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PgAlteration {
    /// The old and the new names of columns.
    pub renamed: Vec<(String, String)>,
    /// The dropped columns. A new column may have the same name.
    pub dropped: Vec<String>,
    /// The table's new name.
    pub new_name: Option<ObjectName>,
}

impl PgAlteration {
    /// Reads the clauses after the table's name.
    pub fn of(mut cursor: Cursor<'_>) -> Self {
        let mut out = Self::default();
        while !cursor.at_end() {
            out.read_clause(&mut cursor);
            while !cursor.at_end() && !cursor.eat_op(Op::Comma) {
                if !cursor.is_op(Op::LParen) || cursor.skip_group().is_none() {
                    cursor.next();
                }
            }
        }
        out
    }

    fn read_clause(&mut self, cursor: &mut Cursor<'_>) -> Option<()> {
        if cursor.eat("WAIT") {
            cursor.next();
        }
        cursor.eat("NOWAIT");
        let verb = cursor.eat_one(&["CHANGE", "RENAME", "DROP"])?;
        let others = ["INDEX", "KEY", "PRIMARY", "FOREIGN", "CONSTRAINT", "CHECK"];
        cursor.eat_one(&others).is_none().then_some(())?;
        let is_column = cursor.eat("COLUMN");
        cursor.eat_all(&["IF", "EXISTS"]);
        match verb {
            "DROP" => self.dropped.push(cursor.spelling()?),
            "RENAME" if !is_column => {
                cursor.eat_one(&["TO", "AS"]);
                self.new_name = cursor.object_name();
            }
            _ => {
                let old = cursor.spelling()?;
                cursor.eat("TO");
                self.renamed.push((old, cursor.spelling()?));
            }
        }
        Some(())
    }

    /// Returns for each column of `new` the position of the column of `old` that it was.
    pub fn origins(&self, old: &PgTable, new: &PgTable) -> Vec<Option<usize>> {
        let origin = |name: &str| {
            let renamed = self.renamed.iter().filter(|(_, to)| to.is_name(name));
            let mut gone = self
                .dropped
                .iter()
                .chain(self.renamed.iter().map(|(from, _)| from));
            let kept = || {
                old.position(name)
                    .filter(|_| !gone.any(|gone| gone.is_name(name)))
            };
            renamed
                .filter_map(|(from, _)| old.position(from))
                .next()
                .or_else(kept)
        };
        new.columns
            .iter()
            .map(|column| origin(&column.name))
            .collect()
    }
}

/// Returns the statements that create a table without indexes and foreign keys.
pub fn create_table(table: &PgTable) -> String {
    let columns = table.columns.iter().map(|c| {
        format!(
            "{} {}{}",
            c.quoted(),
            c.kind.stored_type(),
            if c.is_nullable { "" } else { " NOT NULL" }
        )
    });
    let schema = create_schema(&table.name.database);
    let name = quote_table(&table.name);
    format!(
        "{schema} CREATE TABLE {name} ({}); GRANT SELECT, INSERT, UPDATE, DELETE ON {name} TO \
         shardwright_rows;",
        Vec::from_iter(columns).join(", ")
    )
}

/// Returns the statements that create a database's schema unless it exists.
pub fn create_schema(database: &str) -> String {
    let schema = quote(database);
    format!(
        "CREATE SCHEMA IF NOT EXISTS {schema}; GRANT USAGE ON SCHEMA {schema} TO shardwright_rows;"
    )
}

/// Returns the statements that store the definition and create its version function.
pub fn publish(table: &PgTable) -> String {
    let name = quote_table(&table.name);
    format!(
        "COMMENT ON TABLE {name} IS {}; CREATE FUNCTION {}({name}) RETURNS boolean LANGUAGE sql IMMUTABLE \
         PARALLEL SAFE AS 'SELECT true';",
        literal(&table.body()),
        table.version_function()
    )
}

/// Returns the statement that invalidates everything that was translated for this definition.
pub fn retract(table: &PgTable) -> String {
    format!(
        "DROP FUNCTION IF EXISTS {}({});",
        table.version_function(),
        quote_table(&table.name)
    )
}

/// Returns the statements that create the counter of an AUTO_INCREMENT column. `unique` ends its name.
pub fn create_sequence(table: &PgTable, column: usize, unique: &str) -> String {
    let name = format!("{}.{PREFIX}ids_{unique}", quote(&table.name.database));
    format!(
        "CREATE SEQUENCE {name} MINVALUE 0 OWNED BY {}.{}; GRANT ALL ON {name} TO shardwright_rows; \
         SELECT setval({}, 0);",
        quote_table(&table.name),
        table.columns[column].quoted(),
        literal(&name)
    )
}

/// An index in PostgreSQL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Index {
    is_unique: bool,
    columns: String,
}

impl Index {
    /// Returns `None` for an index that no translated statement could use.
    pub fn of(table: &PgTable, key: &Key) -> Option<Self> {
        let mut columns = Vec::new();
        for part in &key.parts {
            let column = &table.columns[part.column];
            let is_comparable =
                !matches!(&column.kind, Kind::Text { collation, .. } if !collation.has_key());
            if !key.is_unique && (part.prefix.is_some() || !is_comparable) {
                break;
            }
            let nulls = if column.is_nullable {
                " NULLS FIRST"
            } else {
                ""
            };
            columns.push(format!(
                "({}){nulls}",
                table.key_expression(part, &column.quoted())
            ));
        }
        (!columns.is_empty()).then(|| Self {
            is_unique: key.is_unique,
            columns: columns.join(", "),
        })
    }

    /// Returns the indexes of a table.
    pub fn all(table: &PgTable) -> impl Iterator<Item = Self> {
        table.keys.iter().filter_map(|key| Self::of(table, key))
    }

    /// Returns the start of the index's name, which follows from its definition.
    pub fn name_prefix(&self) -> String {
        format!(
            "{PREFIX}{}_",
            digest(&format!("{} {}", self.is_unique, self.columns))
        )
    }

    /// Returns the statement that creates the index. `unique` ends its name.
    pub fn create(&self, table: &PgTable, unique: &str) -> String {
        let kind = if self.is_unique { "UNIQUE " } else { "" };
        format!(
            "CREATE {kind}INDEX {}{unique} ON {} ({});",
            self.name_prefix(),
            quote_table(&table.name),
            self.columns
        )
    }
}

/// Returns true for the name of an index that [`Index::create`] has created. Others belong to the DBA.
pub fn is_own_index(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Returns the statement that adds a foreign key, which checks the existing rows if `validates`.
pub fn add_foreign_key(
    child: &PgTable,
    key: &PgForeignKey,
    parent: &PgTable,
    validates: bool,
) -> String {
    let list = |table: &PgTable, names: &[String]| {
        let stored = |name: &String| {
            table
                .position(name)
                .map_or(quote(name), |n| table.columns[n].quoted())
        };
        Vec::from_iter(names.iter().map(stored)).join(", ")
    };
    format!(
        "ALTER TABLE {} ADD CONSTRAINT {} FOREIGN KEY ({}) REFERENCES {} ({}) ON DELETE {} ON UPDATE {}{};",
        quote_table(&child.name),
        quote(&key.name),
        list(child, &key.columns),
        quote_table(&parent.name),
        list(parent, &key.referenced),
        key.actions[0],
        key.actions[1],
        if validates { "" } else { " NOT VALID" }
    )
}
