//! What in a table's definition keeps every job from moving it, and the steps that change that.

use bulk::primary_key::{PrimaryKey, identifying_key};
use catalog::Table;
use catalog::definition::Column;
use schema::temp_table::LOSSY_CHARSETS;
use sql::ident::quote_name;
use std::fmt;

/// A reason why a table cannot be resharded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefinitionObstacle {
    /// The reason, which names the table.
    pub why: String,
    /// What removes it from a table that has rows, and whether that blocks writes.
    pub steps: String,
}

impl fmt::Display for DefinitionObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.why, self.steps)
    }
}

/// Returns the obstacles in a table's engine, key and columns.
pub fn of_table(table: &Table) -> Vec<DefinitionObstacle> {
    let whole = [of_engine(table), of_key(table)].into_iter().flatten();
    whole.chain(of_columns(table)).collect()
}

fn of_engine(table: &Table) -> Option<DefinitionObstacle> {
    let name = &table.name;
    table
        .definition
        .non_transactional
        .then(|| DefinitionObstacle {
            why: format!("{name} has a storage engine without transactions: use InnoDB"),
            steps: format!(
                "run ALTER TABLE {} ENGINE = InnoDB, which blocks writes",
                name.quoted()
            ),
        })
}

fn of_key(table: &Table) -> Option<DefinitionObstacle> {
    let name = &table.name;
    let why = PrimaryKey::of(&table.definition).err()?;
    let replacing = match identifying_key(&table.definition) {
        Some(_) => "DROP PRIMARY KEY, ",
        None => "",
    };
    Some(DefinitionObstacle {
        why: format!("{name}: {why}"),
        steps: format!(
            "if its sharding key and some more columns identify its rows, run ALTER TABLE {} {replacing}ADD \
             PRIMARY KEY (...), which can block distributed transactions on it but no other writes. \
             Otherwise stop its writers, create a table that also has an AUTO_INCREMENT primary key, fill it \
             with INSERT ... SELECT, swap the two with RENAME TABLE, and drop the old one",
            name.quoted()
        ),
    })
}

pub(super) fn of_columns(table: &Table) -> Vec<DefinitionObstacle> {
    let name = &table.name;
    let quoted = name.quoted();
    let columns = table.definition.columns.iter();
    let is_lossy = |column: &&Column| {
        let charset = column.collation.split('_').next().unwrap_or_default();
        LOSSY_CHARSETS.contains(&charset)
    };
    let with_empty_member = columns
        .clone()
        .find(|column| has_empty_member(&column.data_type));
    let empty_member = with_empty_member.map(|column| DefinitionObstacle {
        why: format!(
            "{name}.{} has '' among the values of its ENUM or SET, which copying cannot tell from an empty \
             or invalid value: remove it from the list",
            column.name
        ),
        steps: format!(
            "if rows have that value, run ALTER TABLE {quoted} MODIFY {} VARCHAR(255), with the column's \
             other attributes. Either change blocks writes",
            quote_name(&column.name)
        ),
    });
    let lossy = columns.clone().find(is_lossy).map(|column| DefinitionObstacle {
        why: format!(
            "{name}.{} has the collation {}, whose strings do not always survive conversion: use utf8mb4",
            column.name, column.collation
        ),
        steps: format!("run ALTER TABLE {quoted} CONVERT TO CHARACTER SET utf8mb4, which blocks writes"),
    });
    empty_member.into_iter().chain(lossy).collect()
}

/// True for `enum('a','')` and `set('a','')`.
fn has_empty_member(data_type: &str) -> bool {
    let list = data_type.strip_prefix("enum(");
    let mut rest = list.or(data_type.strip_prefix("set(")).unwrap_or_default();
    while let Some(text) = rest.strip_prefix('\'') {
        // A doubled quote inside a string is an escaped quote.
        let mut end = 0;
        let bytes = text.as_bytes();
        while let Some(b) = bytes.get(end) {
            match (b, bytes.get(end + 1)) {
                (b'\'', Some(b'\'')) => end += 2,
                (b'\'', _) => break,
                _ => end += 1,
            }
        }
        if end == 0 {
            return true;
        }
        rest = text.get(end + 1..).unwrap_or_default();
        rest = rest.strip_prefix(',').unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::has_empty_member;

    #[test]
    fn an_empty_member_is_detected() {
        for (data_type, has) in [
            ("enum('a','')", true),
            ("enum('')", true),
            ("set('a','')", true),
            ("enum('','b')", true),
            ("enum('a','''','b,''')", false),
            ("varchar(3)", false),
        ] {
            assert_eq!(has_empty_member(data_type), has, "{data_type}");
        }
    }
}
