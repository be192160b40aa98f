//! What a change of a table's definition does to its rows: whether they can fail to fit, collide in a key, or
//! lose information.

use crate::collation_weights::charset_of;
use catalog::column_type::TypeParts;
use catalog::definition::{Column, Generated, IndexedColumn, TableDefinition, UniqueKey};
use catalog::global_index::Uniqueness;
use catalog::{SameName, Table};
use router::StatementFlags;
use sql::ddl::AlterAction;
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};

/// Two definitions of a table, and the columns that they share.
#[derive(Debug, Clone)]
pub struct DefinitionChange<'d> {
    /// The definition that rows come from.
    pub from: &'d TableDefinition,
    /// The definition that rows go to.
    pub to: &'d TableDefinition,
    /// Each column of `to` whose values are copied, after the column of `from` that has them.
    pub copied: Vec<(&'d Column, &'d Column)>,
}

/// How the rows with a given primary key are found after a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyFit {
    /// The key has the same values in the same order.
    Same,
    /// The key has the same strings, but compares and sorts them differently.
    Recollated,
}

/// Returns the old and the new name of each column that an ALTER TABLE retains.
pub fn retained_columns(
    before: &TableDefinition,
    actions: &[AlterAction],
    dropped: &[String],
) -> Vec<(String, String)> {
    let new_name = |old: &String| {
        let renamed = actions.iter().find_map(|action| match action {
            AlterAction::Renamed { column, name } if column.is_name(old) => Some(name),
            _ => None,
        });
        (old.clone(), renamed.unwrap_or(old).clone())
    };
    let names = before.columns.iter().map(|c| &c.name);
    let retained = names.filter(|name| !dropped.iter().any(|d| d.is_name(name)));
    retained.map(new_name).collect()
}

fn is_integer(c: &Column) -> bool {
    TypeParts::of(c).integer_bounds().is_some() && !c.data_type.contains("zerofill")
}

/// True for types that store strings without padding: `suffix` is `text` or `blob`.
fn is_varying(c: &Column, varying: &str, suffix: &str) -> bool {
    c.base_type() == varying || c.base_type().ends_with(suffix)
}

/// Returns true if each value is either stored unchanged in the other column or refused, in both directions.
pub fn is_exact(old: &Column, new: &Column) -> bool {
    let both = |is: &dyn Fn(&Column) -> bool| is(old) && is(new);
    let is_base = |base: &str| both(&|c| c.base_type() == base);
    old.data_type == new.data_type
        || both(&is_integer)
        || both(&|c| is_varying(c, "varchar", "text"))
        || both(&|c| is_varying(c, "varbinary", "blob"))
        || is_base("char")
        || is_base("enum")
        || is_base("decimal") && TypeParts::of(old).second == TypeParts::of(new).second
}

/// Returns true if values also keep their bytes and compare as before.
fn is_equivalent(a: &Column, b: &Column) -> bool {
    is_exact(a, b) && a.collation == b.collation
}

/// Returns true if `to` accepts every value of `from`.
fn is_widened(from: &Column, to: &Column) -> bool {
    let old = TypeParts::of(from);
    let new = TypeParts::of(to);
    let members = from.data_type.strip_suffix(')').unwrap_or(&from.data_type);
    let is_appended = |rest: &str| rest.starts_with([',', ')']);
    let is_wider = match new.base {
        "varchar" | "varbinary" => old.base == new.base && old.first <= new.first,
        "enum" | "set" => to.data_type.strip_prefix(members).is_some_and(is_appended),
        _ if is_integer(from) && is_integer(to) => crate::key::preserves_integer_range(from, to),
        _ => from.data_type == to.data_type,
    };
    is_wider && from.collation == to.collation && (to.nullable || !from.nullable)
}

/// Returns true if INSERT ... SELECT is known to convert values as ALTER TABLE does. Often it does not: it
/// rounds strings that become integers, and MariaDB silently shortens a BLOB or TEXT that is too long.
pub fn converts_alike(from: &Column, to: &Column) -> bool {
    let nullable = Column {
        nullable: true,
        ..to.clone()
    };
    is_widened(from, &nullable)
        || is_integer(from) && is_integer(to)
        || from.base_type() == "decimal" && to.base_type() == "decimal"
}

/// Returns the value that ALTER TABLE gives a new NOT NULL column without a default, as SQL; `None` if that
/// depends on the server.
pub fn implicit_default(column: &Column) -> Option<&'static str> {
    match column.base_type() {
        _ if is_integer(column) => Some("0"),
        "decimal" | "float" | "double" | "bit" => Some("0"),
        "char" | "varchar" | "binary" | "varbinary" | "set" => Some("''"),
        base if base.ends_with("text") || base.ends_with("blob") => Some("''"),
        "enum" => Some("1"),
        _ => None,
    }
}

/// Returns true if a column's default is the current time, with the column's own precision.
pub fn defaults_to_now(column: &Column) -> bool {
    let default = column
        .default
        .as_deref()
        .unwrap_or_default()
        .to_ascii_lowercase();
    let digits = default
        .strip_prefix("current_timestamp")
        .map(|rest| rest.trim_matches(['(', ')']));
    let precision = TypeParts::of(column).first.map(|digits| digits.to_string());
    matches!(column.base_type(), "datetime" | "timestamp")
        && digits == Some(&precision.unwrap_or_default())
}

impl<'d> DefinitionChange<'d> {
    /// Pairs the columns by their names in `from` and in `to`. Generated columns of `to` are not copied.
    pub fn new<'n>(
        from: &'d TableDefinition,
        to: &'d TableDefinition,
        names: impl Iterator<Item = (&'n String, &'n String)>,
    ) -> Self {
        let pairs = names.filter_map(|(old, new)| from.column(old).zip(to.column(new)));
        let copied = pairs.filter(|(_, new)| new.generated.is_none()).collect();
        Self { from, to, copied }
    }

    /// Returns the same change in the opposite direction.
    pub fn reversed(&self) -> DefinitionChange<'d> {
        let names = self.copied.iter().map(|(old, new)| (&new.name, &old.name));
        DefinitionChange::new(self.to, self.from, names)
    }

    /// Returns the column that gets the values of the old column `name`, after that column.
    pub fn pair(&self, name: &str) -> Option<(&'d Column, &'d Column)> {
        self.copied
            .iter()
            .copied()
            .find(|(old, _)| old.name.is_name(name))
    }

    /// Returns the stored columns of `to` that get no values from `from`.
    pub fn added(&self) -> impl Iterator<Item = &'d Column> {
        let is_copied = |c: &Column| self.copied.iter().any(|(_, new)| new.name == c.name);
        let stored = self.to.columns.iter().filter(|c| c.generated.is_none());
        stored.filter(move |c| !is_copied(c))
    }

    /// Returns the added columns that need a value because they have no default.
    pub fn added_without_default(&self) -> impl Iterator<Item = &'d Column> {
        self.added().filter(|c| !c.nullable && c.default.is_none())
    }

    /// Returns true if the values of a generated column may change.
    pub fn changes_generated_columns(&self) -> bool {
        let mut generated = self.to.columns.iter().filter(|c| c.generated.is_some());
        generated.any(|c| self.from.column(&c.name) != Some(c))
    }

    /// Returns true if an added column has a default that is computed for each row.
    pub fn computes_defaults(&self) -> bool {
        let is_constant = |default: &str| {
            default.starts_with('\'') || default.starts_with("b'") || default.parse::<f64>().is_ok()
        };
        self.added()
            .any(|c| c.default.as_deref().is_some_and(|d| !is_constant(d)))
    }

    /// Returns true if the default of an added column reads the clock, other than by [`defaults_to_now`].
    pub fn computes_with_clock(&self) -> bool {
        let others = self.added().filter(|column| !defaults_to_now(column));
        others
            .filter_map(|column| column.default.as_deref())
            .any(|default| {
                let text = default.as_bytes();
                let lexed = Lexed::new(text, LexMode::default(), Flavor::default());
                lexed.is_ok_and(|lexed| StatementFlags::of(text, &lexed.tokens).clock)
            })
    }

    /// Returns true if a row may not fit the new definition. CHECK constraints are not considered.
    pub fn can_fail(&self) -> bool {
        self.copied.iter().any(|(old, new)| !is_widened(old, new))
            || self.computes_defaults()
            || self.changes_generated_columns()
            || self.may_collide()
    }

    /// Returns true if two rows may be equal in a unique key of the new definition.
    pub fn may_collide(&self) -> bool {
        let mut keys = self.to.unique_keys.iter();
        keys.any(|new| {
            !self
                .from
                .unique_keys
                .iter()
                .any(|old| self.implies(old, new))
        })
    }

    /// Returns the names of the global unique keys of `new` in which rows of `old` may be equal.
    pub fn unproven_keys(&self, old: &Table, new: &Table) -> Vec<String> {
        let is_enforced = |key: &&UniqueKey| old.uniqueness(key) != Uniqueness::Trusted;
        let enforced = old.definition.unique_keys.iter().filter(is_enforced);
        let keys = new.indexed_keys();
        let unproven = keys.filter(|new| !enforced.clone().any(|old| self.implies(old, new)));
        unproven.map(|key| key.name.clone()).collect()
    }

    /// Returns true if rows that differ in the `old` key also differ in the `new` one.
    pub fn implies(&self, old: &UniqueKey, new: &UniqueKey) -> bool {
        let is_retained = |part: IndexedColumn<'_>| {
            self.equivalent(part.name).is_some_and(|name| {
                new.parts()
                    .any(|other| other == IndexedColumn { name, ..part })
            })
        };
        let is_unchanged = || self.copied.iter().all(|(a, b)| is_equivalent(a, b));
        (!old.has_expression() || old.partial == new.partial && is_unchanged())
            && old.parts().all(is_retained)
    }

    /// Returns the name of the new column that has the same values as the old column `name`.
    fn equivalent(&self, name: &str) -> Option<&'d str> {
        if let Some((old, new)) = self.pair(name) {
            return is_equivalent(old, new).then_some(new.name.as_str());
        }
        let is_unchanged = |old: &Column| match old.generated {
            Some(_) => self.to.column(&old.name) == Some(old),
            None => self.pair(&old.name).is_some_and(|(_, new)| new == old),
        };
        let mut inputs = self.from.with_base_columns(&[name.to_string()]).into_iter();
        inputs
            .all(is_unchanged)
            .then_some(self.to.column(name)?.name.as_str())
    }

    /// Returns true if no value changes its text form, so that old and new rows can be compared directly.
    pub fn keeps_text(&self) -> bool {
        self.copied.iter().all(|(a, b)| {
            let is_varying = is_varying(a, "varchar", "text") || is_varying(a, "varbinary", "blob");
            a.collation == b.collation
                && (a.data_type == b.data_type || is_exact(a, b) && (is_integer(a) || is_varying))
        })
    }

    /// Returns true if new values may depend on the session's time zone.
    pub fn depends_on_time_zone(&self) -> bool {
        let is_timestamp = |c: &Column| c.base_type() == "timestamp";
        let reads_timestamp = |g: &Generated| {
            let mut timestamps = self.to.columns.iter().filter(|c| is_timestamp(c));
            let is_read = |c: &Column| g.expression.contains(&quote_name(&c.name));
            g.stored && (timestamps.any(is_read) || g.expression.contains("unix"))
        };
        let mut generated = self.to.columns.iter().filter_map(|c| c.generated.as_ref());
        self.copied
            .iter()
            .any(|(a, b)| is_timestamp(a) != is_timestamp(b))
            || self.computes_defaults()
            || generated.any(reads_timestamp)
    }

    /// Returns true if every stored value survives the change, and new rows can be converted back.
    pub fn is_reversible(&self) -> bool {
        let mut stored = self.from.columns.iter().filter(|c| c.generated.is_none());
        stored.all(|c| self.pair(&c.name).is_some_and(|(a, b)| is_exact(a, b)))
            && self.copied.iter().all(|(old, _)| old.generated.is_none())
            && self.reversed().key_fit().is_ok()
    }

    /// Checks that the old primary key still finds a row through an index. The error says why it does not.
    pub fn key_fit(&self) -> Result<KeyFit, &'static str> {
        let primary = self.from.unique_keys.iter().find(|k| k.name == "PRIMARY");
        let columns = &primary.ok_or("the table has no primary key")?.columns;
        let starts_alike = |key: &UniqueKey| {
            let mut pairs = key.columns.iter().zip(columns);
            key.partial.is_empty() && pairs.all(|(a, b)| a.is_name(b))
        };
        if !self.to.unique_keys.iter().any(starts_alike) {
            return Err("no new unique key starts with the columns of the old primary key");
        }
        let mut fit = KeyFit::Same;
        for name in columns {
            let pair = self.pair(name).filter(|(a, b)| a.name.is_name(&b.name));
            let (old, new) = pair.ok_or("a primary key column is dropped or renamed")?;
            if !is_exact(old, new) || old.base_type() == "enum" && old.data_type != new.data_type {
                return Err("a primary key column gets another kind of type");
            }
            let charsets = [old, new].map(|c| charset_of(&c.collation));
            if charsets[0] != charsets[1] && charsets[1] != Some("utf8mb4") {
                return Err("a primary key column gets a character set other than utf8mb4");
            }
            if old.collation != new.collation {
                fit = KeyFit::Recollated;
            }
        }
        Ok(fit)
    }
}
