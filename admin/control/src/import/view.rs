//! Decides which views of an imported database can be registered as they are.

use catalog::{Catalog, Placement, ShardId, TableName};
use router::StatementFlags;
use router::analyze::table_references::referenced_tables;
use sql::ident::name_of;
use sql::{Flavor, LexMode, Lexed};

/// Returns true if a view on `shard` reads only unsharded tables of its own database there, none of which is
/// among the `missing` ones. Its definer then gives nobody a privilege. Other views need the checks of CREATE
/// VIEW.
pub(super) fn is_self_contained(
    catalog: &Catalog,
    flavor: Flavor,
    view: &TableName,
    shard: ShardId,
    query: &str,
    missing: &[&str],
) -> bool {
    let text = query.as_bytes();
    let Ok(Lexed { tokens, .. }) = &Lexed::new(text, LexMode::default(), flavor) else {
        return false;
    };
    let flags = StatementFlags::of(text, tokens);
    let names = referenced_tables(catalog, None, text, tokens);
    let needs_session =
        flags.named_locks || flags.last_insert_id || flags.session_values || flags.locking;
    let functions =
        router::analyze::stored_function::called(text, tokens, Some(&view.database), flavor);
    let is_outside = |name: String| {
        missing.contains(&&*name)
            || name != view.database && router::analyze::scope::is_system_schema(&name)
    };
    let is_here =
        |p: &Placement| matches!(p, Placement::Single(s) | Placement::View(s) if *s == shard);
    !needs_session
        && functions.is_some_and(|called| called.is_empty())
        && names.unknown.is_none()
        && !tokens
            .iter()
            .filter_map(|token| name_of(text, *token))
            .any(is_outside)
        && names
            .tables
            .iter()
            .all(|t| t.name.database == view.database && is_here(&t.placement))
}
