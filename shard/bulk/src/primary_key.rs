//! Builds SQL conditions on primary keys, for a row in a binlog event and for a chunk.

use catalog::SameName;
use catalog::definition::{Column, ForeignKey, TableDefinition, UniqueKey};
use schema::collation_weights::charset_of;
use sql::ident::quote_name;
use std::net::{Ipv4Addr, Ipv6Addr};
use wire::binlog::FieldValue;

/// A key value as a constant SQL expression.
pub type Literal = String;

/// The key that identifies and orders rows: the primary key, or a unique key in its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrimaryKey {
    /// The columns, in key order.
    parts: Vec<KeyPart>,
    /// The name of the index, unless it is the primary key or not known.
    unique_index: Option<String>,
}

/// Returns a table's primary key or, if it has none, its shortest unique key of whole NOT NULL columns.
pub fn identifying_key(table: &TableDefinition) -> Option<&UniqueKey> {
    let identifies = |name: &String| {
        let column = table.column(name);
        column.is_some_and(|c| !c.nullable && c.generated.is_none() && PartKind::of(c).is_some())
    };
    let keys = table.unique_keys.iter();
    let primary = keys.clone().find(|key| key.name == "PRIMARY");
    let whole = keys.filter(|key| key.partial.is_empty() && key.columns.iter().all(identifies));
    primary.or_else(|| whole.min_by_key(|key| (key.columns.len(), &key.name)))
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct KeyPart {
    /// The quoted column name.
    name: String,
    /// The column's position in the table.
    index: usize,
    kind: PartKind,
}

impl KeyPart {
    /// Takes the position and type of `column`, for use in conditions on the column `name`.
    fn of(table: &TableDefinition, column: &str, name: &str) -> Result<KeyPart, String> {
        let columns = table.columns.iter().enumerate();
        let mut columns = columns.filter(|(_, c)| c.name.is_name(column));
        let found = columns.next();
        let (index, found) = found.ok_or_else(|| format!("column {column} could not be read"))?;
        let kind = PartKind::of(found).ok_or_else(|| {
            let kind = &found.data_type;
            format!("its key has the column {column} of type {kind}, which resharding does not support yet")
        })?;
        let name = quote_name(name);
        Ok(KeyPart { name, index, kind })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PartKind {
    Signed,
    Unsigned,
    /// A string with its character set and collation.
    Text(String, String),
    /// A string in this character set whose collation differs in the shadow table. Each table compares it by
    /// its own collation, so a range holds for one table only.
    Recollated(String),
    /// Binary data, zero-padded to this length; the binlog omits the padding.
    Bytes(usize),
    Temporal,
    Decimal,
    Year,
    /// Compared and sorted by index; holds an upper bound on the number of values.
    Enum(usize),
    Uuid,
    Inet6,
    Inet4,
}

/// An ENUM with more values is compared by range instead of with an IN list.
const ENUM_VALUES_MAX: usize = 1000;

impl PartKind {
    fn of(column: &Column) -> Option<PartKind> {
        let kind = column.data_type.as_str();
        let name = kind.split(['(', ' ']).next().unwrap_or_default();
        Some(match name {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => {
                if kind.contains("unsigned") {
                    PartKind::Unsigned
                } else {
                    PartKind::Signed
                }
            }
            "char" | "varchar" => {
                let collation = column.collation.clone();
                PartKind::Text(charset_of(&collation)?.to_string(), collation)
            }
            "binary" => {
                let len = kind.split(['(', ')']).nth(1).and_then(|n| n.parse().ok());
                PartKind::Bytes(len.unwrap_or(1))
            }
            "varbinary" => PartKind::Bytes(0),
            "date" | "datetime" | "timestamp" => PartKind::Temporal,
            "decimal" => PartKind::Decimal,
            // YEAR(2) is sorted by year but compared by its digits: 99 > 00.
            "year" if !kind.contains("(2)") => PartKind::Year,
            // Commas inside values inflate the count, which only adds indexes that no row has.
            "enum" => PartKind::Enum(1 + kind.matches(',').count()),
            "uuid" => PartKind::Uuid,
            "inet6" => PartKind::Inet6,
            "inet4" => PartKind::Inet4,
            _ => return None,
        })
    }

    /// Returns the select expression whose result converts to a literal.
    fn select_list(&self, name: &str) -> String {
        match self {
            PartKind::Signed | PartKind::Unsigned | PartKind::Decimal | PartKind::Year => {
                name.to_string()
            }
            PartKind::Enum(_) => format!("{name} + 0"),
            PartKind::Text(..) | PartKind::Bytes(_) => format!("HEX({name})"),
            PartKind::Recollated(charset) => format!("HEX(CONVERT({name} USING {charset}))"),
            PartKind::Temporal | PartKind::Uuid | PartKind::Inet6 | PartKind::Inet4 => {
                format!("CAST({name} AS CHAR)")
            }
        }
    }

    fn literal_from_result(&self, shown: &str) -> Literal {
        match self {
            PartKind::Signed
            | PartKind::Unsigned
            | PartKind::Decimal
            | PartKind::Year
            | PartKind::Enum(_) => shown.to_string(),
            PartKind::Text(charset, collation) => {
                format!("_{charset} x'{shown}' COLLATE {collation}")
            }
            PartKind::Recollated(charset) => format!("_{charset} x'{shown}'"),
            PartKind::Bytes(_) => format!("x'{shown}'"),
            PartKind::Temporal | PartKind::Uuid | PartKind::Inet6 | PartKind::Inet4 => {
                format!("'{shown}'")
            }
        }
    }

    fn literal_from_binlog(&self, value: FieldValue<'_>) -> Option<Literal> {
        Some(match (self, value) {
            (PartKind::Unsigned | PartKind::Enum(_), FieldValue::Integer { raw, .. }) => {
                raw.to_string()
            }
            (PartKind::Year, FieldValue::Integer { raw: 0, .. }) => "0".to_string(),
            (PartKind::Year, FieldValue::Integer { raw, .. }) => (1900 + raw).to_string(),
            (PartKind::Decimal, FieldValue::Decimal(d)) => d.text(),
            (PartKind::Inet6, FieldValue::Bytes(b)) => {
                format!("'{}'", Ipv6Addr::from(zero_padded::<16>(b)?))
            }
            (PartKind::Inet4, FieldValue::Bytes(b)) => {
                format!("'{}'", Ipv4Addr::from(zero_padded::<4>(b)?))
            }
            // The binlog has display order, not the byte order in which some UUID versions are stored.
            (PartKind::Uuid, FieldValue::Bytes(b)) => {
                format!("'{}'", padded_hex(&zero_padded::<16>(b)?, 0))
            }
            (PartKind::Signed, FieldValue::Integer { raw, bytes }) => {
                let unused = 64 - 8 * u32::from(bytes);
                ((raw << unused) as i64 >> unused).to_string()
            }
            (PartKind::Text(..) | PartKind::Recollated(_), FieldValue::Bytes(b)) => {
                self.literal_from_result(&padded_hex(b, 0))
            }
            (PartKind::Bytes(len), FieldValue::Bytes(b)) => {
                self.literal_from_result(&padded_hex(b, *len))
            }
            (PartKind::Temporal, FieldValue::Date(date)) => format!("'{date}'"),
            (PartKind::Temporal, FieldValue::DateTime(date, time)) => {
                format!("'{date} {time}'")
            }
            // The connection's time zone is UTC, as for values read from a server.
            (
                PartKind::Temporal,
                FieldValue::Timestamp {
                    seconds: 0,
                    micros: 0,
                },
            ) => "'0000-00-00'".to_string(),
            (PartKind::Temporal, FieldValue::Timestamp { seconds, micros }) => {
                format!("FROM_UNIXTIME({seconds}.{micros:06})")
            }
            _ => return None,
        })
    }

    /// Builds the condition that the column has the value of a literal.
    fn equals(&self, name: &str, literal: &str) -> String {
        match self {
            PartKind::Recollated(charset) => format!(
                "{name} = {literal} AND CAST(CONVERT({name} USING {charset}) AS BINARY) = \
                 CAST({literal} AS BINARY)"
            ),
            _ => format!("{name} = {literal}"),
        }
    }

    /// Builds a comparison of the column with a literal; `than` is `>`, `<` or `<=`.
    fn compared(&self, name: &str, than: &str, literal: &str) -> String {
        // Servers use an index for a list of ENUM indexes, but not for a range.
        if let (PartKind::Enum(values @ ..=ENUM_VALUES_MAX), Ok(n)) = (self, literal.parse()) {
            let these = match than {
                ">" => n + 1..*values + 1,
                "<" => 0..n,
                _ => 0..n + 1,
            };
            let these: Vec<_> = these.map(|n: usize| n.to_string()).collect();
            return if these.is_empty() {
                "FALSE".to_string()
            } else {
                format!("{name} IN ({})", these.join(", "))
            };
        }
        format!("{name} {than} {literal}")
    }
}

/// Restores the trailing zeros that the binlog omits.
fn zero_padded<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    let mut all = [0; N];
    all.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some(all)
}

fn padded_hex(bytes: &[u8], len: usize) -> String {
    hex::encode_upper(bytes) + &"00".repeat(len.saturating_sub(bytes.len()))
}

impl PrimaryKey {
    /// Returns the table's [`identifying_key`], or why it cannot identify rows.
    pub fn of(table: &TableDefinition) -> Result<PrimaryKey, String> {
        let primary = identifying_key(table).ok_or("it has no primary key: add one")?;
        if !primary.partial.is_empty() {
            return Err("its primary key includes a column prefix or an expression".to_string());
        }
        let parts = primary.columns.iter().map(|c| KeyPart::of(table, c, c));
        Ok(PrimaryKey {
            parts: parts.collect::<Result<_, _>>()?,
            unique_index: (primary.name != "PRIMARY").then(|| primary.name.clone()),
        })
    }

    fn of_parts(parts: Vec<KeyPart>) -> PrimaryKey {
        PrimaryKey {
            parts,
            unique_index: None,
        }
    }

    /// True if [`Self::of`] has found no primary key, but a unique key in its place.
    pub fn is_substitute(&self) -> bool {
        self.unique_index.is_some()
    }

    /// Returns the hint that makes a server use the index that [`Self::of`] has chosen.
    pub fn index_hint(&self) -> String {
        let index = self.unique_index.as_deref().map(quote_name);
        format!("FORCE INDEX ({})", index.as_deref().unwrap_or("PRIMARY"))
    }

    /// Returns a column whose values the change log of a PostgreSQL shard does not show as a server would.
    pub fn column_without_change_log(&self) -> Option<&str> {
        let is_logged = |part: &&KeyPart| match &part.kind {
            PartKind::Signed
            | PartKind::Unsigned
            | PartKind::Decimal
            | PartKind::Year
            | PartKind::Bytes(_)
            | PartKind::Temporal => true,
            PartKind::Text(charset, _) => charset.starts_with("utf8") || charset == "ascii",
            _ => false,
        };
        self.parts
            .iter()
            .find(|part| !is_logged(part))
            .map(|part| &*part.name)
    }

    /// Returns the columns of any unique key, for reading it in chunks. Not all of them can be decoded from
    /// the binlog.
    pub fn of_columns(columns: &[&Column]) -> Result<PrimaryKey, String> {
        let part = |(index, column): (usize, &&Column)| {
            let kind = match column.base_type() {
                "time" => Some(PartKind::Temporal),
                "bit" | "set" => Some(PartKind::Enum(usize::MAX)),
                _ => PartKind::of(column),
            };
            let name = quote_name(&column.name);
            let kind = kind.ok_or_else(|| format!("{name} has the type {}", column.data_type))?;
            Ok(KeyPart { name, index, kind })
        };
        let parts: Result<Vec<_>, String> = columns.iter().enumerate().map(part).collect();
        parts.map(Self::of_parts)
    }

    /// Returns the columns of a child table's foreign key, with the positions and types of the columns of
    /// `table` that they reference.
    pub fn of_references(table: &TableDefinition, key: &ForeignKey) -> Result<PrimaryKey, String> {
        let pairs = key.columns.iter().zip(&key.referred);
        let parts = pairs.map(|(own, referred)| KeyPart::of(table, referred, own));
        let parts: Result<Vec<_>, _> = parts.collect();
        parts.map(Self::of_parts)
    }

    /// Returns the key for conditions that also hold in a shadow table with other collations.
    pub fn recollated(mut self) -> PrimaryKey {
        for part in &mut self.parts {
            if let PartKind::Text(charset, _) = &part.kind {
                part.kind = PartKind::Recollated(charset.clone());
            }
        }
        self
    }

    /// Returns an expression that shows a row's key to people.
    pub fn shown_list(&self) -> String {
        let shown = self.parts.iter().map(|p| match p.kind {
            PartKind::Bytes(_) => format!("CONCAT('0x', HEX({}))", p.name),
            _ => format!("CONVERT({} USING utf8mb4)", p.name),
        });
        format!("CONCAT_WS(', ', {})", Vec::from_iter(shown).join(", "))
    }

    /// Returns the positions of the key columns in ascending order, as in binlog events.
    pub fn logged_columns(&self) -> Vec<usize> {
        let mut all: Vec<_> = self.parts.iter().map(|p| p.index).collect();
        all.sort_unstable();
        all
    }

    /// Builds the condition for one row from values in the order of [`Self::logged_columns`].
    pub fn condition(&self, logged: &[FieldValue<'_>]) -> Option<String> {
        let order = self.logged_columns();
        let parts = self.parts.iter().map(|p| {
            let at = order.iter().position(|i| *i == p.index)?;
            let literal = p.kind.literal_from_binlog(*logged.get(at)?)?;
            Some(p.kind.equals(&p.name, &literal))
        });
        let parts: Option<Vec<String>> = parts.collect();
        Some(format!("({})", parts?.join(" AND ")))
    }

    /// Builds the condition for one row from literals in key order.
    pub fn condition_of(&self, literals: &[Literal]) -> String {
        let parts = self.parts.iter().zip(literals);
        let parts: Vec<_> = parts.map(|(p, l)| p.kind.equals(&p.name, l)).collect();
        format!("({})", parts.join(" AND "))
    }

    /// Returns the select list that reads a row's key.
    pub fn select_list(&self) -> String {
        let shown: Vec<_> = self
            .parts
            .iter()
            .map(|p| p.kind.select_list(&p.name))
            .collect();
        shown.join(", ")
    }

    /// Converts the values read with [`Self::select_list`] to literals.
    pub fn literals(&self, shown: &[String]) -> Vec<Literal> {
        let parts = self.parts.iter().zip(shown);
        parts.map(|(p, s)| p.kind.literal_from_result(s)).collect()
    }

    /// Returns the number of columns.
    pub fn width(&self) -> usize {
        self.parts.len()
    }

    /// Returns the column list for `ORDER BY`.
    pub fn order(&self) -> String {
        let names: Vec<_> = self.parts.iter().map(|p| p.name.as_str()).collect();
        names.join(", ")
    }

    /// Builds the condition that joins two tables with this key, given their aliases.
    pub fn join_condition(&self, left: &str, right: &str) -> String {
        let equal = |p: &KeyPart| format!("{left}.{0} = {right}.{0}", p.name);
        Vec::from_iter(self.parts.iter().map(equal)).join(" AND ")
    }

    /// Builds the condition for keys above `low`, up to and including `high`.
    pub fn between(&self, low: Option<&[Literal]>, high: Option<&[Literal]>) -> String {
        let low = low.map(|l| self.compared(l, ">", ""));
        let high = high.map(|h| self.compared(h, "<", "="));
        let both: Vec<_> = low.into_iter().chain(high).collect();
        if both.is_empty() {
            "TRUE".to_string()
        } else {
            both.join(" AND ")
        }
    }

    /// Expands the comparison column by column: servers do not use an index for row comparisons.
    fn compared(&self, bound: &[Literal], than: &str, or_last: &str) -> String {
        let mut cases = Vec::new();
        for n in 0..self.parts.len().min(bound.len()) {
            let equal = self.parts[..n].iter().zip(bound);
            let equal = equal.map(|(p, l)| format!("{} = {l} AND ", p.name));
            let is_last = n + 1 == self.parts.len();
            let or = if is_last { or_last } else { "" };
            let part = &self.parts[n];
            let last = part
                .kind
                .compared(&part.name, &format!("{than}{or}"), &bound[n]);
            cases.push(format!("{}{last}", equal.collect::<String>()));
        }
        format!("({})", cases.join(" OR "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(columns: &[(&str, &str, &str)], primary: &[&str]) -> TableDefinition {
        let column = |(name, kind, collation): &(&str, &str, &str)| Column {
            name: name.to_string(),
            data_type: kind.to_string(),
            collation: collation.to_string(),
            ..Column::default()
        };
        TableDefinition {
            columns: columns.iter().map(column).collect(),
            unique_keys: vec![UniqueKey {
                name: "PRIMARY".into(),
                columns: primary.iter().map(|c| c.to_string()).collect(),
                partial: Vec::new(),
            }],
            ..TableDefinition::default()
        }
    }

    #[test]
    fn binlog_keys_become_typed_conditions() {
        let columns = [
            ("t", "timestamp(3)", ""),
            ("a", "mediumint(9)", ""),
            ("b", "binary(4)", ""),
            ("c", "varchar(9)", "latin1_swedish_ci"),
        ];
        let key = PrimaryKey::of(&table(&columns, &["c", "b", "a"])).unwrap();
        assert_eq!(key.logged_columns(), [1, 2, 3]);
        let integer = FieldValue::Integer {
            raw: 0xff_fffb,
            bytes: 3,
        };
        let row = [
            integer,
            FieldValue::Bytes(b"\x01"),
            FieldValue::Bytes(b"\xe9"),
        ];
        assert_eq!(
            key.condition(&row).unwrap(),
            "(`c` = _latin1 x'E9' COLLATE latin1_swedish_ci AND `b` = x'01000000' AND `a` = -5)"
        );
        assert_eq!(key.condition(&row[..2]), None);
        for unread in ["double", "year(2)"] {
            let refusal = PrimaryKey::of(&table(&[("a", unread, "")], &["a"]));
            assert!(refusal.unwrap_err().contains(unread));
        }
    }

    #[test]
    fn chunk_bounds_are_expanded() {
        let key = table(&[("a", "int", ""), ("b", "int unsigned", "")], &["a", "b"]);
        let key = PrimaryKey::of(&key).unwrap();
        let low = ["1".to_string(), "2".into()];
        let high = ["3".to_string(), "4".into()];
        assert_eq!(
            key.between(Some(&low), Some(&high)),
            "(`a` > 1 OR `a` = 1 AND `b` > 2) AND (`a` < 3 OR `a` = 3 AND `b` <= 4)"
        );
        assert_eq!(key.between(None, None), "TRUE");
        let of_enum = [("e", "enum('a','b','c')", ""), ("a", "int", "")];
        let key = PrimaryKey::of(&table(&of_enum, &["e", "a"])).unwrap();
        assert_eq!(
            key.between(
                Some(&["1".into(), "7".into()]),
                Some(&["3".into(), "9".into()])
            ),
            "(`e` IN (2, 3) OR `e` = 1 AND `a` > 7) AND (`e` IN (0, 1, 2) OR `e` = 3 AND `a` <= 9)"
        );
        let key = PrimaryKey::of(&table(&of_enum, &["e"])).unwrap();
        assert_eq!(key.between(Some(&["3".into()]), None), "(FALSE)");
    }
}
