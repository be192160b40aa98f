//! Finds the tables, views and routines that stored objects use, directly or through each other.

use catalog::object_move::{ObjectDefinition, ObjectMove};
use catalog::{Catalog, TableName};
use router::analyze::program::Program;
use router::analyze::scope::is_system_schema;
use router::analyze::table_references::referenced_tables;
use sql::ident::name_of;
use sql::{Flavor, LexMode, Lexed, Op, TokenKind};
use std::collections::BTreeSet;

/// What one object may use. As in DDL, a column with the name of a table counts.
#[derive(Debug, Clone, Default)]
pub(super) struct Dependencies {
    /// Base tables, and anything in a database that is not part of the job.
    pub tables: BTreeSet<TableName>,
    /// The positions of views and routines among the job's objects.
    pub objects: BTreeSet<usize>,
}

/// Returns the dependencies of each object.
pub(super) fn of_all(catalog: &Catalog, flavor: Flavor, all: &[ObjectMove]) -> Vec<Dependencies> {
    let direct = Vec::from_iter(
        all.iter()
            .map(|one| direct(catalog, flavor, all, &one.definition)),
    );
    let transitive = |start: usize| {
        let mut found = Dependencies::default();
        let mut pending = vec![start];
        while let Some(next) = pending.pop() {
            found.tables.extend(direct[next].tables.iter().cloned());
            let used = direct[next].objects.iter().copied();
            pending.extend(used.filter(|used| *used != start && found.objects.insert(*used)));
        }
        found
    };
    (0..all.len()).map(transitive).collect()
}

fn direct(
    catalog: &Catalog,
    flavor: Flavor,
    all: &[ObjectMove],
    object: &ObjectDefinition,
) -> Dependencies {
    let text = object.text.as_bytes();
    let mode = LexMode::from_sql_mode(&object.sql_mode);
    let tokens = Lexed::new(text, mode, flavor).unwrap_or_default().tokens;
    let database = object.name.database.as_str();
    let definitions = || all.iter().map(|one| &one.definition);
    let names = referenced_tables(catalog, Some(database), text, &tokens);
    let mut found = Dependencies::default();
    found.tables.extend(object.subject_table().cloned());
    found.tables.extend(names.unknown);
    for table in names.tables {
        match definitions().position(|other| other.is_view() && other.name == table.name) {
            Some(view) => found.objects.insert(view),
            None => found.tables.insert(table.name.clone()),
        };
    }
    for call in Program::new(text, &tokens).calls(Some(database), flavor, mode) {
        let callee =
            definitions().position(|other| other.routine_id().is_some_and(|id| call.may_name(&id)));
        found.objects.extend(callee);
        if callee.is_none() && call.id.name.database != database {
            found.tables.insert(call.id.name);
        }
    }
    // Definer accounts have no privileges in the system schemas.
    for name in tokens
        .windows(3)
        .filter(|name| name[1].kind == TokenKind::Op(Op::Dot))
    {
        if let Some((schema, table)) = name_of(text, name[0]).zip(name_of(text, name[2]))
            && is_system_schema(&schema)
            && !schema.eq_ignore_ascii_case("information_schema")
        {
            found.tables.insert(TableName::new(schema, table));
        }
    }
    found
}
