//! What an ALTER TABLE does to rows and keys: exactly if a server has derived the new definition, and
//! otherwise at worst, by its text. No I/O.

use super::AlterRequest;
use crate::failure::DdlResult;
use crate::plan::alter::RowRisks;
use crate::plan::shard_statement::Resend;
use catalog::definition::{Column, Trigger, UniqueKey};
use catalog::global_index::Uniqueness;
use catalog::{Catalog, KeyColumn, SameName, Table, TableDefinition};
use errors::DdlError;
use router::parse::tokens::is_word;
use router::plan::ddl::alter::check_not_used_by_triggers;
use schema::definition_change::{DefinitionChange, implicit_default};
use schema::key::{altered_key_type, preserves_integer_range};
use sql::ddl::AlterAction;
use sql::ident::name_of;
use sql::{Op, Token, TokenKind};

/// Keywords of changes that existing rows can violate.
const DATA_DEPENDENT_KEYWORDS: [&str; 9] = [
    "MODIFY",
    "CHANGE",
    "UNIQUE",
    "PRIMARY",
    "CHECK",
    "CONVERT",
    "NOT",
    "GENERATED",
    "AS",
];
/// Keywords of changes that remove rows, which is not visible in the table definition.
const ROW_REMOVING_KEYWORDS: [&str; 4] = ["IGNORE", "TRUNCATE", "DISCARD", "IMPORT"];

/// What a statement does.
#[derive(Debug, Clone, Copy)]
pub(super) struct AlterEffect {
    pub rows: RowRisks,
    /// Rows could be on the wrong shard after a change in place.
    pub moves_rows: bool,
    pub resend: Resend,
}

/// What becomes of a sharding key column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyChange {
    /// Proxies route correctly by the old and by the new definition.
    Harmless,
    /// Existing rows stay, but new ones must be routed by the definition that their shard has.
    ForNewRows,
    MovesRows,
}

impl AlterRequest<'_> {
    /// Returns true if the statement computes values: `DEFAULT (1 / a)` or `INDEX ((1 / a))`.
    fn computes(&self) -> bool {
        let opens = |t: &Token| t.kind == TokenKind::Op(Op::LParen);
        let computes = |w: &[Token]| {
            opens(&w[1]) && (opens(&w[0]) || is_word(self.text.text, w[0], b"DEFAULT"))
        };
        self.text.tokens.windows(2).any(computes)
    }

    /// Returns true if a row may belong to no native partition afterwards.
    fn repartitions(&self) -> bool {
        self.text.has_word("PARTITION") && self.text.has_any_word(&["BY", "REORGANIZE"])
    }

    fn names_column(&self, name: &str) -> bool {
        self.has_action(
            |action| matches!(action, AlterAction::Column(column) if column.is_name(name)),
        )
    }

    /// Returns true if rows may make the statement fail, by its text alone.
    pub(super) fn depends_on_rows(&self) -> bool {
        // A unique key that loses a column remains unique over its other columns.
        let keys = &self.table.definition.unique_keys;
        let is_part = |action: &AlterAction| match action {
            AlterAction::Column(c) => keys.iter().any(|k| k.has(c) || !k.partial.is_empty()),
            _ => false,
        };
        self.text.has_any_word(&DATA_DEPENDENT_KEYWORDS)
            || self.adds_id()
            || self.computes()
            || self.repartitions()
            || self.text.has_word("DROP") && self.has_action(is_part)
    }

    /// Returns true if the statement may change the sharding key.
    pub(super) fn names_sharding_key(&self) -> bool {
        let is_converted = |key: &KeyColumn| {
            matches!(key.kind, catalog::KeyType::Text { .. })
                && self.actions.contains(&AlterAction::Converted)
        };
        let mut key = self
            .table
            .sharding()
            .into_iter()
            .flat_map(|sharding| &sharding.key);
        key.any(|key| self.names_column(&key.name) || is_converted(key))
    }

    /// Returns true if the statement changes a sharding key column, and writes it as `table.column`.
    pub(super) fn qualifies_sharding_key(&self) -> bool {
        let text = self.text;
        let is_key = |name: String| {
            self.table
                .sharding()
                .is_some_and(|s| s.key_index(&name).is_some())
        };
        let is_table = |name: String| name.is_name(&self.table.name.table);
        let is_qualified = |parts: &[Token]| {
            name_of(text.text, parts[0]).is_some_and(is_table)
                && parts[1].kind == TokenKind::Op(Op::Dot)
                && name_of(text.text, parts[2]).is_some_and(is_key)
        };
        self.names_sharding_key() && text.tokens.windows(3).any(is_qualified)
    }

    /// Returns true if the statement may change a column of a key that no single shard can enforce.
    pub(super) fn names_global_key(&self) -> bool {
        let definition = &self.table.definition;
        let columns = self
            .global_keys()
            .flat_map(|key| definition.with_base_columns(&key.part_names()));
        Vec::from_iter(columns)
            .iter()
            .any(|column| self.names_column(&column.name))
    }

    fn global_keys(&self) -> impl Iterator<Item = &UniqueKey> {
        let keys = self.table.definition.unique_keys.iter();
        keys.filter(|key| self.table.uniqueness(key) != Uniqueness::Local)
    }

    /// Returns true if only the new definition shows whether routing and keys still work.
    pub(super) fn needs_definition(&self) -> bool {
        let affects_all = self.text.has_word("ENGINE")
            || self.actions.contains(&AlterAction::Converted)
            || !self.new_keys.is_empty();
        self.table.sharding().is_some()
            && (self.names_sharding_key()
                || self.names_global_key()
                || self.adds_id()
                || self.has_action(|action| matches!(action, AlterAction::UniqueKey(_)))
                || affects_all && self.table.indexed_keys().next().is_some())
    }

    /// Returns true if the statement adds an AUTO_INCREMENT column.
    pub(super) fn adds_id(&self) -> bool {
        self.actions.contains(&AlterAction::AddAutoIncrement)
    }

    /// Returns the columns that exist and become AUTO_INCREMENT.
    pub(super) fn new_ids(&self) -> Vec<String> {
        let new = |action: &AlterAction| match action {
            AlterAction::MakeAutoIncrement { column, .. } => self.table.definition.column(column),
            _ => None,
        };
        let columns = self
            .actions
            .iter()
            .filter_map(new)
            .filter(|column| !column.auto_increment);
        columns.map(|column| column.name.clone()).collect()
    }

    /// Returns true if a new foreign key has a column that only the altered table has.
    fn references_new_column(&self) -> bool {
        let mut columns = self.new_keys.iter().flat_map(|key| &key.columns);
        columns.any(|name| self.table.definition.column(name).is_none() || self.names_column(name))
    }

    /// Returns the effect of a statement whose new definition is unknown.
    pub(super) fn effect_at_worst(&self, checks_foreign_keys: bool) -> AlterEffect {
        let columns = self
            .actions
            .iter()
            .filter(|a| matches!(a, AlterAction::Column(_)))
            .count();
        let frees_name = columns > 0 && self.text.has_any_word(&["DROP", "CHANGE", "RENAME"]);
        let may_reuse_name = frees_name && (columns > 1 || self.text.has_word("ADD"));
        let may_be_orphaned = checks_foreign_keys && !self.new_keys.is_empty();
        AlterEffect {
            rows: RowRisks {
                may_not_fit: self.depends_on_rows()
                    || may_be_orphaned && self.references_new_column(),
                may_be_orphaned,
                changes_routing: self.adds_id() || !self.new_ids().is_empty(),
                ..RowRisks::default()
            },
            moves_rows: self.names_sharding_key(),
            resend: if self.has_action(|action| matches!(action, AlterAction::ExchangePartition(_)))
            {
                Resend::Never
            } else if may_reuse_name || self.text.has_any_word(&ROW_REMOVING_KEYWORDS) {
                Resend::OnRequest
            } else {
                Resend::Safe
            },
        }
    }

    /// Returns the catalog entry for the new definition, with the foreign keys that it will have.
    pub(super) fn entry_for(&self, catalog: &Catalog, mut definition: TableDefinition) -> Table {
        let text = self.text;
        let is_named = |name: &str| {
            text.tokens
                .iter()
                .any(|t| name_of(text.text, *t).is_some_and(|n| n.is_name(name)))
        };
        let drops_keys = text.has_word("DROP") && text.has_any_word(&["FOREIGN", "CONSTRAINT"]);
        definition
            .foreign_keys
            .retain(|key| !(drops_keys && is_named(&key.name)));
        definition.foreign_keys.extend_from_slice(self.new_keys);
        self.altered().entry(catalog, definition)
    }

    /// Returns the effect of a statement that leads to the entry `new` in a session with this `sql_mode`.
    /// Fails if the cluster cannot have that table.
    pub(super) fn effect_of(
        &self,
        catalog: &Catalog,
        new: &Table,
        sql_mode: &str,
        checks_foreign_keys: bool,
    ) -> DdlResult<AlterEffect> {
        let old = self.table;
        let columns = self.retained_columns();
        let names = columns.iter().map(|(old, new)| (old, new));
        let change = DefinitionChange::new(&old.definition, &new.definition, names);
        let is_strict = sql_mode.contains("STRICT_") && !self.text.has_word("IGNORE");
        let mut key_change = KeyChange::Harmless;
        for key in old
            .sharding()
            .into_iter()
            .flat_map(|sharding| &sharding.key)
        {
            key_change = key_change.max(self.key_change(catalog, key, &change, is_strict)?);
        }
        let moves_rows = key_change == KeyChange::MovesRows;
        if !moves_rows {
            self.altered().check_keys(catalog, new)?;
            check_ids_not_truncated(old, &change, is_strict)?;
        }
        let lacks_default = |column: &Column| {
            let is_date = matches!(column.base_type(), "date" | "datetime" | "timestamp");
            implicit_default(column).is_none() && (!is_date || sql_mode.contains("NO_ZERO_DATE"))
        };
        let worst = self.effect_at_worst(checks_foreign_keys);
        let id_of = |table: &Table| {
            table
                .auto_increment
                .as_ref()
                .map(|id| id.column.to_lowercase())
        };
        let may_collide = !change.unproven_keys(old, new).is_empty();
        let has_same_columns = old.definition.columns == new.definition.columns;
        let renames = self.has_action(|action| matches!(action, AlterAction::Renamed { .. }));
        Ok(AlterEffect {
            rows: RowRisks {
                may_not_fit: change.can_fail()
                    || change.added_without_default().any(lacks_default)
                    || self.clauses.has_check
                    || self.computes()
                    || self.repartitions()
                    || worst.rows.may_be_orphaned && self.references_new_column(),
                may_collide,
                needs_index: may_collide || self.altered().change.needs_verification(old, new),
                changes_routing: key_change == KeyChange::ForNewRows || id_of(old) != id_of(new),
                ..worst.rows
            },
            moves_rows,
            resend: match worst.resend {
                Resend::OnRequest if !has_same_columns => Resend::Safe,
                Resend::OnRequest if renames => Resend::Never,
                resend => resend,
            },
        })
    }

    fn key_change(
        &self,
        catalog: &Catalog,
        key: &KeyColumn,
        change: &DefinitionChange<'_>,
        is_strict: bool,
    ) -> DdlResult<KeyChange> {
        let Some((old, new)) = change.pair(&key.name) else {
            return Ok(KeyChange::MovesRows);
        };
        let kind = altered_key_type(key, new);
        let is_renamed = !old.name.is_name(&new.name);
        if kind.as_ref() != Some(&key.kind) || is_renamed {
            // Triggers copy key values between columns, by name and with the same type.
            check_not_used_by_triggers(catalog, &self.table.name, &[])?;
            let is_unaffected = |trigger: &Trigger| {
                let mut assigned = trigger.analysis.iter().flat_map(|known| &known.sets);
                trigger.is_row_local() && !assigned.any(|column| column.is_name(&new.name))
            };
            if kind.is_none() || !self.table.definition.triggers.iter().all(is_unaffected) {
                return Ok(KeyChange::MovesRows);
            }
        }
        // Reads are not held, and would be routed by a column that has taken over the other's name.
        let swaps_names = is_renamed
            && (change
                .to
                .column(&old.name)
                .or(change.from.column(&new.name)))
            .is_some();
        let loses_nulls = old.nullable && !new.nullable;
        Ok(if swaps_names || loses_nulls && !is_strict {
            KeyChange::MovesRows
        } else if is_renamed
            || loses_nulls
            || old.default != new.default
            || old.auto_increment != new.auto_increment
        {
            KeyChange::ForNewRows
        } else {
            KeyChange::Harmless
        })
    }
}

/// Refuses to redefine an id column if values could be truncated, because no shard could detect the resulting
/// duplicates.
fn check_ids_not_truncated(
    table: &Table,
    change: &DefinitionChange<'_>,
    is_strict: bool,
) -> DdlResult {
    let may_truncate = |(old, new): &&(&Column, &Column)| {
        new.auto_increment
            && table.is_globally_unique_column(&old.name)
            && !preserves_integer_range(old, new)
    };
    match change
        .copied
        .iter()
        .find(may_truncate)
        .filter(|_| !is_strict)
    {
        None => Ok(()),
        Some((old, _)) => {
            let table = table.name.to_string();
            let column = old.name.clone();
            Err(DdlError::IdsMayBeTruncated { table, column }.into())
        }
    }
}
