//! Applies the declarations for foreign keys to CREATE TABLE and ALTER TABLE: rewrites the statement for the
//! shards, and computes the keys that only the catalog has afterwards.

use crate::foreign_key::{
    KeyDecision, RowCheck, decide, declared_rule, index_name, missing_parent_key, starts_with,
};
use crate::foreign_key_text::{constraint, index, parent_key};
use crate::rule;
use catalog::definition::{Action, Column, ForeignKey, UniqueKey};
use catalog::foreign_key_rule::{ColumnRename, ForeignKeyRule, rename_columns};
use catalog::{
    Catalog, Function, GroupId, KeyColumn, KeyType, Placement, SameName, ShardId, Sharding, Table,
    TableId, TableName,
};
use errors::{DdlError, RuleObstacle};
use sql::cursor::Cursor;
use sql::ddl::{AddedForeignKey, ConstraintClauses, DeclaredIndex, ReferenceAction};
use sql::ident::quote_name;
use sql::shard_by::{Rule, ShardBy};
use sql::splice::Splices;
use std::ops::Range;
use std::sync::Arc;

/// CREATE TABLE or ALTER TABLE, with what is needed to plan its foreign keys.
pub struct KeyStatement<'a> {
    /// The catalog before the statement.
    pub catalog: &'a Catalog,
    /// The statement, at its first token.
    pub cursor: Cursor<'a>,
    /// The parsed statement.
    pub clauses: &'a ConstraintClauses,
    /// The session's database, which qualifies the WITH table of a rule.
    pub database: Option<&'a str>,
    /// True if the shards run MariaDB.
    pub mariadb: bool,
}

/// How a statement is executed so that its foreign keys follow the declarations.
#[derive(Debug, Clone, Default)]
pub struct KeyPlan {
    /// The changes to the statement's text.
    pub splices: Splices,
    /// The unique keys that existing tables need before the statement runs.
    pub parent_keys: Vec<(TableName, UniqueKey)>,
    /// The keys that the shards get.
    pub enforced: Vec<ForeignKey>,
    /// The columns that the statement renames.
    pub renames: Vec<ColumnRename>,
    /// The table's keys that only the catalog has afterwards.
    pub unenforced: Vec<ForeignKey>,
    /// The table's declarations afterwards.
    pub rules: Vec<ForeignKeyRule>,
}

impl KeyStatement<'_> {
    /// Plans CREATE TABLE. `placement` is `None` for a table that the first of `rules` shards. All `rules`
    /// contribute declarations, the earlier ones with precedence.
    pub fn create(
        &self,
        name: &TableName,
        placement: Option<&Placement>,
        rules: &[Rule],
    ) -> Result<KeyPlan, DdlError> {
        let mut table = Table {
            id: TableId(0),
            name: name.clone(),
            placement: placement.cloned().unwrap_or(Placement::Reference),
            definition: Arc::default(),
            auto_increment: None,
            options: Arc::default(),
        };
        let declared = &mut Arc::make_mut(&mut table.options).foreign_key_rules;
        for key in rules.iter().rev().flat_map(|r| &r.options.foreign_keys) {
            declared_rule(&key.columns, key.mode).put_into(declared);
        }
        let mut rewrite = KeyRewrite::new(self, table, &[]);
        rewrite.is_new = true;
        rewrite.add_keys(rules.first().filter(|_| placement.is_none()))?;
        rewrite.restore_parent_keys();
        Ok(rewrite.finish())
    }

    /// Plans ALTER TABLE, given the indexes that the table has on all shards.
    pub fn alter(&self, table: &Table, indexes: &[DeclaredIndex]) -> Result<KeyPlan, DdlError> {
        let mut rewrite = KeyRewrite::new(self, table.clone(), indexes);
        rewrite.drop_keys();
        rewrite.change_columns()?;
        rewrite.add_keys(None)?;
        Ok(rewrite.finish())
    }
}

/// The state of planning one statement.
struct KeyRewrite<'a> {
    statement: &'a KeyStatement<'a>,
    /// The table with the statement's new columns and unique keys, whose types are unknown.
    table: Table,
    is_new: bool,
    /// The columns of the table's indexes.
    indexed: Vec<Vec<String>>,
    /// The first tokens of the items that are removed from the statement.
    removed: Vec<usize>,
    plan: KeyPlan,
}

impl<'a> KeyRewrite<'a> {
    fn new(statement: &'a KeyStatement<'a>, mut table: Table, indexes: &[DeclaredIndex]) -> Self {
        let clauses = statement.clauses;
        let definition = Arc::make_mut(&mut table.definition);
        let renamed = clauses.renamed_columns.iter().map(|(_, new)| new);
        for name in clauses.columns.iter().chain(renamed) {
            definition.columns.push(Column {
                name: name.clone(),
                nullable: !clauses.not_null.iter().any(|c| c.is_name(name)),
                ..Column::default()
            });
        }
        for unique in clauses.indexes.iter().filter(|index| index.is_unique) {
            definition.unique_keys.push(unique_key(&unique.columns));
        }
        let indexes = indexes.iter().chain(&clauses.indexes);
        let plan = KeyPlan {
            unenforced: table.options.unenforced_keys.clone(),
            rules: table.options.foreign_key_rules.clone(),
            ..KeyPlan::default()
        };
        Self {
            statement,
            table,
            is_new: false,
            indexed: indexes.map(|index| index.columns.clone()).collect(),
            removed: Vec::new(),
            plan,
        }
    }

    fn bytes(&self, tokens: &Range<usize>) -> Range<usize> {
        let c = self.statement.cursor;
        c.at(tokens.start).position()..c.at(tokens.end).end_of_last()
    }

    fn replace(&mut self, tokens: Range<usize>, with: String) {
        let range = self.bytes(&tokens);
        self.plan.splices.replace(range, with);
    }

    fn remove_item(&mut self, tokens: Range<usize>) {
        self.removed.push(tokens.start);
        self.replace(tokens, String::new());
    }

    /// Removes the commas of the removed items.
    fn finish(mut self) -> KeyPlan {
        let statement = self.statement;
        let mut has_kept = false;
        for (n, item) in statement.clauses.items.iter().enumerate() {
            let is_kept = !self.removed.contains(&item.start);
            if n > 0 && !(has_kept && is_kept) {
                self.replace(item.start - 1..item.start, String::new());
            }
            has_kept |= is_kept;
        }
        self.plan.unenforced.sort_by(|a, b| a.name.cmp(&b.name));
        self.plan
    }

    fn drop_keys(&mut self) {
        let statement = self.statement;
        for (name, tokens) in &statement.clauses.dropped {
            let unenforced = &mut self.plan.unenforced;
            if let Some(at) = unenforced.iter().position(|key| key.name.is_name(name)) {
                unenforced.remove(at);
                self.remove_item(tokens.clone());
            }
            let enforced = &mut Arc::make_mut(&mut self.table.definition).foreign_keys;
            enforced.retain(|key| !key.name.is_name(name));
        }
    }

    /// Follows renamed columns, and refuses to drop one that a key which is not enforced uses.
    fn change_columns(&mut self) -> Result<(), DdlError> {
        let clauses = self.statement.clauses;
        let name = &self.table.name;
        let others = self.statement.catalog.unenforced_keys();
        let others = others.map(|(child, key)| (&child.name, key));
        let own = self.plan.unenforced.iter().map(|key| (name, key));
        for (child, key) in others.filter(|(child, _)| *child != name).chain(own) {
            let referencing = key.columns.iter().filter(|_| child == name);
            let mut used = referencing.chain(key.referred.iter().filter(|_| key.table == *name));
            let is_dropped = |c: &&String| clauses.dropped_columns.iter().any(|d| d.is_name(c));
            if let Some(column) = used.find(is_dropped).cloned() {
                let key = key.name.clone();
                let table = child.to_string();
                return Err(DdlError::ColumnInForeignKey { column, key, table });
            }
        }
        let renames = clauses
            .renamed_columns
            .iter()
            .filter(|(old, new)| old != new);
        let renames = Vec::from_iter(renames.cloned());
        let of_keys = self.plan.unenforced.iter_mut().map(|key| &mut key.columns);
        for columns in of_keys.chain(self.plan.rules.iter_mut().map(|rule| &mut rule.columns)) {
            rename_columns(columns, &renames);
        }
        self.plan.renames = renames;
        Ok(())
    }

    fn add_keys(&mut self, rule: Option<&Rule>) -> Result<(), DdlError> {
        let statement = self.statement;
        let mut decided = Vec::new();
        for added in &statement.clauses.added {
            let key = foreign_key(&self.table.name, added, statement.mariadb);
            let predicted = rule.map(|rule| self.sharded(rule, &key));
            let decision = match &predicted {
                None => decide(statement.catalog, &self.table, &key, RowCheck::NoRows)?,
                Some(Some(table)) => decide(statement.catalog, table, &key, RowCheck::NoRows)?,
                // The invalid rule is reported once the table's columns are known.
                Some(None) => KeyDecision::Keep,
            };
            decided.push((added, key, decision));
        }
        // A server would generate names that the keys in the catalog have.
        let needs_names = !self.plan.unenforced.is_empty()
            || decided.iter().any(|(.., d)| *d == KeyDecision::NotEnforced);
        for (added, mut key, decision) in decided {
            let is_unnamed = key.name.is_empty();
            if is_unnamed && needs_names {
                key.name = self.next_name();
            }
            if !self.check_name(added, &key, &decision)? {
                self.replace_key(added, &[]);
                continue;
            }
            match decision {
                KeyDecision::Keep => {
                    if is_unnamed && needs_names {
                        self.add_name(added, &key);
                    }
                    self.plan.enforced.push(key);
                }
                KeyDecision::Colocate(widened) => self.colocate(added, key, widened),
                KeyDecision::NotEnforced => self.unenforce(added, key)?,
            }
        }
        Ok(())
    }

    /// Predicts the new table under a sharding rule. Its sharding key is assumed to have the types of the
    /// parent's, since the server refuses the foreign key otherwise. `None` if the rule is invalid.
    fn sharded(&self, rule: &Rule, key: &ForeignKey) -> Option<Table> {
        let (ShardBy::Hash { columns, .. }
        | ShardBy::Range { columns, .. }
        | ShardBy::List { columns, .. }) = &rule.by
        else {
            return None;
        };
        let catalog = self.statement.catalog;
        let mut table = self.table.clone();
        let definition = Arc::make_mut(&mut table.definition);
        let parent = catalog.tables.get(&key.table);
        let of_parent = parent
            .and_then(|p| p.sharding())
            .map_or(&[][..], |s| &s.key[..]);
        for (name, other) in columns.iter().zip(of_parent) {
            let other = parent?.definition.column(&other.name)?;
            let own = definition
                .columns
                .iter_mut()
                .find(|c| c.name.is_name(name))?;
            own.data_type.clone_from(&other.data_type);
            own.collation.clone_from(&other.collation);
        }
        table.placement = match rule::placement(catalog, self.statement.database, rule, definition)
        {
            Ok(placement) => placement,
            Err(RuleObstacle::NoColumn { .. }) => return None,
            Err(_) => placed_alone(columns)?,
        };
        Some(table)
    }

    /// Returns the name that a server would generate for the next key.
    fn next_name(&self) -> String {
        let prefix = format!("{}_ibfk_", self.table.name.table);
        let planned = self.plan.enforced.iter().chain(&self.plan.unenforced);
        let keys = self.table.definition.foreign_keys.iter().chain(planned);
        let named = self.statement.clauses.added.iter().flat_map(|a| &a.name);
        let names = keys.map(|key| &key.name).chain(named);
        let numbers = names.filter_map(|name| name.strip_prefix(&prefix)?.parse::<u64>().ok());
        format!("{prefix}{}", numbers.max().unwrap_or(0).saturating_add(1))
    }

    /// Refuses a duplicate name that no server would notice. Returns false if IF NOT EXISTS skips the key.
    fn check_name(
        &self,
        added: &AddedForeignKey,
        key: &ForeignKey,
        decision: &KeyDecision,
    ) -> Result<bool, DdlError> {
        let has_name = |other: &ForeignKey| !key.name.is_empty() && other.name.is_name(&key.name);
        let mut enforced = (self.table.definition.foreign_keys.iter()).chain(&self.plan.enforced);
        let is_taken = self.plan.unenforced.iter().any(has_name)
            || *decision != KeyDecision::Keep && enforced.any(has_name);
        if is_taken && !added.if_not_exists {
            return Err(self.invalid(key, "the name is already in use".to_string()));
        }
        Ok(!is_taken)
    }

    fn invalid(&self, key: &ForeignKey, why: String) -> DdlError {
        let key = key.name.clone();
        let table = self.table.name.to_string();
        DdlError::InvalidForeignKey { key, table, why }
    }

    fn has_index(&self, columns: &[String]) -> bool {
        self.indexed.iter().any(|index| starts_with(index, columns))
    }

    /// Names a key in the statement. Its index would take that name, so it is defined separately.
    fn add_name(&mut self, added: &AddedForeignKey, key: &ForeignKey) {
        let Some(at) = added.keyword else { return };
        let mut head = Vec::from_iter(self.implicit_index(added, &key.columns));
        head.push(format!("CONSTRAINT {} FOREIGN", quote_name(&key.name)));
        self.replace(added.tokens.start..at + 1, head.join(self.separator(added)));
    }

    /// Returns the index that a server would create for a key, unless the table has one.
    fn implicit_index(&mut self, added: &AddedForeignKey, columns: &[String]) -> Option<String> {
        let name = added.name.as_deref().or(added.index_name.as_deref());
        let implicit = (!self.has_index(columns)).then(|| index(name, columns));
        self.indexed.push(columns.to_vec());
        implicit
    }

    /// Returns the text between two definitions that stand where the key is.
    fn separator(&self, added: &AddedForeignKey) -> &'static str {
        if !self.is_new && self.statement.clauses.items.contains(&added.item) {
            ", ADD "
        } else {
            ", "
        }
    }

    fn colocate(&mut self, added: &AddedForeignKey, key: ForeignKey, widened: ForeignKey) {
        let widened = ForeignKey {
            name: key.name,
            ..widened
        };
        let mut definitions = vec![constraint(&widened, None)];
        // The server would name its index after the key, as the existing index may be named.
        if self.has_index(&key.columns) && !self.has_index(&widened.columns) {
            definitions.push(index(Some(&index_name(&widened.columns)), &widened.columns));
        }
        self.indexed.push(widened.columns.clone());
        if self.is_new && widened.table == self.table.name {
            definitions.extend(self.own_parent_key(&widened.referred));
        } else if let Some(parent) = self.statement.catalog.tables.get(&widened.table)
            && let Some(missing) = missing_parent_key(parent, &widened)
        {
            let missing = (parent.name.clone(), missing);
            if !self.plan.parent_keys.contains(&missing) {
                self.plan.parent_keys.push(missing);
            }
        }
        self.replace_key(added, &definitions);
        self.plan.enforced.push(widened);
    }

    /// Returns the definition of a unique key on `columns`, unless the new table has such an index.
    fn own_parent_key(&mut self, columns: &[String]) -> Option<String> {
        let is_missing = !self.has_index(columns);
        self.indexed.push(columns.to_vec());
        is_missing.then(|| parent_key(columns))
    }

    /// Gives a table that is created again the unique keys that colocated keys of its children reference.
    fn restore_parent_keys(&mut self) {
        let statement = self.statement;
        let Some(last) = statement.clauses.items.last() else {
            return;
        };
        let end = statement.cursor.at(last.end).position();
        let children = statement.catalog.tables.values();
        for child in children.filter(|child| child.sharding().is_some()) {
            for key in &child.definition.foreign_keys {
                let is_prefix =
                    |k: &UniqueKey| !k.columns.is_empty() && starts_with(&key.referred, &k.columns);
                if key.table == self.table.name
                    && self.table.definition.unique_keys.iter().any(is_prefix)
                    && let Some(definition) = self.own_parent_key(&key.referred)
                {
                    self.plan
                        .splices
                        .replace(end..end, format!(", {definition}"));
                }
            }
        }
    }

    fn unenforce(&mut self, added: &AddedForeignKey, mut key: ForeignKey) -> Result<(), DdlError> {
        if key.columns.len() != key.referred.len() {
            let why = "it does not have as many columns as it references".to_string();
            return Err(self.invalid(&key, why));
        }
        let other = self.statement.catalog.tables.get(&key.table).map(|t| &**t);
        let parent = (key.table == self.table.name)
            .then_some(&self.table)
            .or(other);
        // Introspection compares these names with those of the columns.
        let spell = |table: &Table, names: &[String]| {
            let spelled = names
                .iter()
                .map(|name| match table.definition.column(name) {
                    Some(column) => Ok(column.name.clone()),
                    None => Err(self.invalid(&key, format!("{} has no column {name}", table.name))),
                });
            spelled.collect::<Result<Vec<_>, _>>()
        };
        let columns = spell(&self.table, &key.columns)?;
        let referred = parent.map(|p| spell(p, &key.referred)).transpose()?;
        key.columns = columns;
        key.referred = referred.unwrap_or(key.referred);
        let implicit = self.implicit_index(added, &key.columns);
        self.replace_key(added, implicit.as_slice());
        self.plan.unenforced.push(key);
        Ok(())
    }

    /// Replaces a foreign key in the statement by any number of definitions.
    fn replace_key(&mut self, added: &AddedForeignKey, definitions: &[String]) {
        let is_listed = self.statement.clauses.items.contains(&added.item);
        let separator = self.separator(added);
        let text = definitions.join(separator);
        if added.keyword.is_none() {
            self.replace(added.tokens.clone(), String::new());
            let end = self.statement.cursor.at(added.item.end).end_of_last();
            let with = if text.is_empty() {
                text
            } else {
                format!("{separator}{text}")
            };
            self.plan.splices.replace(end..end, with);
        } else if !text.is_empty() {
            self.replace(added.tokens.clone(), text);
        } else if is_listed {
            self.remove_item(added.item.start..added.tokens.end);
        } else {
            // The list of ADD (...) must not become empty.
            self.replace(added.tokens.clone(), index(None, &added.clause.columns));
        }
    }
}

fn unique_key(columns: &[String]) -> UniqueKey {
    UniqueKey {
        name: String::new(),
        columns: columns.to_vec(),
        partial: Vec::new(),
    }
}

/// Returns a placement by these columns that no other table has.
fn placed_alone(columns: &[String]) -> Option<Placement> {
    let column = |name: &String| KeyColumn {
        name: name.clone(),
        kind: KeyType::Integer { min: 0, max: 0 },
    };
    let key = columns.iter().map(column);
    let function = Function::even_hash(&[ShardId(0)]);
    let sharding = Sharding::new(key.collect(), function, GroupId(0)).ok()?;
    Some(Placement::Sharded(Box::new(sharding)))
}

/// Converts a parsed key of table `child`. Its name is empty if the server would generate one.
fn foreign_key(child: &TableName, added: &AddedForeignKey, mariadb: bool) -> ForeignKey {
    let action = |action| match action {
        ReferenceAction::Restrict => Action::Restrict,
        ReferenceAction::Cascade => Action::Cascade,
        ReferenceAction::SetNull => Action::SetNull,
        ReferenceAction::SetDefault => Action::SetDefault,
    };
    let clause = &added.clause;
    let name = added
        .name
        .as_ref()
        .or(added.index_name.as_ref().filter(|_| mariadb));
    let database = clause.table.database.as_ref().unwrap_or(&child.database);
    // Without a list, MariaDB references the columns of the same names.
    let referred = Some(&clause.referred).filter(|columns| !columns.is_empty());
    ForeignKey {
        name: name.cloned().unwrap_or_default(),
        columns: clause.columns.clone(),
        table: TableName::new(database, &clause.table.name),
        referred: referred.unwrap_or(&clause.columns).clone(),
        on_update: action(clause.on_update),
        on_delete: action(clause.on_delete),
    }
}
