//! What the client of a write on copies gets.

use crate::exec::gather::scratch::Scratch;
use crate::exec::request::Request;
use crate::session::diagnostics::Diagnostics;
use wire::reply::OkPacket;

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
