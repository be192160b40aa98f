//! The response to a staged write.

use crate::exec::backend::request::Request;
use crate::exec::read::gather::connection::GatherConn;
use crate::exec::transaction::cross_shard_write::add_info;
use crate::session::diagnostics::Diagnostics;
use wire::reply::OkPacket;

/// The counts, warnings and rows that a staged write reports to the client.
#[derive(Default)]
pub(super) struct WriteResponse {
    pub ok: OkPacket,
    pub diagnostics: Diagnostics,
    /// LAST_INSERT_ID(), if the statement changes it.
    pub insert_id: Option<u64>,
    pub bytes: usize,
    /// For RETURNING, the connection that holds the rows and the request that reads them.
    pub returning: Option<(GatherConn, Request)>,
}

impl WriteResponse {
    /// Adds the response to a later part of the same statement.
    pub(super) fn append(&mut self, later: Self) {
        if self.ok == OkPacket::default() && self.insert_id.is_none() {
            let bytes = self.bytes + later.bytes;
            *self = Self { bytes, ..later };
            return;
        }
        if self.insert_id.is_none() && later.ok.last_insert_id != 0 {
            self.ok.last_insert_id = later.ok.last_insert_id;
        }
        self.insert_id = self.insert_id.or(later.insert_id);
        self.ok.affected_rows += later.ok.affected_rows;
        self.ok.warnings = self.ok.warnings.saturating_add(later.ok.warnings);
        self.ok.info = add_info(&self.ok.info, &later.ok.info);
        self.diagnostics
            .add_write_part(later.diagnostics, &mut self.ok);
        self.bytes += later.bytes;
    }
}
