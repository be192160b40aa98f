//! ON UPDATE CASCADE on a participant. The children need no undo log: when the undo gives the parent its old
//! key, the server moves them back. Until then, the lock record of the parent's new key locks them.

use super::cascade_delete::refuse_cascade;
use super::global_row_lock::LockedKey;
use super::table::{UndoTable, is_unique, shares_column};
use catalog::TableName;
use catalog::definition::Action;
use schema::child_keys::ChildKey;
use sql::ident::quote_name;
use std::collections::BTreeMap;

/// Where changes of a table's keys cascade to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct UpdateCascades {
    /// The columns that hold a cascading key, at any depth, each as a foreign key to the table itself.
    pub(super) moved: Vec<ChildKey>,
    /// The keys to the table whose action the opposite update would not reverse.
    irreversible: Vec<ChildKey>,
}

impl UpdateCascades {
    /// Follows the cascades from `table` through all `keys` of its server.
    pub(super) fn of(table: &TableName, keys: &[ChildKey]) -> UpdateCascades {
        let mut found = UpdateCascades::default();
        let acts = |c: &&ChildKey| c.key.table == *table && c.key.on_update != Action::Restrict;
        for first in keys.iter().filter(acts) {
            match follow(first, keys) {
                Some(moved) => found.moved.extend(moved),
                None => found.irreversible.push(first.clone()),
            }
        }
        found
    }
}

/// Returns `None` if the cascade reaches rows that would no longer tell which parent they follow.
fn follow(first: &ChildKey, keys: &[ChildKey]) -> Option<Vec<ChildKey>> {
    let mut moved = vec![first.clone()];
    let mut next = 0;
    while let Some(above) = moved.get(next).cloned() {
        next += 1;
        match above.key.on_update {
            Action::Restrict => continue,
            Action::Cascade => {}
            Action::SetNull | Action::SetDefault => return None,
        }
        let is_below = |c: &&ChildKey| {
            c.key.table == above.child && shares_column(&c.key.referred, &above.key.columns)
        };
        for below in keys.iter().filter(is_below) {
            let copy_of = |column: &String| {
                let at = below
                    .key
                    .referred
                    .iter()
                    .position(|r| r.eq_ignore_ascii_case(column))?;
                below.key.columns.get(at).cloned()
            };
            let mut derived = first.clone();
            derived.child = below.child.clone();
            derived.key.columns = above
                .key
                .columns
                .iter()
                .map(copy_of)
                .collect::<Option<_>>()?;
            derived.key.on_update = below.key.on_update;
            if !moved.contains(&derived) {
                moved.push(derived);
            }
        }
    }
    Some(moved)
}

impl UndoTable {
    /// SQL that rejects an update whose undo would not move exactly the same children back.
    pub(super) fn refuse_irreversible_cascades(&self) -> String {
        let mut refusals = BTreeMap::new();
        for child_key in self
            .children
            .iter()
            .filter(|c| c.key.on_update != Action::Restrict)
        {
            let key = &child_key.key;
            let Some(referred) = LockedKey::of(&self.definition, &key.referred) else {
                continue;
            };
            let mut condition = referred.differs("OLD", "NEW");
            if is_unique(&self.definition, &key.referred)
                && !self.update_cascades.irreversible.contains(child_key)
            {
                let nulls = referred
                    .columns()
                    .map(|c| format!(" OR NEW.{} IS NULL", quote_name(&c.name)));
                condition += &format!(
                    " AND (NOT @@foreign_key_checks{})",
                    String::from_iter(nulls)
                );
            }
            refusals
                .entry(condition)
                .or_insert(refuse_cascade(&key.name));
        }
        let refusals = refusals.iter();
        refusals
            .map(|(condition, refusal)| format!("IF {condition} THEN {refusal}END IF; "))
            .collect()
    }
}
