//! Detects that the shards may have other column types than the catalog, because an ALTER TABLE has changed
//! them and is not finished. Only a gather is safe then: it takes the types from the shards.

use crate::exec::Run;
use catalog::{Job, JobKind, JobState};
use router::analyze::views::views_naming;

/// The keywords of the ALTER TABLE clauses that can give a column name another type or collation.
const RETYPING_KEYWORDS: [&str; 4] = ["MODIFY", "CHANGE", "CONVERT", "RENAME"];

/// Returns true if the catalog may have outdated types for a table or view of the statement.
pub(super) fn may_affect(run: Run<'_>) -> bool {
    let mentions = &run.plan.mentions;
    let jobs = run
        .catalog
        .jobs
        .values()
        .filter(|job| may_have_retyped(job));
    jobs.flat_map(|job| &job.objects).any(|table| {
        let views = views_naming(run.catalog, table);
        mentions.may_reference(table) || views.iter().any(|view| mentions.may_reference(&view.name))
    })
}

fn may_have_retyped(job: &Job) -> bool {
    let JobKind::Ddl(ddl) = &job.kind else {
        return false;
    };
    // A change in place can take hours, in which large reads must keep working.
    let is_under_way = job.state == JobState::Foreground && !job.is_buffering();
    let counts_in_doubt = !is_under_way;
    let is_retyping = |word: &str| {
        let mut keywords = RETYPING_KEYWORDS.iter();
        keywords.any(|keyword| word.eq_ignore_ascii_case(keyword))
    };
    let mut words = ddl
        .statement
        .split(|c: char| !c.is_alphabetic() && c != '_');
    ddl.phase.is_applying()
        && job.alter_stage().is_some()
        && !job.changed_shards(counts_in_doubt).is_empty()
        && words.any(is_retyping)
}
