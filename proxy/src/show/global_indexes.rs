//! SHOW GLOBAL INDEXES.

use crate::exec::Run;
use crate::session::{ExecResult, Session};
use catalog::global_index::{IndexState, Uniqueness};
use errors::ClientError;
use router::bind::explain::placement_text;
use wire::resultset::ResultSet;

/// Lists the unique keys that have or need a global index, in one database or in all that the user may see.
pub(crate) fn run(session: &mut Session, database: Option<&str>, run: Run<'_>) -> ExecResult {
    let catalog = run.catalog;
    if let Some(name) = database
        && !(catalog.databases.contains_key(name)
            && session.client.can_see_database(catalog, name)?)
    {
        return Err(ClientError::unknown_database(name).into());
    }
    let names = ["Database", "Table", "Key", "Columns", "State", "Shards"];
    let mut set = ResultSet::with_text_columns(&names);
    for table in catalog.visible_tables() {
        let name = &table.name;
        let is_listed = database.is_none_or(|d| d == name.database);
        if !is_listed || !session.client.can_see_table(catalog, name)? {
            continue;
        }
        for key in table.indexed_keys() {
            let index = match table.uniqueness(key) {
                Uniqueness::Indexed(index) => Some(index),
                _ => None,
            };
            let state = match index.map(|index| index.state) {
                Some(IndexState::Public) => "public",
                Some(IndexState::Building) => "building",
                None => "missing",
            };
            let entries = index.and_then(|index| catalog.index_table(table, index));
            let shards = entries.map(|t| placement_text(catalog, &t.placement).2);
            set.row([
                name.database.clone(),
                name.table.clone(),
                key.name.clone(),
                [&key.columns[..], &key.partial[..]].concat().join(", "),
                state.to_string(),
                shards.unwrap_or_default(),
            ]);
        }
    }
    Ok(super::send_result(session, &set, run))
}
