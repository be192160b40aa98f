//! Global row locks along multi-level foreign key cascades (docs/decisions/global-row-locks.md).
//!
//! No trigger sees the rows that a cascade deletes or updates. So a BEFORE trigger *walks* the path that the
//! cascade will take, locks the same rows, and checks the lock records of each row that is a parent of the
//! undo-logged table. Participants do no extra work for this.

use super::cascade_graph::{CascadeGraph, Reached, RowEvent};
use super::foreign_key_locks::child_prefix;
use super::global_row_lock::LockedKey;
use super::lock_procedure::{BIG_SELECTS, Operation};
use super::name::{ALL_ROWS, UNDOING};
use super::restrictions::NotUndoable;
use super::table::UndoTable;
use super::triggers::{UndoTrigger, outdated_errors};
use super::{column, key_overlap};
use catalog::TableName;
use catalog::definition::{Column, ForeignKey};
use sql::ident::{quote_name, quote_qualified};
use std::collections::{BTreeMap, BTreeSet};

/// InnoDB fails a statement whose cascade is deeper than this.
const DEPTH_MAX: usize = 14;
/// Maximum number of foreign keys that one trigger follows, over all paths and depths. Each takes about 40 kB
/// in every open instance of the table on the server.
const STEPS_MAX: usize = 128;
/// The alias of every table that the trigger reads.
const WALKED: &str = "walked";

/// Builds the body of one trigger.
struct Walk<'l> {
    lineage: &'l CascadeGraph,
    /// The table that the trigger is on.
    from: &'l TableName,
    read: BTreeSet<&'l TableName>,
    steps: usize,
}

impl UndoTable {
    /// Returns the triggers for the tables whose cascades reach parents of this table.
    pub(super) fn walk_triggers(
        &self,
        lineage: &CascadeGraph,
    ) -> Result<Vec<UndoTrigger>, NotUndoable> {
        if let Some(why) = key_overlap::obstacle(&self.table, &lineage.definitions) {
            return Err(why);
        }
        let mut triggers = Vec::new();
        for (from, definition) in &lineage.definitions {
            for event in ["delete", "update"] {
                let mut walk = Walk {
                    lineage,
                    from,
                    read: BTreeSet::new(),
                    steps: 0,
                };
                let paths = walk.paths(event)?;
                if paths.is_empty() {
                    continue;
                }
                let mut columns = definition.columns.iter().filter(|_| event == "update");
                if let Some(c) = columns.find(|c| has_implied_default(c)) {
                    return Err(NotUndoable::EnumWithoutDefault(
                        from.clone(),
                        c.name.clone(),
                    ));
                }
                let body = format!(
                    "IF {UNDOING} IS NULL AND @@foreign_key_checks THEN BEGIN \
                     DECLARE locked BIGINT; {BIG_SELECTS}{}{paths}END; END IF; ",
                    walk.exclusively()
                );
                triggers.push(self.link_trigger(&format!("BEFORE {event}"), from, &body));
            }
        }
        Ok(triggers)
    }
}

impl<'l> Walk<'l> {
    /// SQL for all cascade paths from the trigger's row. That row's own lock records are checked by the AFTER
    /// trigger.
    fn paths(&mut self, event: &str) -> Result<String, NotUndoable> {
        // An outdated path must not abort the others.
        let apart = |path: String| {
            format!(
                "BEGIN DECLARE EXIT HANDLER FOR {} BEGIN END; {path}END; ",
                outdated_errors()
            )
        };
        let lineage = self.lineage;
        let deleted = Reached {
            table: self.from,
            event: RowEvent::Deleted,
        };
        let mut paths = String::new();
        if event == "delete" {
            for (reached, keys) in self.onward(deleted) {
                paths += &apart(self.descend(reached, &keys, 1)?);
            }
            return Ok(paths);
        }
        for (child, key) in lineage.keys_to(deleted) {
            let reached = lineage.leads_on(RowEvent::Changed(&key.referred), child, key);
            let definition = lineage.definitions.get(self.from);
            let referred = definition.and_then(|d| LockedKey::of(d, &key.referred));
            if let Some((reached, referred)) = reached.zip(referred) {
                let path = apart(self.descend(reached, &[key], 1)?);
                paths += &format!("IF {} THEN {path}END IF; ", referred.differs("OLD", "NEW"));
            }
        }
        Ok(paths)
    }

    /// Returns the next level of the cascade, with the foreign keys that lead there. Keys with the same
    /// effect on one table share a loop, or the SQL would double with each level of a table that references
    /// itself twice.
    fn onward(&self, from: Reached<'l>) -> BTreeMap<Reached<'l>, Vec<&'l ForeignKey>> {
        let mut onward: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (child, key) in self.lineage.keys_to(from) {
            if let Some(reached) = self.lineage.leads_on(from.event, child, key) {
                onward.entry(reached).or_default().push(key);
            }
        }
        onward
    }

    /// SQL that loops over the children of the row one level up, by these foreign keys.
    fn descend(
        &mut self,
        reached: Reached<'l>,
        keys: &[&'l ForeignKey],
        depth: usize,
    ) -> Result<String, NotUndoable> {
        self.steps += keys.len();
        if self.steps > STEPS_MAX {
            return Err(NotUndoable::Cascades(self.from.clone()));
        }
        let above = row(depth - 1);
        let here = row(depth);
        let referred = self.lineage.keys_to(reached).flat_map(|(_, k)| &k.referred);
        let columns: BTreeSet<String> = referred.map(|c| c.to_lowercase()).collect();
        let columns = columns
            .iter()
            .map(|c| format!("{WALKED}.{}", quote_name(c)));
        let columns = columns.collect::<Vec<_>>().join(", ");
        let mut locks = String::new();
        let mut selects = Vec::new();
        for key in keys {
            locks += &self.lock_parent(key, &above);
            let children =
                self.children(reached.table, key, &above) + &self.not_itself(reached, key);
            selects.push(format!(
                "(SELECT {columns} {children} {ALL_ROWS} LOCK IN SHARE MODE)"
            ));
        }
        let selects = selects.join(" UNION ");
        let body = self.visit(reached, depth)?;
        let limit = if keys.len() > 1 { ALL_ROWS } else { "" };
        let body = if body.is_empty() { "DO 0; " } else { &body };
        Ok(format!(
            "{locks}FOR {here} IN ({selects} {limit}) DO {body}END FOR; "
        ))
    }

    /// SQL for one row that a cascade reaches. Its lock records are checked after its children are locked,
    /// when no transaction can add another.
    fn visit(&mut self, reached: Reached<'l>, depth: usize) -> Result<String, NotUndoable> {
        let lineage = self.lineage;
        let here = row(depth);
        let mut body = String::new();
        let mut onward = self.onward(reached);
        onward.retain(|_, _| depth < DEPTH_MAX);
        for (further, keys) in &onward {
            body += &self.descend(*further, keys, depth + 1)?;
        }
        let table = &lineage.table;
        for (_, key) in lineage.keys_to(reached).filter(|(t, _)| *t == table) {
            let parent = lineage.definitions.get(reached.table);
            let Some(referred) = parent.and_then(|parent| LockedKey::of(parent, &key.referred))
            else {
                continue;
            };
            let mut followed = onward.values().flatten();
            if !followed.any(|k| std::ptr::eq(*k, key)) {
                body += &self.lock_parent(key, &here);
                body += &lock(&self.children(table, key, &here));
            }
            body += &Operation::AwaitChildren.call(&child_prefix(table, key, &referred, &here));
        }
        Ok(body)
    }

    /// SQL condition that excludes rows which reference themselves. Roots often do, and their trees would be
    /// walked again at each level.
    fn not_itself(&self, reached: Reached<'_>, key: &ForeignKey) -> String {
        let definition = self.lineage.definitions.get(reached.table);
        let mut unique = definition.into_iter().flat_map(|d| &d.unique_keys);
        let is_unique = unique.any(|k| k.partial.is_empty() && k.columns == key.referred);
        if key.table != *reached.table || reached.event != RowEvent::Deleted || !is_unique {
            return String::new();
        }
        let same = |(c, r): (&String, &String)| {
            format!("{WALKED}.{} <=> {WALKED}.{}", quote_name(c), quote_name(r))
        };
        let same: Vec<String> = key.columns.iter().zip(&key.referred).map(same).collect();
        format!(" AND NOT ({})", same.join(" AND "))
    }

    /// SQL that prevents new children of a row. Adding a child locks the parent in the referenced index, and
    /// so far the row is locked only in the primary key.
    fn lock_parent(&mut self, key: &'l ForeignKey, row: &str) -> String {
        let indexes = self.lineage.indexes_of(&key.table, &key.referred);
        if indexes.contains(&"PRIMARY") {
            return String::new();
        }
        let by =
            |index| lock(&self.rows(&key.table, Some(index), &key.referred, &key.referred, row));
        indexes.into_iter().map(by).collect()
    }

    fn children(&mut self, child: &'l TableName, key: &ForeignKey, row: &str) -> String {
        let indexes = self.lineage.indexes_of(child, &key.columns);
        self.rows(
            child,
            indexes.first().copied(),
            &key.columns,
            &key.referred,
            row,
        )
    }

    /// FROM and WHERE clauses for the rows whose `columns` equal the `values` of `row`. The index is forced,
    /// because a table scan would lock every row.
    fn rows(
        &mut self,
        table: &'l TableName,
        index: Option<&str>,
        columns: &[String],
        values: &[String],
        row: &str,
    ) -> String {
        self.read.insert(table);
        let index = index.map(|name| format!(" FORCE INDEX ({})", quote_name(name)));
        let index = index.unwrap_or_default();
        let same = column::pairs_equal(WALKED, columns, row, values);
        format!("FROM {}{index} WHERE {same}", aliased(table))
    }

    /// SQL that makes the walk's locks exclusive. FOR UPDATE fails on a table that the writer's statement
    /// uses (1442), but an unreachable FOR UPDATE under an alias makes all of the trigger's locks under that
    /// alias exclusive.
    fn exclusively(&self) -> String {
        let never = |table: &&TableName| {
            format!("SELECT 1 INTO locked FROM {} FOR UPDATE; ", aliased(table))
        };
        let never: String = self.read.iter().map(never).collect();
        format!("IF FALSE THEN {never}END IF; ")
    }
}

/// Returns true for a NOT NULL ENUM without DEFAULT. An insert that omits it gets the first member, except
/// when the table has a BEFORE UPDATE trigger.
fn has_implied_default(c: &Column) -> bool {
    c.data_type.starts_with("enum(") && !c.nullable && c.default.is_none()
}

/// Returns the name of the row variable at a cascade depth.
fn row(depth: usize) -> String {
    match depth {
        0 => "OLD".to_string(),
        _ => format!("row_{depth}"),
    }
}

fn aliased(table: &TableName) -> String {
    let table = quote_qualified(&table.database, &table.table);
    format!("{table} AS {WALKED}")
}

fn lock(rows: &str) -> String {
    format!("SET locked = (SELECT COUNT(*) {rows} LOCK IN SHARE MODE); ")
}
