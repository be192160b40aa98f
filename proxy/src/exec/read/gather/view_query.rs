//! Checks that a view's query from the catalog means the same as the view. That text has no character set
//! introducers and has `?` for characters outside utf8mb3. Unlike the view, it also sees temporary tables.

use super::exact_definition::{InexactDdl, exact_ddl};
use super::source::Sources;
use super::temp_tables::temp_table_error;
use crate::session::ExecError;
use catalog::{Catalog, ShardId, Table, TableName};
use router::analyze::views::read_by;
use router::bind::gather::GatherRoute;
use sql::{LexMode, Lexed, TokenKind};

/// Checks the views that are computed from their gathered base tables.
pub(super) async fn check_computed(
    sources: &mut Sources<'_>,
    catalog: &Catalog,
    route: &GatherRoute,
) -> Result<(), ExecError> {
    for computed in route.tables.iter().filter(|t| t.table.computed().is_some()) {
        let view = catalog.tables.get(&computed.table.name);
        let (Some(view), Some(shard)) = (view, computed.shards.first()) else {
            continue;
        };
        check_literals(sources, *shard, view).await?;
        if !sources.may_have_temporary_tables() {
            continue;
        }
        let tables = read_by(catalog, view);
        for gathered in route.tables.iter().filter(|t| !t.table.is_view) {
            let name = &gathered.table.name;
            if tables.iter().any(|table| table.name == *name) {
                check_not_hidden(sources, &gathered.shards, &view.name, name).await?;
            }
        }
    }
    Ok(())
}

/// Checks a view that `shards` read as a derived table.
pub(super) async fn check_expanded(
    sources: &mut Sources<'_>,
    shards: &[ShardId],
    name: &TableName,
) -> Result<(), ExecError> {
    let worker = sources.worker;
    let catalog = worker.catalog();
    let (Some(view), Some(shard)) = (catalog.tables.get(name), shards.first()) else {
        return Ok(());
    };
    check_literals(sources, *shard, view).await?;
    for table in read_by(&catalog, view) {
        if table.is_view() {
            check_literals(sources, *shard, &table).await?;
        } else if sources.may_have_temporary_tables() {
            check_not_hidden(sources, shards, name, &table.name).await?;
        }
    }
    Ok(())
}

async fn check_not_hidden(
    sources: &mut Sources<'_>,
    shards: &[ShardId],
    view: &TableName,
    table: &TableName,
) -> Result<(), ExecError> {
    for shard in shards {
        if schema::show_create::is_temporary_table(&sources.definition(*shard, table).await?) {
            let why =
                format!("a temporary table hides its base table {table}; drop the temporary table");
            return Err(temp_table_error(view, why));
        }
    }
    Ok(())
}

async fn check_literals(
    sources: &Sources<'_>,
    shard: ShardId,
    view: &Table,
) -> Result<(), ExecError> {
    let query = view.definition.view.as_deref().unwrap_or_default();
    if !query.contains('\'') {
        return Ok(());
    }
    let worker = sources.worker;
    let create = exact_ddl(worker, shard, &view.name, InexactDdl::ViewQuery(query)).await?;
    let text = create.as_bytes();
    let has_introducer =
        Lexed::new(text, LexMode::default(), worker.flavor.get()).is_ok_and(|lexed| {
            let mut pairs = lexed
                .tokens
                .windows(2)
                .filter(|pair| pair[0].kind == TokenKind::Word);
            pairs.any(|pair| changes_string(&text[pair[0].range()], &text[pair[1].range()]))
        });
    if has_introducer || query.matches('?').count() > create.matches('?').count() {
        let why = "one of its strings has a character set introducer or a character outside utf8mb3; write \
            it as CONVERT(x'...' USING charset) in the view";
        return Err(temp_table_error(&view.name, why));
    }
    Ok(())
}

/// Returns true if `word` is an introducer without which `literal` would be another string.
fn changes_string(word: &[u8], literal: &[u8]) -> bool {
    match word {
        // Servers print the other bytes as escape sequences.
        b"_latin1" | b"_ascii" => {
            !literal.starts_with(b"'") || !literal.is_ascii() || literal.contains(&b'\\')
        }
        _ => word.starts_with(b"_") && !word.starts_with(b"_utf8"),
    }
}
