//! The write guard along foreign keys (decision 37). A table with images has triggers on the tables that it
//! refers to and on those that refer to it. All of them use its own guard table.
//!
//! Many transactions may have to do with one parent row at once, and none may hold up another. So these marks
//! are read with shared locks. Such a read locks gaps, too: the reader first inserts two *fences*, rows
//! without a transaction, so that others insert nothing into those gaps. Marks and fences of one value begin
//! with the same eight bytes.

use super::bulk;
use super::guard::{GuardedKey, unless_undoing, wait_for_word};
use super::name::{self, DEFINER, GID};
use super::table::UndoTable;
use catalog::TableName;
use catalog::definition::{ForeignKey, TableDefinition};
use sql::ident::quote_qualified;
use std::collections::{BTreeMap, BTreeSet};

/// What the mark of a new parent ends with. Those who search for it have their fences on either side.
pub(super) const NEW_PARENT: &str = "x'0200000000000000'";
/// A column, a collation, a right, an index or the guard table is gone: a table has changed since the trigger
/// was made, or somebody has dropped the images. Writes go on, and the next transaction beside its home fixes
/// it.
pub(super) const OUTDATED: &str = "1054, 1142, 1143, 1146, 1176, 1267";
/// An alias for reads. Under a name by which a trigger also writes a table, all its locks are exclusive.
const SHARED: &str = "shared";

/// A foreign key, with the columns at both its ends.
#[derive(Debug)]
pub(super) struct Link {
    child: TableName,
    columns: GuardedKey,
    parent: TableName,
    referred: GuardedKey,
    /// The same for all foreign keys to these columns.
    number: u64,
    /// Children change or go with their parent.
    cascades: bool,
}

/// A trigger for foreign keys. Its name follows from its text: one that has the name is current.
#[derive(Debug)]
pub(super) struct LinkTrigger {
    pub(super) on: TableName,
    pub(super) name: String,
    pub(super) create: String,
}

impl Link {
    /// `None` if a column is missing, as it can be where foreign_key_checks was off.
    pub(super) fn of(
        (child, definition): (&TableName, &TableDefinition),
        key: &ForeignKey,
        parent: &TableDefinition,
    ) -> Option<Link> {
        let referred = format!("{} {}", key.table, key.referred.join(" ").to_lowercase());
        Some(Link {
            child: child.clone(),
            columns: GuardedKey::of(definition, &key.columns)?,
            parent: key.table.clone(),
            referred: GuardedKey::of(parent, &key.referred)?,
            number: name::number(referred.bytes()),
            cascades: key.changes_rows(),
        })
    }

    /// What the marks begin with that changed children leave for the parent in `row`.
    pub(super) fn held(&self, row: &str) -> String {
        self.start("child", &self.referred, row)
    }

    /// What marks of a kind begin with, for the value that `key` has in `row`; NULL if a part is.
    fn start(&self, kind: &str, key: &GuardedKey, row: &str) -> String {
        let mark = key.mark(format_args!("{kind} {}", self.number), row);
        format!("LEFT({mark}, 8)")
    }
}

/// What a trigger does, on which table and at which event.
type Step<'l> = (&'l TableName, &'static str, String);

pub(super) fn if_changed(key: &GuardedKey, then: &str) -> String {
    format!("IF NOT ({}) THEN {then}END IF; ", key.stays())
}

fn beside_home(then: &str) -> String {
    format!("IF {GID} IS NOT NULL THEN {then}END IF; ")
}

impl UndoTable {
    /// The triggers that keep foreign keys from getting in the way of this table's undo.
    pub(super) fn link_triggers(
        &self,
        links: &[Link],
        has_snapshot_isolation: bool,
    ) -> Vec<LinkTrigger> {
        let bodies = |head: &str| {
            let mut bodies: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
            let children = links.iter().filter(|l| l.parent == self.table);
            let parents = links.iter().filter(|l| l.child == self.table);
            let steps = children.flat_map(|l| self.as_parent(l, head));
            for (on, event, step) in steps.chain(parents.flat_map(|l| self.as_child(l, head))) {
                bodies.entry((on, event)).or_default().insert(step);
            }
            bodies
        };
        let trigger = |(on, event): (&TableName, &'static str)| {
            let with = |head: &str| {
                let steps = bodies(head).remove(&(on, event));
                steps.into_iter().flatten().collect()
            };
            let guard = self.unless_clear(unless_undoing(with, has_snapshot_isolation));
            let body = bulk::refusal(event) + &guard;
            self.link_trigger(&format!("AFTER {event}"), on, &body)
        };
        bodies("").into_keys().map(trigger).collect()
    }

    pub(super) fn link_trigger(&self, when: &str, on: &TableName, body: &str) -> LinkTrigger {
        let text = format!(
            "{when} ON {} FOR EACH ROW BEGIN DECLARE EXIT HANDLER FOR {OUTDATED} BEGIN END; {body}END",
            quote_qualified(&on.database, &on.table),
        );
        let name = name::link_trigger(&self.table, &text);
        let quoted = quote_qualified(&on.database, &name);
        LinkTrigger {
            on: on.clone(),
            create: format!("CREATE DEFINER={DEFINER} TRIGGER {quoted} {text}"),
            name,
        }
    }

    /// An undo takes new parents away, so these get no children of others.
    fn as_parent<'l>(&self, link: &'l Link, head: &str) -> [Step<'l>; 4] {
        let start = link.start("parent", &link.referred, "NEW");
        let leave = self.meet(&format!("CONCAT({start}, {NEW_PARENT})"), head);
        let wait = self.wait_for_parent(&link.start("parent", &link.columns, "NEW"), head);
        let changed = if_changed(&link.referred, &leave);
        [
            (&link.parent, "insert", beside_home(&leave)),
            (&link.parent, "update", beside_home(&changed)),
            (&link.child, "update", if_changed(&link.columns, &wait)),
            (&link.child, "insert", wait),
        ]
    }

    /// An undo gives children back to their parents, so these stay. So do parents that would take a changed
    /// child with them.
    fn as_child<'l>(&self, link: &'l Link, head: &str) -> Vec<Step<'l>> {
        let [old, new] =
            ["OLD", "NEW"].map(|row| self.hold(&link.start("child", &link.columns, row), head));
        let wait = self.wait_for_children(&link.held("OLD"), head);
        let updated = match link.cascades {
            true => format!("{old}{}", if_changed(&link.columns, &new)),
            false => if_changed(&link.columns, &old),
        };
        let mut steps = vec![
            (&link.child, "delete", beside_home(&old)),
            (&link.child, "update", beside_home(&updated)),
            (&link.parent, "update", if_changed(&link.referred, &wait)),
            (&link.parent, "delete", wait),
        ];
        if link.cascades {
            steps.push((&link.child, "insert", beside_home(&new)));
        }
        steps
    }

    /// Leaves a mark for a parent, beside those of other transactions.
    fn hold(&self, start: &str, head: &str) -> String {
        format!(
            "BEGIN DECLARE this BINARY(16) DEFAULT CONCAT({start}, x'01', LEFT(UNHEX(SHA2({GID}, 256)), 7)); \
             DECLARE EXIT HANDLER FOR 1062, 1442 BEGIN END; \
             IF this IS NOT NULL THEN {head}INSERT INTO {} VALUES (this, {GID}); END IF; END; ",
            self.guard_name()
        )
    }

    /// Waits for the transaction that made a parent. Fences of later writers stand outside of earlier ones,
    /// since UUID_SHORT() grows: so none falls into the gap that an earlier writer has locked.
    fn wait_for_parent(&self, start: &str, head: &str) -> String {
        let (guard, wait) = (self.guard_name(), wait_for_word());
        let [below, above] = [("01", "~"), ("03", "")].map(|(side, not)| {
            format!("CONCAT(value, x'{side}', UNHEX(RIGHT(HEX({not}UUID_SHORT()), 14)))")
        });
        let read = format!(
            "SET this = CONCAT(value, {NEW_PARENT}); \
             {head}SELECT gid INTO holder FROM {guard} AS {SHARED} WHERE mark = this \
             LIMIT 1 LOCK IN SHARE MODE; \
             IF holder IS NOT NULL AND NOT (holder <=> {GID}) THEN {wait}END IF; "
        );
        self.between_fences(start, [&below, &above], &read, head)
    }

    /// Waits for all transactions that have left a mark for a parent. The writer has that row to itself.
    pub(super) fn wait_for_children(&self, start: &str, head: &str) -> String {
        let (guard, wait) = (self.guard_name(), wait_for_word());
        let [below, above] = ["00", "ff"].map(|b| format!("CONCAT(value, REPEAT(x'{b}', 8))"));
        // One at a time: a read of them all would go on to the row behind the fence, and lock it.
        // A server takes the setting back when the trigger ends.
        let read = format!(
            "IF NOT @@sql_big_selects THEN SET sql_big_selects = 1; END IF; \
             SET this = below; REPEAT SET holder = NULL; \
             {head}SELECT mark, gid INTO this, holder FROM {guard} AS {SHARED} FORCE INDEX (PRIMARY) \
             WHERE mark > this AND mark <= above ORDER BY mark LIMIT 1 LOCK IN SHARE MODE; \
             IF holder IS NOT NULL AND NOT (holder <=> {GID}) THEN {wait}END IF; \
             UNTIL holder IS NULL END REPEAT; "
        );
        self.between_fences(start, [&below, &above], &read, head)
    }

    /// Fences that are deleted stay in the index until their transaction ends. Under LOCK TABLES there may be
    /// none (1442), and no others whom a gap would hold up.
    fn between_fences(
        &self,
        start: &str,
        [below, above]: [&str; 2],
        read: &str,
        head: &str,
    ) -> String {
        let guard = self.guard_name();
        format!(
            "BEGIN DECLARE value BINARY(8) DEFAULT {start}; \
             DECLARE below, above, this, holder BINARY(16); DECLARE waited_ms INT DEFAULT 0; \
             DECLARE CONTINUE HANDLER FOR NOT FOUND, 1442 BEGIN END; \
             IF value IS NOT NULL THEN SET below = {below}, above = {above}; \
             {head}INSERT INTO {guard} VALUES (below, NULL), (above, NULL); {read}\
             {head}DELETE FROM {guard} WHERE mark = below; {head}DELETE FROM {guard} WHERE mark = above; \
             END IF; END; "
        )
    }
}
