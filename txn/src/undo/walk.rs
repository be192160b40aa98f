//! The write guard along cascades over several foreign keys (decision 41).
//!
//! No trigger sees the rows that a cascade deletes or changes. So a trigger in front of the write *walks* the
//! way that the cascade will take, locks the same rows, and meets the marks of each that is a parent of the
//! table with images ([`super::links`]). Transactions beside their home do nothing for it.

use super::guard::{GuardedKey, NOT_ISOLATED};
use super::lineage::{Lineage, Reached, RowEvent};
use super::links::{Link, LinkTrigger, OUTDATED, if_changed};
use super::name::UNDOING;
use super::obstacle::NotUndoable;
use super::table::UndoTable;
use catalog::TableName;
use catalog::definition::{Column, ForeignKey};
use sql::ident::{quote_name, quote_qualified};
use std::collections::{BTreeMap, BTreeSet};

/// InnoDB fails a statement whose cascade goes over more keys.
const DEPTH_MAX: usize = 14;
/// Keys that one trigger follows, over all ways and depths. A server has some 40 kB for each, in every
/// instance of the table that it has open.
const STEPS_MAX: usize = 128;
/// The alias of all tables that are read.
const WALKED: &str = "walked";
/// Its handler meets the marks of the variable `parent`: a subroutine, which keeps the trigger small.
const MEET: &str = "SQLSTATE '45W00'";
/// Whatever the session's sql_select_limit is.
const ALL_ROWS: &str = "LIMIT 18446744073709551615";

/// The text of one trigger, while it is written.
struct Walk<'l> {
    lineage: &'l Lineage,
    /// The table of the trigger.
    from: &'l TableName,
    read: BTreeSet<&'l TableName>,
    steps: usize,
}

impl UndoTable {
    /// The triggers on tables whose cascades come to parents of this one.
    pub(super) fn walk_triggers(
        &self,
        lineage: &Lineage,
        has_snapshot_isolation: bool,
    ) -> Result<Vec<LinkTrigger>, NotUndoable> {
        let head = if has_snapshot_isolation {
            NOT_ISOLATED
        } else {
            ""
        };
        let meet = self.wait_for_children("parent", head);
        let mut triggers = Vec::new();
        for (from, definition) in &lineage.definitions {
            for event in ["delete", "update"] {
                let mut walk = Walk {
                    lineage,
                    from,
                    read: BTreeSet::new(),
                    steps: 0,
                };
                let ways = walk.ways(event)?;
                if ways.is_empty() {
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
                     DECLARE parent BINARY(8); DECLARE locked BIGINT; \
                     DECLARE CONTINUE HANDLER FOR {MEET} {meet}{}{ways}END; END IF; ",
                    walk.exclusively()
                );
                triggers.push(self.link_trigger(&format!("BEFORE {event}"), from, &body));
            }
        }
        Ok(triggers)
    }
}

impl<'l> Walk<'l> {
    /// All ways from the row of the trigger, whose own marks are met by the trigger behind the write.
    fn ways(&mut self, event: &str) -> Result<String, NotUndoable> {
        // A way that has changed does not end others. A server takes the setting back when the trigger ends.
        let apart = |way: String| {
            format!(
                "BEGIN DECLARE EXIT HANDLER FOR {OUTDATED} BEGIN END; \
                 IF NOT @@sql_big_selects THEN SET sql_big_selects = 1; END IF; {way}END; "
            )
        };
        let (lineage, mut ways) = (self.lineage, String::new());
        if event == "delete" {
            for (reached, keys) in self.onward((self.from, RowEvent::Deleted)) {
                ways += &apart(self.descend(reached, &keys, 1)?);
            }
            return Ok(ways);
        }
        for (child, key) in lineage.keys_to((self.from, RowEvent::Deleted)) {
            let reached = lineage.leads_on(RowEvent::Changed(&key.referred), (child, key));
            let definition = lineage.definitions.get(self.from);
            let referred = definition.and_then(|d| GuardedKey::of(d, &key.referred));
            if let Some((reached, referred)) = reached.zip(referred) {
                ways += &if_changed(&referred, &apart(self.descend(reached, &[key], 1)?));
            }
        }
        Ok(ways)
    }

    /// Where cascades from such rows go next, and by which keys. Keys that do the same to one table share a
    /// loop: else the text would double with each level of a table that refers to itself twice.
    fn onward(&self, from: Reached<'l>) -> BTreeMap<Reached<'l>, Vec<&'l ForeignKey>> {
        let mut onward: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (child, key) in self.lineage.keys_to(from) {
            if let Some(reached) = self.lineage.leads_on(from.1, (child, key)) {
                onward.entry(reached).or_default().push(key);
            }
        }
        onward
    }

    /// A loop over the children that the row of the level above has by these keys.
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
        let (above, here) = (row(depth - 1), row(depth));
        let referred = self.lineage.keys_to(reached).flat_map(|(_, k)| &k.referred);
        let columns: BTreeSet<String> = referred.map(|c| c.to_lowercase()).collect();
        let columns = columns
            .iter()
            .map(|c| format!("{WALKED}.{}", quote_name(c)));
        let columns = columns.collect::<Vec<_>>().join(", ");
        let (mut locks, mut selects) = (String::new(), Vec::new());
        for key in keys {
            locks += &self.lock_parent(key, &above);
            let children = self.children(reached.0, key, &above) + &self.not_itself(reached, key);
            selects.push(format!(
                "(SELECT {columns} {children} {ALL_ROWS} LOCK IN SHARE MODE)"
            ));
        }
        let (selects, body) = (selects.join(" UNION "), self.visit(reached, depth)?);
        let limit = if keys.len() > 1 { ALL_ROWS } else { "" };
        let body = if body.is_empty() { "DO 0; " } else { &body };
        Ok(format!(
            "{locks}FOR {here} IN ({selects} {limit}) DO {body}END FOR; "
        ))
    }

    /// What is done for a row that a cascade reaches. Its marks are met when its children are locked: no
    /// transaction can leave another then.
    fn visit(&mut self, reached: Reached<'l>, depth: usize) -> Result<String, NotUndoable> {
        let (lineage, here, mut body) = (self.lineage, row(depth), String::new());
        let mut onward = self.onward(reached);
        onward.retain(|_, _| depth < DEPTH_MAX);
        for (further, keys) in &onward {
            body += &self.descend(*further, keys, depth + 1)?;
        }
        let table = &lineage.table;
        for (_, key) in lineage.keys_to(reached).filter(|(t, _)| *t == table) {
            let ends = [table, reached.0].map(|t| lineage.definitions.get(t));
            let [Some(child), Some(parent)] = ends else {
                continue;
            };
            let Some(link) = Link::of((table, child), key, parent) else {
                continue;
            };
            let mut followed = onward.values().flatten();
            if !followed.any(|k| std::ptr::eq(*k, key)) {
                body += &self.lock_parent(key, &here);
                body += &lock(&self.children(table, key, &here));
            }
            body += &format!("SET parent = {}; SIGNAL {MEET}; ", link.held(&here));
        }
        Ok(body)
    }

    /// Roots often refer to themselves, and their trees would be walked again at each level.
    fn not_itself(&self, (table, event): Reached<'_>, key: &ForeignKey) -> String {
        let definition = self.lineage.definitions.get(table);
        let mut unique = definition.into_iter().flat_map(|d| &d.unique_keys);
        let is_unique = unique.any(|k| k.partial.is_empty() && k.columns == key.referred);
        if key.table != *table || event != RowEvent::Deleted || !is_unique {
            return String::new();
        }
        let same = |(c, r): (&String, &String)| {
            format!("{WALKED}.{} <=> {WALKED}.{}", quote_name(c), quote_name(r))
        };
        let same: Vec<String> = key.columns.iter().zip(&key.referred).map(same).collect();
        format!(" AND NOT ({})", same.join(" AND "))
    }

    /// Keeps a row from getting more children. Who adds one locks it in the index that the key refers to,
    /// and so far it is locked in the primary key alone.
    fn lock_parent(&mut self, key: &'l ForeignKey, row: &str) -> String {
        let indexes = self.lineage.indexes_of(&key.table, &key.referred);
        if indexes.contains(&"PRIMARY") {
            return String::new();
        }
        let values = (&key.referred[..], &key.referred[..]);
        let by = |index| lock(&self.rows(&key.table, Some(index), values, row));
        indexes.into_iter().map(by).collect()
    }

    fn children(&mut self, child: &'l TableName, key: &ForeignKey, row: &str) -> String {
        let indexes = self.lineage.indexes_of(child, &key.columns);
        let values = (&key.columns[..], &key.referred[..]);
        self.rows(child, indexes.first().copied(), values, row)
    }

    /// FROM and WHERE for the rows whose `columns` have the `values` of `row`. A scan would lock all.
    fn rows(
        &mut self,
        table: &'l TableName,
        index: Option<&str>,
        (columns, values): (&[String], &[String]),
        row: &str,
    ) -> String {
        self.read.insert(table);
        let index = index.map(|name| format!(" FORCE INDEX ({})", quote_name(name)));
        let same = |(c, v): (&String, &String)| {
            format!("{WALKED}.{} = {row}.{}", quote_name(c), quote_name(v))
        };
        let same: Vec<String> = columns.iter().zip(values).map(same).collect();
        let (index, same) = (index.unwrap_or_default(), same.join(" AND "));
        format!("FROM {}{index} WHERE {same}", aliased(table))
    }

    /// FOR UPDATE fails on a table that the writer's statement uses (1442). But under an alias by which a
    /// trigger might do so, all its locks are exclusive.
    fn exclusively(&self) -> String {
        let never = |table: &&TableName| {
            format!("SELECT 1 INTO locked FROM {} FOR UPDATE; ", aliased(table))
        };
        let never: String = self.read.iter().map(never).collect();
        format!("IF FALSE THEN {never}END IF; ")
    }
}

/// Such a column gets its first value where an insert leaves it out, but not behind a BEFORE UPDATE trigger.
fn has_implied_default(c: &Column) -> bool {
    c.data_type.starts_with("enum(") && !c.nullable && c.default.is_none()
}

/// The name of the row at a depth.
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
    format!("SELECT COUNT(*) INTO locked {rows} LIMIT 1 LOCK IN SHARE MODE; ")
}
