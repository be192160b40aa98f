//! How the rows of a table that is rebuilt become those of its shadow table.

use catalog::column_type::TypeParts;
use catalog::definition::{Column, TableDefinition};
use catalog::reshard::{Conversion, TableMove};
use schema::definition_change::{
    DefinitionChange, KeyFit, converts_alike, defaults_to_now, implicit_default,
};
use sql::ident::quote_name;
use sql::literal::quote_string;

/// The SQL fragments with which a server converts the rows of a table.
#[derive(Debug, Clone)]
pub(crate) struct RowConversion {
    /// The CREATE TABLE of the altered table's shadow table, after the name.
    pub create: Option<String>,
    /// The columns of the shadow table that get a value.
    pub written: Vec<Column>,
    /// The select list that reads `written` from the serving table.
    pub select_list: String,
    /// A select list that makes a server read every source column, and returns one row.
    pub counts: String,
    /// The columns that verification compares, as the shadow table has them.
    pub compared: TableDefinition,
    /// ALTER TABLE clauses for the columns that only ALTER TABLE converts correctly: those that give them
    /// their source types, and those that give them their target types.
    pub retyped: Option<[String; 2]>,
    /// Session variable assignments under which a server converts as its ALTER TABLE would.
    pub settings: Option<String>,
    /// True if every row stays on its shard.
    pub is_local: bool,
    /// True if serving rows can be compared with shadow rows without being converted.
    pub keeps_text: bool,
    /// True if two serving rows may be equal in a unique key of the shadow table.
    pub may_collide: bool,
    /// True if the primary key has another collation in the shadow table.
    pub is_key_recollated: bool,
}

fn settings(conversion: &Conversion) -> String {
    let zone = match conversion.time_zone.as_deref() {
        None => String::new(),
        Some("") => ", time_zone = @@GLOBAL.time_zone".to_string(),
        Some(zone) => format!(", time_zone = {}", quote_string(zone)),
    };
    format!("sql_mode = {}{zone}", quote_string(&conversion.sql_mode))
}

/// The value of NOW() at `time`. Setting the session's clock instead would backdate the binlog.
fn time_value(time: &str, column: &Column) -> String {
    let digits = TypeParts::of(column).first.unwrap_or(0);
    format!(
        "FROM_UNIXTIME(TRUNCATE(CAST({} AS DECIMAL(20, 6)), {digits}))",
        quote_string(time)
    )
}

fn retyped(change: &DefinitionChange<'_>) -> Option<[String; 2]> {
    let modify = |name: &str, like: &Column| {
        let collate = if like.collation.is_empty() {
            ""
        } else {
            "COLLATE"
        };
        let null = if like.nullable { "NULL" } else { "NOT NULL" };
        format!(
            "MODIFY {} {} {collate} {} {null}",
            quote_name(name),
            like.data_type,
            like.collation
        )
    };
    let pairs = change
        .copied
        .iter()
        .filter(|(old, new)| !converts_alike(old, new));
    let (source, target): (Vec<_>, Vec<_>) = pairs
        .map(|(old, new)| (modify(&new.name, old), modify(&new.name, new)))
        .unzip();
    (!source.is_empty()).then(|| [source.join(", "), target.join(", ")])
}

impl RowConversion {
    /// Describes the conversion from the `serving` definition; `None` if the table is not rebuilt.
    pub(crate) fn of(
        moved: &TableMove,
        serving: &TableDefinition,
        is_rollback: bool,
    ) -> Option<Self> {
        moved.rebuild.as_ref()?;
        let conversion = moved.conversion();
        let change = match conversion {
            Some(c) => {
                let names = c.columns.iter().map(|(old, new)| (old, new));
                let change = DefinitionChange::new(&c.before, &c.after, names);
                if is_rollback {
                    change.reversed()
                } else {
                    change
                }
            }
            None => {
                let names = serving.columns.iter().map(|c| (&c.name, &c.name));
                DefinitionChange::new(serving, serving, names)
            }
        };
        let copied = change.copied.iter();
        let mut values = Vec::from_iter(
            copied
                .clone()
                .map(|(old, new)| (quote_name(&old.name), *new)),
        );
        let counts = Vec::from_iter(values.iter().map(|(old, _)| format!("COUNT({old})")));
        let constant = |c| Some((implicit_default(c)?.to_string(), c));
        values.extend(change.added_without_default().filter_map(constant));
        if let Some(time) = conversion.and_then(|c| c.time.as_deref()) {
            let columns = change.added().filter(|column| defaults_to_now(column));
            values.extend(columns.map(|column| (time_value(time, column), column)));
        }
        let items = values
            .iter()
            .map(|(value, c)| format!("{value} AS {}", quote_name(&c.name)));
        Some(RowConversion {
            create: conversion.map(|c| c.create.clone()),
            select_list: Vec::from_iter(items).join(", "),
            written: values.iter().map(|(_, c)| Column::clone(c)).collect(),
            counts: counts.join(", "),
            compared: TableDefinition {
                columns: copied.map(|(_, new)| Column::clone(new)).collect(),
                ..TableDefinition::default()
            },
            retyped: retyped(&change),
            settings: conversion.map(|c| settings(c)),
            is_local: moved.is_local_rebuild(),
            keeps_text: change.keeps_text(),
            may_collide: conversion.is_some() && change.may_collide(),
            is_key_recollated: change.key_fit() == Ok(KeyFit::Recollated),
        })
    }
}
