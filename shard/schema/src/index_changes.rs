//! Derives the ALTER TABLE that takes back a change of indexes, from SHOW CREATE TABLE before and after it.

use sql::Flavor;
use sql::ident::quote_name;
use sql::shown_table::{ShownTable, TableItem, TableItemKind};

/// Returns the secondary indexes of `shown` that `other` lacks.
fn extra_indexes<'s>(shown: &'s ShownTable<'_>, other: &ShownTable<'_>) -> Vec<&'s TableItem> {
    use TableItemKind::{Key, SpecialKey, UniqueKey};
    let known = Vec::from_iter(other.items.iter().map(|item| text(other, item)));
    let items = shown.items.iter();
    let indexes = items.filter(|item| matches!(item.kind, UniqueKey | Key | SpecialKey));
    indexes
        .filter(|index| !known.contains(&text(shown, index)))
        .collect()
}

fn text(shown: &ShownTable<'_>, item: &TableItem) -> String {
    shown.slice(item.tokens.clone())
}

/// Returns the clauses that give the table `now` the secondary indexes of `before`; empty if it has them.
/// Returns `None` if a definition cannot be parsed.
pub fn restore_indexes(before: &str, now: &str, flavor: Flavor) -> Option<String> {
    let before = ShownTable::parse(before, flavor)?;
    let now = ShownTable::parse(now, flavor)?;
    let added = extra_indexes(&now, &before).into_iter();
    let drops = added.map(|index| format!("DROP KEY {}", quote_name(&index.name)));
    // A new index replaces the one that a server has created for a foreign key.
    let lost = extra_indexes(&before, &now).into_iter();
    let adds = lost.map(|index| format!("ADD {}", text(&before, index)));
    Some(Vec::from_iter(drops.chain(adds)).join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_indexes_are_dropped_and_replaced_ones_added() {
        let table =
            |keys| format!("CREATE TABLE `t` (\n  `a` int,\n  `b` int,\n  {keys}\n) ENGINE=InnoDB");
        let before = table("KEY `a` (`a`)");
        let restore = |now: &str| restore_indexes(&before, now, Flavor::default()).unwrap();
        assert_eq!(restore(&before), "");
        assert_eq!(
            restore(&table("UNIQUE KEY `ab` (`a`,`b`)")),
            "DROP KEY `ab`, ADD KEY `a` (`a`)"
        );
    }
}
