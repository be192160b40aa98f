//! Estimates how long a table swap buffers statements, which grows with the number of tables.

use crate::model::copy_plan::CopyPlan;
use crate::model::key_renaming::tables_altered_in_cutover;

/// Approximate time to rename one table away and another one in, in milliseconds, on MySQL 8.4.
const RENAMES_MS: u32 = 15;
/// The same on the fastest server that we expect.
const RENAMES_MS_MIN: u32 = 6;
/// Approximate time to move one table's foreign keys to its shadow table, in milliseconds.
const FOREIGN_KEYS_MS: u32 = 100;

/// Returns a limit for the pause, in milliseconds, that leaves room for renaming this many tables.
///
/// A busy server renames at half its speed, and reverting the renames takes longer than finishing them. So
/// the limit is generous.
pub fn pause_for_renames_ms(tables: usize) -> u32 {
    4 * RENAMES_MS * tables as u32
}

fn foreign_keys_ms(plan: &CopyPlan) -> u32 {
    FOREIGN_KEYS_MS * tables_altered_in_cutover(plan) as u32
}

/// Returns the part of the pause that depends on the tables, in milliseconds.
pub(super) fn tables_ms(plan: &CopyPlan) -> u32 {
    RENAMES_MS * plan.tables.len() as u32 + foreign_keys_ms(plan)
}

/// Checks that the pause suffices for the foreign keys that are moved while statements are buffered.
pub(super) fn too_many_foreign_keys(plan: &CopyPlan, pause_ms_max: u32) -> Option<String> {
    let needed_ms = foreign_keys_ms(plan);
    (needed_ms > pause_ms_max / 2).then(|| {
        let enough_ms = 2 * needed_ms;
        format!(
            "moving the foreign keys of these tables takes about {needed_ms} ms of the cutover, during \
             which statements are buffered: allow it with --pause-ms-max {enough_ms}"
        )
    })
}

/// Checks that the renames of a migration can fit into the pause. A rename is not cut short, so an attempt
/// that cannot succeed would stop the applications for several times the limit.
pub(super) fn too_many_tables(plan: &CopyPlan, pause_ms_max: u32) -> Option<String> {
    let tables = plan.tables.len();
    (plan.objects.is_some() && RENAMES_MS_MIN * tables as u32 > pause_ms_max).then(|| {
        format!(
            "renaming {tables} tables takes longer than the {pause_ms_max} ms that the cutover may take: \
             allow it with --pause-ms-max {}",
            pause_for_renames_ms(tables)
        )
    })
}
