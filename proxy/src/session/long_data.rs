//! Buffers parameters sent with COM_STMT_SEND_LONG_DATA until their execution. The command has no response,
//! so a chunk that cannot be stored makes the execution fail; it must never run with a partial value.

use crate::input_budget::{BufferBudget, BufferShare};
use errors::{ClientError, PrepareError};
use std::collections::HashMap;
use std::sync::Arc;
use wire::command::send_long_data::LongDataPiece;

/// The long parameters of one execution, as index and bytes, sorted by index.
pub(crate) type LongData = Vec<(u16, Vec<u8>)>;

/// Memory overhead per parameter.
const ENTRY_BYTES: usize = size_of::<(u16, Vec<u8>)>();

/// Maximum pending long data of a session, unless one parameter may be larger.
const SESSION_BYTES_MAX: usize = 128 << 20;

/// Returns the value of a parameter, if it was sent as long data.
pub(crate) fn long_value(long: &[(u16, Vec<u8>)], parameter: usize) -> Option<&Vec<u8>> {
    let at = long.binary_search_by_key(&parameter, |(n, _)| usize::from(*n));
    Some(&long[at.ok()?].1)
}

/// The pending long data of all statements of a session.
#[derive(Default)]
pub(crate) struct PendingLongData {
    by_statement: HashMap<u32, Result<LongData, ClientError>>,
    bytes: usize,
    share: Option<BufferShare>,
}

/// The limits that a chunk is checked against.
pub(crate) struct LongDataLimits<'a> {
    /// Number of parameters of the statement.
    pub params: usize,
    /// Maximum size of one parameter.
    pub bytes_max: usize,
    pub budget: &'a Arc<BufferBudget>,
}

impl PendingLongData {
    /// Appends a chunk to its parameter, or stores the error with which the execution will fail.
    pub(crate) fn append(&mut self, piece: LongDataPiece<'_>, limits: &LongDataLimits<'_>) {
        if let Err(refused) = self.try_append(piece, limits) {
            self.forget(piece.id);
            self.by_statement.insert(piece.id, Err(refused));
        }
    }

    fn try_append(
        &mut self,
        piece: LongDataPiece<'_>,
        limits: &LongDataLimits<'_>,
    ) -> Result<(), ClientError> {
        let Ok(list) = self.by_statement.entry(piece.id).or_insert(Ok(Vec::new())) else {
            return Ok(());
        };
        let parameter = piece.parameter;
        if usize::from(parameter) >= limits.params {
            let detail =
                format!("long data was sent for parameter {parameter}, which does not exist");
            return Err(PrepareError::WrongArguments { detail }.into());
        }
        let at = list.partition_point(|(n, _)| *n < parameter);
        let before = list.get_mut(at).filter(|(n, _)| *n == parameter);
        let max = limits.bytes_max;
        if before.as_ref().map_or(0, |(_, b)| b.len()) + piece.bytes.len() > max {
            return Err(PrepareError::LongDataTooLarge { parameter, max }.into());
        }
        let bytes = self.bytes + piece.bytes.len() + before.as_ref().map_or(ENTRY_BYTES, |_| 0);
        let max = SESSION_BYTES_MAX.max(max.saturating_add(ENTRY_BYTES));
        if bytes > max {
            return Err(PrepareError::SessionLongDataFull { max }.into());
        }
        let share = || BufferShare::of(limits.budget.clone());
        if !self.share.get_or_insert_with(share).grow_to(bytes) {
            let used = limits.budget.used();
            let max = limits.budget.max();
            return Err(PrepareError::LongDataBuffersFull { bytes, used, max }.into());
        }
        self.bytes = bytes;
        match before {
            Some((_, bytes)) => bytes.extend_from_slice(piece.bytes),
            None => list.insert(at, (parameter, piece.bytes.to_vec())),
        }
        Ok(())
    }

    /// Takes a statement's parameters. Their memory stays reserved until [`Self::forget`].
    pub(crate) fn take(&mut self, id: u32) -> Result<LongData, ClientError> {
        if self.by_statement.is_empty() {
            return Ok(Vec::new());
        }
        let list = self.by_statement.remove(&id).unwrap_or(Ok(Vec::new()))?;
        let sizes = list.iter().map(|(_, bytes)| bytes.len() + ENTRY_BYTES);
        self.bytes -= sizes.sum::<usize>();
        Ok(list)
    }

    /// Discards a statement's parameters or its stored error.
    pub(crate) fn forget(&mut self, id: u32) {
        drop(self.take(id));
        if let Some(share) = &mut self.share {
            share.shrink_to(self.bytes);
        }
    }
}
