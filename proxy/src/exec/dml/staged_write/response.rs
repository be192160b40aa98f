//! The response to a staged write.

use crate::exec::backend::request::Request;
use crate::exec::read::gather::connection::GatherConn;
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
