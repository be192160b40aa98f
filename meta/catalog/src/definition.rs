//! What a table is made of: columns, keys, foreign keys and triggers, as its servers have them.

use crate::model::{KeyColumn, TableName};
use crate::{Catalog, SameName};
use serde::{Deserialize, Serialize};

/// The second name of a primary key that is one whole number.
pub const ROW_ID: &str = "_rowid";

/// A table as its shards define it; the same on each of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TableDefinition {
    /// In the table's order.
    pub columns: Vec<Column>,
    /// The primary key, which is called PRIMARY, among them; by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unique_keys: Vec<UniqueKey>,
    /// By name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign_keys: Vec<ForeignKey>,
    /// By name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Trigger>,
    /// The query of a view, as its server keeps it: with the whole names of its tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub view: Option<String>,
}

/// A column.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Column {
    /// As it is written in the definition; names of columns ignore case.
    pub name: String,
    /// The whole type in lower case, `bigint(20) unsigned` or `enum('a','b')`; values keep their case.
    #[serde(rename = "type")]
    pub data_type: String,
    /// Of texts only; empty for other types.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub collation: String,
    /// NULL may be stored.
    #[serde(default, skip_serializing_if = "is_false")]
    pub nullable: bool,
    /// An SQL expression, strings in quotes; `None` if there is none, or NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
    /// An SQL expression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_update: Option<String>,
    /// Its value is computed by the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generated: Option<Generated>,
    /// Neither `SELECT *` nor an INSERT without a column list has it.
    #[serde(default, skip_serializing_if = "is_false")]
    pub invisible: bool,
    /// AUTO_INCREMENT.
    #[serde(default, skip_serializing_if = "is_false")]
    pub auto_increment: bool,
}

impl Column {
    /// True for a text that may not come back the same from UTF-8: servers store bytes that stand for no
    /// letter of its character set (0x81 of cp1250, 0xE9 of ascii), and convert them to `?`.
    pub fn may_change_in_utf8(&self) -> bool {
        let is_whole = ["utf", "ucs2", "latin1_", "binary"]
            .iter()
            .any(|c| self.collation.starts_with(c));
        let is_text = ["char", "text"]
            .iter()
            .any(|t| self.base_type().ends_with(t));
        is_text && !self.collation.is_empty() && !is_whole
    }

    /// The first word of its type: `bigint` of `bigint(20) unsigned`.
    pub fn base_type(&self) -> &str {
        let mut words = self.data_type.split(|c: char| !c.is_ascii_alphanumeric());
        words.next().unwrap_or_default()
    }
}

/// How a generated column comes to its value.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Generated {
    /// As the server prints it.
    pub expression: String,
    /// STORED rather than VIRTUAL.
    #[serde(default, skip_serializing_if = "is_false")]
    pub stored: bool,
}

/// A unique key, the primary key among them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UniqueKey {
    /// Its name.
    pub name: String,
    /// Columns that it contains whole, in its order.
    pub columns: Vec<String>,
    /// Parts that are no whole column: a prefix `name(10)`, or an expression. Equal parts do not mean equal
    /// columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partial: Vec<String>,
}

impl UniqueKey {
    /// True if the column is in it whole. A prefix does not do: equal prefixes may be of different values.
    pub fn has(&self, column: &str) -> bool {
        self.columns.iter().any(|c| c.is_name(column))
    }

    /// True if it contains a whole sharding key, so that each shard can tell whether a value is unique.
    pub fn has_all(&self, key: &[KeyColumn]) -> bool {
        key.iter().all(|k| self.has(&k.name))
    }
}

/// A foreign key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ForeignKey {
    /// Its name.
    pub name: String,
    /// Columns of its table.
    pub columns: Vec<String>,
    /// The table that it refers to.
    pub table: TableName,
    /// Columns there, one for each.
    pub referred: Vec<String>,
    /// ON UPDATE.
    #[serde(default, skip_serializing_if = "Action::is_restrict")]
    pub on_update: Action,
    /// ON DELETE.
    #[serde(default, skip_serializing_if = "Action::is_restrict")]
    pub on_delete: Action,
}

impl ForeignKey {
    /// True if the server changes rows by it, instead of refusing what would break it.
    pub fn changes_rows(&self) -> bool {
        !(self.on_update.is_restrict() && self.on_delete.is_restrict())
    }
}

/// What happens to rows that refer to one that changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Action {
    /// The change is refused: RESTRICT, and NO ACTION, which is the same to InnoDB.
    #[default]
    Restrict,
    /// They change, or go, too.
    Cascade,
    /// They refer to nothing.
    SetNull,
    /// They get the default.
    SetDefault,
}

/// A trigger; what it does is between it and its server.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Trigger {
    /// Its name.
    pub name: String,
    /// When it runs: `BEFORE INSERT`, `AFTER DELETE`, ...
    pub event: String,
    /// Its text was read, and changes nothing of the session that runs it.
    #[serde(default, skip_serializing_if = "is_false")]
    pub is_harmless: bool,
    /// Its text was read, and it computes columns of its row, refuses it, or uses other rows in ways that are
    /// known, and does nothing else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of_row: Option<OfRow>,
}

impl Trigger {
    /// True if it computes columns of its row, or refuses it, and does nothing else.
    pub fn sees_row_alone(&self) -> bool {
        self.of_row.as_ref().is_some_and(|t| t.others.is_empty())
    }

    /// Its statements on tables, as far as they are known.
    pub fn others(&self) -> &[OtherRows] {
        self.of_row.as_ref().map_or(&[], |t| &t.others)
    }

    /// True if it would see another value in a column of ids than on one server, or give one that is there on
    /// another shard.
    pub fn uses_id(&self, column: &str) -> bool {
        let is_it = |c: &String| c.is_name(column) || c.is_name(ROW_ID);
        self.of_row.as_ref().is_some_and(|of_row| {
            of_row.sets.iter().any(is_it)
                || self.event == "BEFORE INSERT" && of_row.reads.iter().any(is_it)
        })
    }
}

/// What a trigger does whose every word is known, and what makes it elsewhere. Names of columns are in
/// lower case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OfRow {
    /// Columns that it assigns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sets: Vec<String>,
    /// Columns of the new row that it reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reads: Vec<String>,
    /// Its statements on tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<OtherRows>,
    /// Behind FOR EACH ROW.
    #[serde(default)]
    pub body: String,
    /// `user@host`, whose rights it has.
    #[serde(default)]
    pub definer: String,
    /// The settings under which its server reads it.
    #[serde(default)]
    pub sql_mode: String,
    /// Of its texts.
    #[serde(default)]
    pub collation: String,
    /// Its place among those of the same event, from 1.
    #[serde(default)]
    pub order: u32,
}

/// A statement of a trigger on one table of its database. Names of columns are in lower case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OtherRows {
    /// The table.
    pub table: String,
    /// What it does there.
    pub access: RowAccess,
    /// Pairs of a column of that table and one of the trigger's row that are equal in each row that it uses.
    pub equal: Vec<(String, String)>,
    /// Columns that it assigns in rows that are there.
    pub assigns: Vec<String>,
    /// Names in it that are known only if they are columns of the table.
    pub columns: Vec<String>,
}

/// What a statement of a trigger does with rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RowAccess {
    /// SELECT.
    #[default]
    Reads,
    /// INSERT and REPLACE.
    Adds,
    /// UPDATE and DELETE.
    Changes,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde's signature
fn is_false(b: &bool) -> bool {
    !b
}

impl Action {
    fn is_restrict(&self) -> bool {
        *self == Action::Restrict
    }
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Action::Restrict => "RESTRICT",
            Action::Cascade => "CASCADE",
            Action::SetNull => "SET NULL",
            Action::SetDefault => "SET DEFAULT",
        })
    }
}

impl Catalog {
    /// Triggers of sharded tables that use rows of a table, each with its own, which may be that one.
    pub fn triggers_using<'c>(
        &'c self,
        used: &'c TableName,
    ) -> impl Iterator<Item = (&'c TableName, &'c Trigger)> {
        let tables = self.tables.values().filter(|t| t.sharding().is_some());
        let beside = tables.filter(move |t| t.name.database == used.database);
        let all = beside.flat_map(|of| of.definition.triggers.iter().map(|t| (&of.name, t)));
        all.filter(|(_, t)| t.others().iter().any(|o| o.table == used.table))
    }
}

impl TableDefinition {
    /// True for a table that is known to have none; of some, earlier versions kept the columns' names alone.
    pub fn lacks_primary_key(&self) -> bool {
        let is_whole = self.columns.iter().any(|c| !c.data_type.is_empty());
        is_whole && self.view.is_none() && self.unique_keys.iter().all(|k| k.name != "PRIMARY")
    }

    /// What earlier versions knew of a table: the columns that an INSERT without a list fills.
    pub fn of_names<N: Into<String>>(names: impl IntoIterator<Item = N>) -> TableDefinition {
        let column = |name: N| Column {
            name: name.into(),
            ..Column::default()
        };
        TableDefinition {
            columns: names.into_iter().map(column).collect(),
            ..TableDefinition::default()
        }
    }

    /// False while only names of columns are known: nobody has read the table since an earlier version
    /// made it.
    pub fn is_whole(&self) -> bool {
        let mut columns = self.columns.iter();
        !self.columns.is_empty() && columns.all(|c| !c.data_type.is_empty())
    }

    /// True if a trigger sees new rows before the server checks them.
    pub fn sees_new_rows(&self) -> bool {
        self.triggers.iter().any(|t| t.event == "BEFORE INSERT")
    }

    /// A column by name.
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|c| c.name.is_name(name))
    }

    /// Columns that an INSERT without a list fills, and `SELECT *` gives, in order.
    pub fn visible(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|c| !c.invisible)
    }

    /// Their names.
    pub fn visible_names(&self) -> Vec<String> {
        self.visible().map(|c| c.name.clone()).collect()
    }
}
