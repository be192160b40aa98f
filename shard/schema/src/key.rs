//! Validates sharding keys, unique keys and AUTO_INCREMENT columns against a table definition.

use crate::collation_weights::charset_of;
use catalog::column_type::TypeParts;
use catalog::definition::{Column, TableDefinition};
use catalog::{AutoIncrement, KeyColumn, KeyType, Sharding, TextRule};
use errors::RuleObstacle;

/// Maximum number of columns in a sharding key.
pub(crate) const KEY_COLUMNS_MAX: usize = 8;
/// Maximum DECIMAL precision whose scaled values fit in 128 bits.
const DECIMAL_DIGITS_MAX: u8 = 36;
/// Largest generated ID for a DOUBLE column: all integers up to this value are exact.
const EXACT_DOUBLE: u64 = 1 << 53;
/// Largest generated ID for a FLOAT column.
const EXACT_FLOAT: u64 = 1 << 24;

/// Returns the table's AUTO_INCREMENT column and the largest ID that fits in it.
pub fn auto_increment(table: &TableDefinition) -> Option<AutoIncrement> {
    let c = table.columns.iter().find(|c| c.auto_increment)?;
    let parts = TypeParts::of(c);
    let max = match parts.integer_bounds() {
        Some((_, max)) => u64::try_from(max).unwrap_or(u64::MAX),
        None if parts.base == "float" => EXACT_FLOAT,
        None => EXACT_DOUBLE,
    };
    Some(AutoIncrement {
        column: c.name.clone(),
        max,
    })
}

/// Resolves the named columns to a typed sharding key, or returns why they cannot form one.
pub fn sharding_key(
    table: &TableDefinition,
    columns: &[String],
) -> Result<Vec<KeyColumn>, RuleObstacle> {
    if columns.is_empty() || columns.len() > KEY_COLUMNS_MAX {
        let max = KEY_COLUMNS_MAX;
        return Err(RuleObstacle::KeyColumns { max });
    }
    let mut out: Vec<KeyColumn> = Vec::new();
    for name in columns {
        let column = name.clone();
        let Some(c) = table.column(name) else {
            return Err(RuleObstacle::NoColumn { column });
        };
        if out.iter().any(|k| k.name == c.name) {
            return Err(RuleObstacle::DuplicateColumn { column });
        }
        out.push(KeyColumn {
            name: c.name.clone(),
            kind: key_type(c)?,
        });
    }
    Ok(out)
}

/// Returns the key type of a sharding key column with the new definition `column`, if that keeps every
/// existing value on its shard.
pub fn altered_key_type(key: &KeyColumn, column: &Column) -> Option<KeyType> {
    key_type(column).ok().filter(|kind| kind.covers(&key.kind))
}

/// Returns true if both columns are integers and the new range includes the old one.
pub fn preserves_integer_range(old: &Column, new: &Column) -> bool {
    let bounds = |column: &Column| TypeParts::of(column).integer_bounds();
    let both = bounds(old).zip(bounds(new));
    both.is_some_and(|(old, new)| new.0 <= old.0 && old.1 <= new.1)
}

/// Updates the key types of `sharding` for the key columns that are wider in `table`.
pub fn widen_key_types(mut sharding: Sharding, table: &TableDefinition) -> Sharding {
    for key in &mut sharding.key {
        let now = table.column(&key.name).and_then(|c| key_type(c).ok());
        if let Some(kind) = now.filter(|k| k.covers(&key.kind)) {
            key.kind = kind;
        }
    }
    sharding
}

fn key_type(column: &Column) -> Result<KeyType, RuleObstacle> {
    let name = column.name.clone();
    if column.generated.is_some() {
        return Err(RuleObstacle::Generated { column: name });
    }
    if let Some(clock) = column.on_update.clone() {
        return Err(RuleObstacle::OnUpdate {
            column: name,
            clock,
        });
    }
    let parts = TypeParts::of(column);
    if let Some((min, max)) = parts.integer_bounds() {
        return Ok(KeyType::Integer { min, max });
    }
    let small = |n: Option<u32>| n.and_then(|n| u8::try_from(n).ok());
    match (parts.base, parts.first) {
        ("decimal", Some(_)) if !parts.unsigned => {
            match (small(parts.first), small(parts.second)) {
                (Some(precision), Some(scale)) if precision <= DECIMAL_DIGITS_MAX => {
                    Ok(KeyType::Decimal { precision, scale })
                }
                _ => Err(not_exact(column, parts.base)),
            }
        }
        ("date", _) => Ok(KeyType::Date),
        ("datetime", _) => Ok(KeyType::DateTime {
            fsp: small(parts.first).unwrap_or(0),
        }),
        ("timestamp", _) => Ok(KeyType::Timestamp {
            fsp: small(parts.first).unwrap_or(0),
        }),
        ("varbinary", Some(len)) => Ok(KeyType::Bytes { len }),
        ("binary", Some(len)) => Ok(KeyType::Binary { len }),
        ("uuid", _) => Ok(KeyType::Uuid),
        ("char" | "varchar", Some(chars)) => {
            let collation = column.collation.clone();
            // These character sets lack or remap ASCII characters, or have one code for two characters.
            let is_unsupported = matches!(charset_of(&collation), Some("swe7" | "sjis" | "cp932"));
            let Some(mut rule) = TextRule::of_collation(&collation).filter(|_| !is_unsupported)
            else {
                return Err(RuleObstacle::Collation {
                    column: name,
                    collation,
                });
            };
            // CHAR strips trailing spaces, regardless of the collation's pad attribute.
            rule.pad_space |= parts.base == "char";
            Ok(KeyType::Text {
                rule,
                collation,
                chars,
            })
        }
        (other, _) => Err(not_exact(column, other)),
    }
}

fn not_exact(c: &Column, base: &str) -> RuleObstacle {
    RuleObstacle::InexactType {
        column: c.name.clone(),
        data_type: base.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::definition::Generated;

    fn column(name: &str, data_type: &str) -> Column {
        Column {
            name: name.into(),
            data_type: data_type.into(),
            ..Column::default()
        }
    }

    fn kind(data_type: &str) -> Result<KeyType, RuleObstacle> {
        let collation = "utf8mb4_bin".to_string();
        key_type(&Column {
            collation,
            ..column("c", data_type)
        })
    }

    #[test]
    fn key_types_are_parsed_from_column_types() {
        let int = |min, max| Ok(KeyType::Integer { min, max });
        assert_eq!(kind("tinyint(4)"), int(-128, 127));
        assert_eq!(kind("int"), int(-(1 << 31), (1 << 31) - 1));
        assert_eq!(kind("int(10) unsigned zerofill"), int(0, (1 << 32) - 1));
        assert_eq!(kind("bigint unsigned"), int(0, (1 << 64) - 1));
        let precision = 10;
        let scale = 2;
        assert_eq!(
            kind("decimal(10,2)"),
            Ok(KeyType::Decimal { precision, scale })
        );
        assert_eq!(kind("date"), Ok(KeyType::Date));
        assert_eq!(kind("datetime"), Ok(KeyType::DateTime { fsp: 0 }));
        assert_eq!(kind("datetime(6)"), Ok(KeyType::DateTime { fsp: 6 }));
        assert_eq!(kind("varbinary(16)"), Ok(KeyType::Bytes { len: 16 }));
        assert_eq!(kind("binary(16)"), Ok(KeyType::Binary { len: 16 }));
        assert_eq!(kind("uuid"), Ok(KeyType::Uuid));
        assert!(matches!(
            kind("varchar(40)"),
            Ok(KeyType::Text { chars: 40, .. })
        ));
        for no in [
            "double",
            "decimal(40,2)",
            "decimal(10,2) unsigned",
            "enum('a','b')",
            "time",
            "text",
        ] {
            assert!(
                kind(no).unwrap_err().to_string().contains("exactly"),
                "{no}"
            );
        }
    }

    #[test]
    fn generated_and_on_update_columns_are_rejected_but_default_expressions_are_not() {
        let generated = Some(Generated {
            expression: "1".into(),
            stored: true,
        });
        let c = Column {
            generated,
            ..column("c", "int")
        };
        assert!(key_type(&c).unwrap_err().to_string().contains("generated"));
        let on_update = Some("current_timestamp()".to_string());
        let c = Column {
            on_update,
            ..column("c", "datetime")
        };
        assert!(
            key_type(&c)
                .unwrap_err()
                .to_string()
                .contains("ON UPDATE current_timestamp()")
        );
        let default = Some("floor(rand())".to_string());
        let c = Column {
            default,
            ..column("c", "int")
        };
        assert!(key_type(&c).is_ok());
    }

    #[test]
    fn key_columns_are_spelled_as_in_the_table() {
        let table = TableDefinition {
            columns: vec![column("id", "int")],
            ..TableDefinition::default()
        };
        assert_eq!(sharding_key(&table, &["ID".into()]).unwrap()[0].name, "id");
    }

    #[test]
    fn ids_fit_the_column() {
        let max = |data_type: &str| {
            let c = Column {
                auto_increment: true,
                ..column("id", data_type)
            };
            let columns = vec![c];
            let table = TableDefinition {
                columns,
                ..TableDefinition::default()
            };
            auto_increment(&table).map(|a| a.max)
        };
        assert_eq!(max("tinyint(3) unsigned"), Some(255));
        assert_eq!(max("bigint unsigned"), Some(u64::MAX));
        assert_eq!(max("double"), Some(1 << 53));
    }
}
