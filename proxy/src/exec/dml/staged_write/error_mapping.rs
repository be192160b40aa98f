//! Turns errors and warnings that a single server would not have raised into refusals. They arise because
//! temporary tables lack the triggers, the foreign keys and some rows of the real tables.

use crate::session::ExecError;
use crate::session::diagnostics::Diagnostics;
use catalog::Table;
use errors::InsertError;
use errors::WriteError;
use errors::number::{
    ER_BAD_NULL_ERROR, ER_CHECK_CONSTRAINT_VIOLATED, ER_CONSTRAINT_FAILED, ER_DUP_ENTRY,
    ER_NO_DEFAULT_FOR_FIELD, ER_NO_REFERENCED_ROW, ER_NO_REFERENCED_ROW_2, ER_ROW_IS_REFERENCED,
    ER_ROW_IS_REFERENCED_2, ER_WARN_NULL_TO_NOTNULL,
};
use router::plan::dml::staged_write::{StagedEffect, StagedWrite};
use std::sync::Arc;
use wire::reply::OkPacket;

/// ER_ROW_IS_REFERENCED_2, ER_NO_REFERENCED_ROW_2, and their variants without constraint names.
const FOREIGN_KEY_ERRORS: [u16; 4] = [
    ER_ROW_IS_REFERENCED_2,
    ER_NO_REFERENCED_ROW_2,
    ER_ROW_IS_REFERENCED,
    ER_NO_REFERENCED_ROW,
];
/// Checks that a server makes after BEFORE triggers: NULL (two codes), a missing value, and CHECK on MariaDB
/// and on MySQL.
const CHECKED_AFTER_TRIGGERS: [u16; 5] = [
    ER_BAD_NULL_ERROR,
    ER_WARN_NULL_TO_NOTNULL,
    ER_NO_DEFAULT_FOR_FIELD,
    ER_CONSTRAINT_FAILED,
    ER_CHECK_CONSTRAINT_VIOLATED,
];

pub(super) fn is_duplicate(error: &ExecError) -> bool {
    matches!(error, ExecError::Server(err) if err.code == ER_DUP_ENTRY)
}

/// Replaces a shard's error with a refusal if IGNORE would have made it a warning.
pub(super) fn refuse_if_ignored(staged: &StagedWrite, error: ExecError) -> ExecError {
    match error {
        ExecError::Server(err)
            if staged.ignores
                && (err.code == ER_DUP_ENTRY || FOREIGN_KEY_ERRORS.contains(&err.code)) =>
        {
            let cause = err.message.clone();
            WriteError::StagedIgnore { cause }.into()
        }
        error => error,
    }
}

/// Replaces the result from the temporary tables with a refusal if it has errors or warnings about values
/// that a BEFORE trigger could have changed.
pub(super) fn refuse_if_trigger(
    staged: &StagedWrite,
    result: Result<(OkPacket, Diagnostics), ExecError>,
) -> Result<(OkPacket, Diagnostics), ExecError> {
    let adds = matches!(staged.effect, StagedEffect::Added(_));
    let sees_first = |t: &&Arc<Table>| {
        let mut triggers = t.definition.triggers.iter();
        adds && t.definition.has_before_insert_trigger()
            || staged.triggered.is_some() && triggers.any(|t| t.event == "BEFORE UPDATE")
    };
    let Some(table) = staged.targets.iter().find(sees_first) else {
        return result;
    };
    let differs = match &result {
        Err(ExecError::Server(err)) => CHECKED_AFTER_TRIGGERS.contains(&err.code),
        Err(_) => false,
        Ok((ok, diagnostics)) => {
            let mut codes = diagnostics
                .conditions
                .iter()
                .map(|(_, code, _)| code.parse());
            // A server lists at most `max_error_count` warnings.
            usize::from(ok.warnings) > diagnostics.conditions.len()
                || codes.any(|code| code.is_ok_and(|code| CHECKED_AFTER_TRIGGERS.contains(&code)))
        }
    };
    if differs {
        let table = table.name.to_string();
        let why = "one may correct an invalid row".to_string();
        Err(WriteError::StagedTrigger { table, why }.into())
    } else {
        result
    }
}

/// Refuses an upsert that reads a column of its query from the new row, if a warning may mean that the row
/// has another value.
pub(super) fn refuse_if_converted(staged: &StagedWrite, ok: &OkPacket) -> Result<(), ExecError> {
    if let (StagedEffect::Added(added), [table]) = (&staged.effect, &staged.targets[..])
        && let Some(column) = added.converted_column.clone()
        && ok.warnings > 0
    {
        let table = table.name.to_string();
        return Err(InsertError::DuplicateFromSource { column, table }.into());
    }
    Ok(())
}
