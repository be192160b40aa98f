//! The row sink of an input: collects a bounded result in memory.

use crate::exec::operator::NoResult;
use crate::exec::sink::{Row, RowSink};
use crate::session::client_io::ClientIo;
use crate::session::client_state::ClientState;
use std::cell::{Cell, RefCell};
use wire::column::ResultColumn;
use wire::resultset::RowFormat;
use wire::rows::RowsEnd;

pub(crate) const TOO_MANY_ROWS: NoResult = NoResult::Declined("an input has too many rows");
const INCOMPLETE: NoResult = NoResult::Declined("an input has no complete result");

/// What an operator keeps of the rows of an input.
pub(crate) trait Collection {
    fn new(columns: &[ResultColumn], format: RowFormat) -> Self;
    fn add(&mut self, row: &[u8]) -> Result<(), NoResult>;
}

/// Adds rows to a collection, up to a size limit.
pub(super) struct Collector<C> {
    format: RowFormat,
    has_utf8_names: bool,
    bytes_max: usize,
    pub bytes: Cell<usize>,
    collected: RefCell<Result<C, NoResult>>,
    end: Cell<Option<RowsEnd>>,
}

impl<C> Collector<C> {
    pub(super) fn new(client: &ClientState, format: RowFormat, bytes_max: usize) -> Self {
        Self {
            format,
            has_utf8_names: client.settings.has_utf8_names(),
            bytes_max,
            bytes: Cell::new(0),
            collected: RefCell::new(Err(INCOMPLETE)),
            end: Cell::new(None),
        }
    }

    /// Returns the collection, if it has a whole result without warnings.
    pub(super) fn finish(self) -> Result<C, NoResult> {
        if self.end.get().ok_or(INCOMPLETE)?.warnings > 0 {
            // The statement itself may raise other warnings, or none.
            return Err(NoResult::Declined("an input raised a warning"));
        }
        self.collected.into_inner()
    }
}

impl<C: Collection> RowSink for Collector<C> {
    fn begin(&self, _io: &mut ClientIo, columns: &[ResultColumn], _status: u16) {
        // Column definitions are decoded as UTF-8.
        let is_readable = self.has_utf8_names || columns.iter().all(has_ascii_names);
        self.bytes.set(0);
        self.end.set(None);
        *self.collected.borrow_mut() = if is_readable {
            Ok(C::new(columns, self.format))
        } else {
            Err(NoResult::Declined(
                "a name is not ASCII, and the client does not use utf8mb4",
            ))
        };
    }

    fn push(&self, _io: &mut ClientIo, row: Row<'_>) {
        let collected = &mut *self.collected.borrow_mut();
        let Ok(collection) = collected else { return };
        self.bytes
            .update(|n| n + wire::HEADER_LEN + row.bytes.len());
        if self.bytes.get() > self.bytes_max {
            *collected = Err(TOO_MANY_ROWS);
        } else if let Err(why) = collection.add(row.bytes) {
            *collected = Err(why);
        }
    }

    fn has_enough(&self) -> bool {
        self.collected.borrow().is_err()
    }

    fn end(&self, _io: &mut ClientIo, end: RowsEnd) {
        self.end.set(Some(end));
    }
}

fn has_ascii_names(c: &ResultColumn) -> bool {
    let names = [&c.database, &c.table, &c.org_table, &c.name, &c.org_name];
    names.iter().all(|n| n.is_ascii() && !n.contains('\0'))
}
