//! Global row locks along foreign keys (docs/decisions/global-row-locks.md). An undo-logged table has
//! triggers on its parent and child tables, and all of them use that table's lock table.
//!
//! Many transactions may refer to one parent row at once, and none may block another, so these lock records
//! are read with shared locks. Such a read also locks gaps. The reader therefore first inserts two *fence*
//! rows, which belong to no transaction, so that others never insert into those gaps. The lock records and
//! fences of one value share their first eight bytes.

use super::bulk_insert;
use super::global_row_lock::{LockedKey, unless_undoing, wait_for_signal};
use super::name::{self, DEFINER, GID};
use super::table::UndoTable;
use catalog::TableName;
use catalog::definition::{ForeignKey, TableDefinition};
use sql::ident::quote_qualified;
use std::collections::{BTreeMap, BTreeSet};

/// Suffix of the lock key of a new parent. Readers insert their fences on either side of it.
pub(super) const NEW_PARENT: &str = "x'0200000000000000'";
/// Errors for a missing column, collation, privilege, index or lock table: a table has changed since the
/// trigger was created, or the undo table was dropped. Writes continue, and the next participant transaction
/// repairs the trigger.
pub(super) const OUTDATED: &str = "1054, 1142, 1143, 1146, 1176, 1267";
/// Table alias for reads. Under a name that a trigger also writes to, all locks on the table are exclusive.
const SHARED: &str = "shared";

/// A foreign key, with the columns on both sides.
#[derive(Debug)]
pub(super) struct ForeignKeyLink {
    child: TableName,
    columns: LockedKey,
    parent: TableName,
    referred: LockedKey,
    /// A hash that is the same for all foreign keys that reference these columns.
    number: u64,
    /// True if changes of the parent update or delete its children.
    cascades: bool,
}

/// A trigger that checks global row locks along foreign keys. Its name contains a hash of its text, so an
/// existing trigger with that name is up to date.
#[derive(Debug)]
pub(super) struct ForeignKeyTrigger {
    pub(super) on: TableName,
    pub(super) name: String,
    pub(super) create: String,
}

impl ForeignKeyLink {
    /// Returns `None` if a column is missing, which can happen if `foreign_key_checks` was off.
    pub(super) fn of(
        (child, definition): (&TableName, &TableDefinition),
        key: &ForeignKey,
        parent: &TableDefinition,
    ) -> Option<ForeignKeyLink> {
        let referred = format!("{} {}", key.table, key.referred.join(" ").to_lowercase());
        Some(ForeignKeyLink {
            child: child.clone(),
            columns: LockedKey::of(definition, &key.columns)?,
            parent: key.table.clone(),
            referred: LockedKey::of(parent, &key.referred)?,
            number: name::number(referred.bytes()),
            cascades: key.changes_rows(),
        })
    }

    /// SQL expression for the prefix of the lock keys that changed children hold on the parent in `row`.
    pub(super) fn child_lock_prefix(&self, row: &str) -> String {
        self.start("child", &self.referred, row)
    }

    /// SQL expression for the prefix of the lock keys of this `kind` for the value of `key` in `row`; NULL if
    /// any part is NULL.
    fn start(&self, kind: &str, key: &LockedKey, row: &str) -> String {
        let lock_key = key.lock_key(format_args!("{kind} {}", self.number), row);
        format!("LEFT({lock_key}, 8)")
    }
}

/// A piece of a trigger body: table, event and SQL.
type Step<'l> = (&'l TableName, &'static str, String);

pub(super) fn if_changed(key: &LockedKey, then: &str) -> String {
    format!("IF NOT ({}) THEN {then}END IF; ", key.is_unchanged())
}

fn if_participant(then: &str) -> String {
    format!("IF {GID} IS NOT NULL THEN {then}END IF; ")
}

impl UndoTable {
    /// Returns the triggers that keep foreign keys from blocking this table's undo.
    pub(super) fn link_triggers(
        &self,
        links: &[ForeignKeyLink],
        has_snapshot_isolation: bool,
    ) -> Vec<ForeignKeyTrigger> {
        let bodies = |prefix: &str| {
            let mut bodies: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
            let children = links.iter().filter(|l| l.parent == self.table);
            let parents = links.iter().filter(|l| l.child == self.table);
            let steps = children.flat_map(|l| self.as_parent(l, prefix));
            for (on, event, step) in steps.chain(parents.flat_map(|l| self.as_child(l, prefix))) {
                bodies.entry((on, event)).or_default().insert(step);
            }
            bodies
        };
        let trigger = |(on, event): (&TableName, &'static str)| {
            let with = |prefix: &str| {
                let steps = bodies(prefix).remove(&(on, event));
                steps.into_iter().flatten().collect()
            };
            let lock_check = self.unless_bypassed(unless_undoing(with, has_snapshot_isolation));
            let body = bulk_insert::refusal(event) + &lock_check;
            self.link_trigger(&format!("AFTER {event}"), on, &body)
        };
        bodies("").into_keys().map(trigger).collect()
    }

    pub(super) fn link_trigger(&self, when: &str, on: &TableName, body: &str) -> ForeignKeyTrigger {
        let text = format!(
            "{when} ON {} FOR EACH ROW BEGIN DECLARE EXIT HANDLER FOR {OUTDATED} BEGIN END; {body}END",
            quote_qualified(&on.database, &on.table),
        );
        let name = name::link_trigger(&self.table, &text);
        let quoted = quote_qualified(&on.database, &name);
        ForeignKeyTrigger {
            on: on.clone(),
            create: format!("CREATE DEFINER={DEFINER} TRIGGER {quoted} {text}"),
            name,
        }
    }

    /// Trigger steps for the table as a parent. An undo deletes new parents, so other transactions must not
    /// add children to them.
    fn as_parent<'l>(&self, link: &'l ForeignKeyLink, prefix: &str) -> [Step<'l>; 4] {
        let start = link.start("parent", &link.referred, "NEW");
        let leave = self.acquire_lock(&format!("CONCAT({start}, {NEW_PARENT})"), prefix);
        let wait = self.wait_for_parent(&link.start("parent", &link.columns, "NEW"), prefix);
        let changed = if_changed(&link.referred, &leave);
        [
            (&link.parent, "insert", if_participant(&leave)),
            (&link.parent, "update", if_participant(&changed)),
            (&link.child, "update", if_changed(&link.columns, &wait)),
            (&link.child, "insert", wait),
        ]
    }

    /// Trigger steps for the table as a child. An undo returns children to their parents, so those parents
    /// must remain. So must parents whose change would cascade to a changed child.
    fn as_child<'l>(&self, link: &'l ForeignKeyLink, prefix: &str) -> Vec<Step<'l>> {
        let [old, new] = ["OLD", "NEW"]
            .map(|row| self.share_lock_parent(&link.start("child", &link.columns, row), prefix));
        let wait = self.wait_for_children(&link.child_lock_prefix("OLD"), prefix);
        let updated = if link.cascades {
            format!("{old}{}", if_changed(&link.columns, &new))
        } else {
            if_changed(&link.columns, &old)
        };
        let mut steps = vec![
            (&link.child, "delete", if_participant(&old)),
            (&link.child, "update", if_participant(&updated)),
            (&link.parent, "update", if_changed(&link.referred, &wait)),
            (&link.parent, "delete", wait),
        ];
        if link.cascades {
            steps.push((&link.child, "insert", if_participant(&new)));
        }
        steps
    }

    /// SQL that inserts a shared lock record for a parent, alongside those of other transactions.
    fn share_lock_parent(&self, start: &str, prefix: &str) -> String {
        format!(
            "BEGIN DECLARE this BINARY(16) DEFAULT CONCAT({start}, x'01', LEFT(UNHEX(SHA2({GID}, 256)), 7)); \
             DECLARE EXIT HANDLER FOR 1062, 1442 BEGIN END; \
             IF this IS NOT NULL THEN {prefix}INSERT INTO {} VALUES (this, {GID}); END IF; END; ",
            self.lock_table_name()
        )
    }

    /// SQL that waits for the transaction that inserted a parent. UUID_SHORT() increases, so a later writer's
    /// fences lie outside earlier ones and never fall into a gap that an earlier writer has locked.
    fn wait_for_parent(&self, start: &str, prefix: &str) -> String {
        let (lock_table, wait) = (self.lock_table_name(), wait_for_signal());
        let [below, above] = [("01", "~"), ("03", "")].map(|(side, not)| {
            format!("CONCAT(value, x'{side}', UNHEX(RIGHT(HEX({not}UUID_SHORT()), 14)))")
        });
        let read = format!(
            "SET this = CONCAT(value, {NEW_PARENT}); \
             {prefix}SELECT gid INTO holder FROM {lock_table} AS {SHARED} WHERE mark = this \
             LIMIT 1 LOCK IN SHARE MODE; \
             IF holder IS NOT NULL AND NOT (holder <=> {GID}) THEN {wait}END IF; "
        );
        self.between_fences(start, [&below, &above], &read, prefix)
    }

    /// SQL that waits for all transactions with a lock record for a parent. The writer holds an exclusive
    /// lock on that row.
    pub(super) fn wait_for_children(&self, start: &str, prefix: &str) -> String {
        let (lock_table, wait) = (self.lock_table_name(), wait_for_signal());
        let [below, above] = ["00", "ff"].map(|b| format!("CONCAT(value, REPEAT(x'{b}', 8))"));
        // Read one record at a time: a range read would continue to the row after the fence and lock it. The
        // server resets `sql_big_selects` when the trigger ends.
        let read = format!(
            "IF NOT @@sql_big_selects THEN SET sql_big_selects = 1; END IF; \
             SET this = below; REPEAT SET holder = NULL; \
             {prefix}SELECT mark, gid INTO this, holder FROM {lock_table} AS {SHARED} FORCE INDEX (PRIMARY) \
             WHERE mark > this AND mark <= above ORDER BY mark LIMIT 1 LOCK IN SHARE MODE; \
             IF holder IS NOT NULL AND NOT (holder <=> {GID}) THEN {wait}END IF; \
             UNTIL holder IS NULL END REPEAT; "
        );
        self.between_fences(start, [&below, &above], &read, prefix)
    }

    /// Wraps `read` in the insertion and deletion of two fences, which stay in the index until their
    /// transaction ends. Under LOCK TABLES the insert may fail (1442), but then there is no other session
    /// that a gap lock could block.
    fn between_fences(
        &self,
        start: &str,
        [below, above]: [&str; 2],
        read: &str,
        prefix: &str,
    ) -> String {
        let lock_table = self.lock_table_name();
        format!(
            "BEGIN DECLARE value BINARY(8) DEFAULT {start}; DECLARE below, above, this, holder BINARY(16); \
             DECLARE waited_ms INT DEFAULT 0; DECLARE CONTINUE HANDLER FOR NOT FOUND, 1442 BEGIN END; IF \
             value IS NOT NULL THEN SET below = {below}, above = {above}; {prefix}INSERT INTO {lock_table} \
             VALUES (below, NULL), (above, NULL); {read}{prefix}DELETE FROM {lock_table} WHERE mark = \
             below; {prefix}DELETE FROM {lock_table} WHERE mark = above; END IF; END; "
        )
    }
}
