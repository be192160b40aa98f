//! A join with LIMIT gets the first rows of its leading table, and more of them until they are enough.
//!
//! A statement that locks does so without locks first. It then locks as many leading rows as that has taken,
//! and their partners: what a server locks that walks the table in this order. The trial is a guess; only
//! the locked rows count. With SKIP LOCKED there is no trial: only a lock shows whether a row is free.

use super::copying::Locking;
use super::fill::Filled;
use super::pass::{self, Passed};
use super::probe;
use super::scratch::{Scratch, copying};
use crate::exec::Run;
use crate::session::{Session, Stop};
use errors::{Cause, ReadError};
use router::plan::gather::GatherRoute;
use router::plan::gather::estimate::Locks;
use router::plan::gather::leading::{LeadingRoute, LeadingRows};
use std::collections::HashMap;

/// Leading rows of the first pass without locks, at least.
const FIRST_ROWS: u64 = 64;
/// Each further pass takes so many times as many.
const GROWTH: u64 = 8;
/// Passes of one search, and times that rows are locked, before all rows are copied.
const PASSES_MAX: u32 = 3;
/// Another table is read first if it has no more than so many rows for each that is wanted.
const FEW_FOR_EACH: u64 = 16;
/// With SKIP LOCKED a pass takes one more row at least for so many that have given nothing.
const IN_VAIN_FOR_EACH: u64 = 4;
/// Passes with SKIP LOCKED before all rows are copied; the last has passed about 10,000 rows.
const SKIPPING_PASSES_MAX: u32 = 40;

/// What a pass has shown.
enum Shown {
    /// Its copies give the answer, which takes so many leading rows.
    Enough(Filled, u64),
    /// They give so many rows of the answer.
    TooFew(u64),
    /// First rows are of no use: there are warnings, errors or too many partners.
    Useless,
    NotTried,
}

/// `None` if all rows have to be copied.
pub(super) async fn copy(
    s: &mut Session,
    scratch: &mut Scratch,
    (route, locking): (&GatherRoute, Locking<'_>),
    run: Run<'_>,
) -> Result<Option<Filled>, Stop> {
    if route.tables.iter().any(|t| t.skips_locked()) {
        return skipping(s, scratch, (route, locking), run).await;
    }
    // Other connections would wait for the session's own locks on tables, where rows need none.
    if locking.locks == Locks::Nothing || s.branches.locked().next().is_some() {
        return Ok(match search(s, scratch, (route, locking), run).await? {
            (Shown::Enough(filled, _), _) => Some(filled),
            _ => None,
        });
    }
    let trial = Locking {
        is_trial: true,
        ..locking
    };
    let wanted = route.leading.as_ref().map_or(1, |l| l.wanted);
    for attempt in 0..PASSES_MAX {
        let (shown, mut part) = search(s, scratch, (route, trial), run).await?;
        part.rows = match shown {
            Shown::Enough(_, rows) => rows,
            Shown::NotTried => wanted * GROWTH.pow(attempt),
            Shown::TooFew(_) | Shown::Useless => break,
        };
        match shown_by(s, scratch, (route, locking), part, run).await? {
            Shown::Enough(filled, _) => return Ok(Some(filled)),
            Shown::TooFew(_) => {}
            Shown::Useless | Shown::NotTried => break,
        }
    }
    Ok(None)
}

/// Each pass adds as many free leading rows as the answer lacks: other sessions would skip any further one.
async fn skipping(
    s: &mut Session,
    scratch: &mut Scratch,
    (route, locking): (&GatherRoute, Locking<'_>),
    run: Run<'_>,
) -> Result<Option<Filled>, Stop> {
    let wanted = route.leading.as_ref().map_or(1, |l| l.wanted);
    let mut part = LeadingRows {
        rows: wanted,
        yields_to: FEW_FOR_EACH * wanted,
    };
    for _ in 0..SKIPPING_PASSES_MAX {
        let found = match shown_by(s, scratch, (route, locking), part, run).await? {
            Shown::Enough(filled, _) => return Ok(Some(filled)),
            Shown::TooFew(found) => found,
            Shown::Useless | Shown::NotTried => break,
        };
        let in_vain = part.rows.saturating_sub(found);
        part.rows += wanted.saturating_sub(found).max(in_vain / IN_VAIN_FOR_EACH);
    }
    Ok(None)
}

/// Passes with more and more rows; gives what the last one has shown, and its rows.
async fn search(
    s: &mut Session,
    scratch: &mut Scratch,
    (route, locking): (&GatherRoute, Locking<'_>),
    run: Run<'_>,
) -> Result<(Shown, LeadingRows), Stop> {
    let wanted = route.leading.as_ref().map_or(1, |l| l.wanted);
    let rows = FIRST_ROWS.max(2 * wanted);
    let yields_to = FEW_FOR_EACH * if locking.is_trial { wanted } else { rows };
    let mut part = LeadingRows { rows, yields_to };
    for _ in 1..PASSES_MAX {
        match shown_by(s, scratch, (route, locking), part, run).await? {
            Shown::TooFew(_) => part.rows *= GROWTH,
            shown => return Ok((shown, part)),
        }
        part.yields_to = part.yields_to.max(part.rows);
    }
    Ok((
        shown_by(s, scratch, (route, locking), part, run).await?,
        part,
    ))
}

async fn shown_by(
    s: &mut Session,
    scratch: &mut Scratch,
    (route, locking): (&GatherRoute, Locking<'_>),
    part: LeadingRows,
    run: Run<'_>,
) -> Result<Shown, Stop> {
    let filled = match pass::run(s, scratch, (&route.led_by(part), locking), run).await {
        Ok(Passed::Filled(filled)) => filled,
        Ok(Passed::Objected(_)) => return Ok(Shown::Useless),
        Ok(Passed::NotTried) => return Ok(Shown::NotTried),
        // What a server has against the statement, it says again.
        Err(Stop::Server(_)) if locking.is_trial => return Ok(Shown::NotTried),
        Err(Stop::Error(e)) if matches!(e.cause(), Cause::Read(ReadError::GatherLimit { .. })) => {
            return Ok(Shown::Useless);
        }
        Err(stop) => return Err(stop),
    };
    match &route.leading {
        Some(leading) => {
            check(
                s,
                scratch,
                (leading, part.rows),
                (filled, locking.is_trial),
                run,
            )
            .await
        }
        None => Ok(Shown::Useless),
    }
}

/// Asks the copies whether the answer comes from the first `rows` of the leading table.
async fn check(
    s: &Session,
    scratch: &mut Scratch,
    (leading, rows): (&LeadingRoute, u64),
    (filled, is_trial): (Filled, bool),
    run: Run<'_>,
) -> Result<Shown, Stop> {
    let (own, select) = (copying(&s.worker), leading.first_keys(rows));
    scratch.conn()?.plan_session(&own, None);
    let Some(first) = probe::values(s, scratch, (select.as_bytes(), &[]), None).await? else {
        return Ok(Shown::Useless);
    };
    let are_all = (first.len() as u64) < rows;
    if are_all && !is_trial {
        return Ok(Shown::Enough(filled, rows));
    }
    scratch.conn_for(&s.client)?;
    let answer = (&leading.answer.text[..], &leading.answer.params[..]);
    let answer = probe::values(s, scratch, answer, run.bound).await?;
    scratch.conn()?.plan_session(&own, None);
    let Some(answer) = answer else {
        return Ok(Shown::Useless);
    };
    let places: HashMap<_, _> = first.iter().zip(1..).collect();
    let last = answer
        .last()
        .filter(|_| answer.len() as u64 == leading.wanted);
    Ok(match last.and_then(|key| places.get(key)) {
        Some(place) => Shown::Enough(filled, *place),
        None if are_all => Shown::Enough(filled, rows),
        None => Shown::TooFew(answer.iter().filter(|key| places.contains_key(key)).count() as u64),
    })
}
