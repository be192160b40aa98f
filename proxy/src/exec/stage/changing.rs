//! The tables that a write on copies changes, and what its client gets.

use crate::exec::gather::scratch::{Scratch, quoted};
use crate::exec::request::Request;
use crate::session::diagnostics::Diagnostics;
use catalog::{Catalog, Placement, ShardId, Table};
use router::plan::gather::as_bytes::AsBytes;
use schema::target::{ROW, TargetShadow};
use sql::ident::quote_name;
use std::sync::Arc;
use wire::reply::OkPacket;

/// A table that changes, with its stand-in.
pub(super) struct Changing {
    pub table: Arc<Table>,
    pub target: TargetShadow,
    /// Rows up to this number were copied.
    pub copied: u64,
}

/// What the client gets to know.
pub(super) struct Reported {
    pub ok: OkPacket,
    pub diagnostics: Diagnostics,
    /// LAST_INSERT_ID(), if the statement changes it.
    pub insert_id: Option<u64>,
    pub bytes: usize,
    /// Rows that a cascade took before their turn came, and that do not count.
    pub cascaded: u64,
    /// With the rows that the client gets, and what reads them.
    pub scratch: Option<(Scratch, Request)>,
}

/// Of a table that is the same on every shard, one counts.
pub(super) fn counted(catalog: &Catalog, table: &Table) -> Option<ShardId> {
    let is_reference = table.placement == Placement::Reference;
    let first = catalog.shards.keys().next().copied();
    first.filter(|_| is_reference)
}

/// What reads the rows that came to a stand-in behind number `copied`, in their order.
pub(super) fn new_rows(table: &Table, target: &TargetShadow, copied: u64) -> String {
    let row = quote_name(ROW);
    format!(
        "SELECT {} FROM {} WHERE {row} > {copied} ORDER BY {row}",
        AsBytes::of(table).select_list("", &target.columns),
        quoted(&table.name)
    )
}
