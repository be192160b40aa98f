//! Compares two whole definitions of a table, and derives the ALTER TABLE that makes them equal.

use catalog::TableName;
use sql::Flavor;
use sql::ident::quote_name;
use sql::shown_table::{ShownTable, TableItem, TableItemKind};

/// How a table differs from the definition that it should have.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DefinitionRepair {
    /// Each difference, in words.
    pub differences: Vec<String>,
    /// The clauses of the ALTER TABLE that removes them.
    pub clauses: Vec<String>,
}

/// Returns the name of an item's namespace, and the keyword that drops it.
fn class_of(item: &TableItem) -> (&'static str, &'static str) {
    match item.kind {
        TableItemKind::Column => ("column", "COLUMN"),
        TableItemKind::ForeignKey => ("foreign key", "FOREIGN KEY"),
        TableItemKind::Check => ("check", "CONSTRAINT"),
        TableItemKind::Period => ("period", "PERIOD FOR"),
        _ => ("index", "KEY"),
    }
}

fn counterpart<'t>(table: &'t ShownTable<'_>, item: &TableItem) -> Option<&'t TableItem> {
    let mut items = table.items.iter();
    items.find(|other| class_of(other) == class_of(item) && other.name == item.name)
}

fn text(table: &ShownTable<'_>, item: &TableItem) -> String {
    table.slice(item.tokens.clone())
}

/// Returns the position clause of a column.
fn position(table: &ShownTable<'_>, column: &TableItem) -> String {
    let earlier = table
        .columns()
        .take_while(|other| other.name != column.name);
    earlier.last().map_or("FIRST".to_string(), |previous| {
        format!("AFTER {}", quote_name(&previous.name))
    })
}

/// Returns the table options and the partitioning, without the AUTO_INCREMENT counter.
fn options(table: &ShownTable<'_>) -> String {
    let options = table
        .options
        .iter()
        .filter(|option| option.name != "AUTO_INCREMENT");
    let parts = options
        .map(|option| option.tokens.clone())
        .chain(table.partitioning.clone());
    Vec::from_iter(parts.map(|tokens| table.slice(tokens))).join(" ")
}

/// Returns the clauses that remove what `actual` has beyond the options of `wanted`.
fn option_resets(actual: &ShownTable<'_>, wanted: &ShownTable<'_>) -> String {
    let extra = actual
        .options
        .iter()
        .filter(|o| o.name != "AUTO_INCREMENT" && wanted.option(&o.name).is_none());
    String::from_iter(extra.map(|option| match option.value.bytes().next() {
        Some(b'\'') => format!("{}='' ", option.name),
        Some(b'0'..=b'9') if !option.name.starts_with("STATS_") => format!("{}=0 ", option.name),
        _ => format!("{}=DEFAULT ", option.name),
    }))
}

impl DefinitionRepair {
    /// Compares two results of SHOW CREATE TABLE. The order of indexes and constraints does not count.
    /// Returns `None` if one cannot be parsed.
    pub fn of(actual: &str, wanted: &str, flavor: Flavor) -> Option<Self> {
        let actual = ShownTable::parse(actual, flavor)?;
        let wanted = ShownTable::parse(wanted, flavor)?;
        let mut repair = Self::default();
        for item in actual
            .items
            .iter()
            .filter(|item| counterpart(&wanted, item).is_none())
        {
            repair.note(item, "is extra");
            repair.drop_item(item);
        }
        for item in &wanted.items {
            repair.restore(&actual, &wanted, item);
        }
        let has = options(&actual);
        let wants = options(&wanted);
        if has != wants {
            repair.differences.push(format!("the options are {has}"));
            let is_extra = actual.partitioning.is_some() && wanted.partitioning.is_none();
            let removal = if is_extra { " REMOVE PARTITIONING" } else { "" };
            repair.clauses.push(format!(
                "{}{wants}{removal}",
                option_resets(&actual, &wanted)
            ));
        }
        Some(repair)
    }

    /// Returns the statement that repairs `table`; `None` if nothing differs.
    pub fn statement(&self, table: &TableName) -> Option<String> {
        let clauses = self.clauses.join(", ");
        (!clauses.is_empty()).then(|| format!("ALTER TABLE {} {clauses}", table.quoted()))
    }

    fn restore(&mut self, actual: &ShownTable<'_>, wanted: &ShownTable<'_>, item: &TableItem) {
        let definition = text(wanted, item);
        let placed = || format!("{definition} {}", position(wanted, item));
        match counterpart(actual, item) {
            None => {
                self.note(item, "is missing");
                let added = if item.is_column() {
                    placed()
                } else {
                    definition.clone()
                };
                self.clauses.push(format!("ADD {added}"));
            }
            Some(own) if item.is_column() => {
                if text(actual, own) != definition
                    || position(actual, own) != position(wanted, item)
                {
                    self.note(item, "differs");
                    self.clauses.push(format!("MODIFY {}", placed()));
                }
            }
            Some(own) if text(actual, own) != definition => {
                self.note(item, "differs");
                self.drop_item(own);
                self.clauses.push(format!("ADD {definition}"));
            }
            Some(_) => {}
        }
    }

    fn note(&mut self, item: &TableItem, what: &str) {
        self.differences
            .push(format!("{} {} {what}", class_of(item).0, item.name));
    }

    fn drop_item(&mut self, item: &TableItem) {
        self.clauses.push(format!(
            "DROP {} {}",
            class_of(item).1,
            quote_name(&item.name)
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clauses(actual: &str, wanted: &str) -> String {
        DefinitionRepair::of(actual, wanted, Flavor::default())
            .unwrap()
            .clauses
            .join(", ")
    }

    #[test]
    fn each_difference_has_its_clause() {
        let wanted = "(`a` int, `b` int, KEY `x` (`a`), KEY `y` (`b`)) ENGINE=InnoDB";
        let reordered =
            "(`a` int, `b` int, KEY `y` (`b`), KEY `x` (`a`)) ENGINE=InnoDB AUTO_INCREMENT=5";
        assert_eq!(clauses(reordered, wanted), "");
        let actual = "(`a` bigint, KEY `x` (`a` DESC), KEY `z` (`a`)) ENGINE=InnoDB COMMENT='c'";
        assert_eq!(
            clauses(actual, wanted),
            "DROP KEY `z`, MODIFY `a` int FIRST, ADD `b` int AFTER `a`, DROP KEY `x`, ADD KEY `x` (`a`), \
             ADD KEY `y` (`b`), COMMENT='' ENGINE=InnoDB"
        );
    }
}
