//! Errors and warnings that one server would not have given, because copies have neither the triggers nor
//! the foreign keys nor all rows of their tables. They become refusals.

use crate::session::Stop;
use crate::session::diagnostics::Diagnostics;
use catalog::Table;
use catalog::definition::Trigger;
use errors::WriteError;
use router::plan::staged::{Staged, StagedEffect};
use std::sync::Arc;
use wire::reply::OkPacket;

/// ER_DUP_ENTRY.
const DUPLICATE: u16 = 1062;
/// ER_ROW_IS_REFERENCED_2, ER_NO_REFERENCED_ROW_2, and the same without names.
const OF_FOREIGN_KEYS: [u16; 4] = [1451, 1452, 1217, 1216];
/// What a server checks behind BEFORE triggers: NULL (twice), a missing value, CHECK on MariaDB and on MySQL.
const BEHIND_TRIGGERS: [u16; 5] = [1048, 1263, 1364, 4025, 3819];

pub(super) fn is_duplicate(stop: &Stop) -> bool {
    matches!(stop, Stop::Server(err) if err.code == DUPLICATE)
}

/// The error of a shard, unless IGNORE would have made it a warning.
pub(super) fn unless_ignored(staged: &Staged, stop: Stop) -> Stop {
    match stop {
        Stop::Server(err)
            if staged.ignores && (err.code == DUPLICATE || OF_FOREIGN_KEYS.contains(&err.code)) =>
        {
            let cause = err.message.clone();
            WriteError::StagedIgnore { cause }.into()
        }
        stop => stop,
    }
}

/// What the statement said on the copies, unless it is about values that a trigger would have seen first.
pub(super) fn unless_for_trigger(
    staged: &Staged,
    answered: Result<(OkPacket, Diagnostics), Stop>,
) -> Result<(OkPacket, Diagnostics), Stop> {
    let adds = matches!(staged.effect, StagedEffect::Added(_));
    let sees_first = |t: &&Arc<Table>| match staged.row_by_row {
        Some(_) => before_update(t).next().is_some(),
        None => adds && t.definition.sees_new_rows(),
    };
    let Some(table) = staged.targets.iter().find(sees_first) else {
        return answered;
    };
    let differs = match &answered {
        Err(Stop::Server(err)) if err.code == DUPLICATE => may_set_unique(table),
        Err(Stop::Server(err)) => BEHIND_TRIGGERS.contains(&err.code),
        Err(_) => false,
        Ok((ok, said)) => {
            let mut codes = said.conditions.iter().map(|(_, code, _)| code.parse());
            // A server lists no more than max_error_count.
            usize::from(ok.warnings) > said.conditions.len()
                || codes.any(|code| code.is_ok_and(|code| BEHIND_TRIGGERS.contains(&code)))
        }
    };
    match differs {
        true => {
            let table = table.name.to_string();
            Err(WriteError::StagedTrigger { table }.into())
        }
        false => answered,
    }
}

fn before_update(table: &Table) -> impl Iterator<Item = &Trigger> {
    let triggers = table.definition.triggers.iter();
    triggers.filter(|t| t.event == "BEFORE UPDATE")
}

/// True if a trigger may keep apart rows that are duplicates on the copies.
fn may_set_unique(table: &Table) -> bool {
    let definition = &table.definition;
    let is_computed = |c: &String| definition.column(c).is_none_or(|c| c.generated.is_some());
    let known = before_update(table).flat_map(|t| &t.of_row);
    known.flat_map(|t| &t.sets).any(|set| {
        let mut keys = definition.unique_keys.iter();
        keys.any(|k| k.has(set) || !k.partial.is_empty() || k.columns.iter().any(is_computed))
    })
}
