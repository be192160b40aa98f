//! Tables whose copies change places: each stage of their switch, and what ends when it is given up.

use crate::Trouble;
use crate::attempt::HeldTables;
use crate::cutover::{Cutover, undo};
use crate::differences::Doubt;
use crate::job::Context;
use crate::machine::Stage;
use crate::names::Copy;
use crate::table::Route;
use crate::verify::Comparison;
use catalog::record::PlacementRecord;
use catalog::{Change, Reshard};
use meta_client::MetaError;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// What one attempt works with.
pub(crate) struct Changing<'w> {
    pub cx: &'w Context,
    pub job: &'w Reshard,
    pub route: &'w Route,
    /// Those that copy and follow.
    pub tasks: &'w mut JoinSet<()>,
    /// Its connections, until it is given up.
    pub open: Option<(Cutover<'w>, Comparison)>,
    /// Rows that differed when they were last compared.
    pub doubts: &'w BTreeSet<Doubt>,
    pub transactions_wait: Duration,
}

impl HeldTables for Changing<'_> {
    async fn run(&mut self, stage: Stage, until: Instant) -> Result<(), Trouble> {
        let Some((cutover, comparison)) = &mut self.open else {
            return Err(Trouble::new("the attempt is given up"));
        };
        match stage {
            Stage::Drain(epoch) => cutover.drain(epoch, (until, self.transactions_wait)).await,
            Stage::Fence => cutover.fence().await,
            Stage::RenameAway => cutover.rename_away(until).await,
            Stage::CatchUp => {
                cutover.last_changes(until, comparison, self.doubts).await?;
                match cutover.shared.is_suspect.get() {
                    true => Err(Trouble::new(
                        "a copy may have changed or dropped a row: all are compared again",
                    )),
                    false => Ok(()),
                }
            }
            Stage::RenameIn => {
                cutover.rename_in(until).await?;
                raise_ids(self.cx, (self.job, self.route), cutover).await
            }
        }
    }

    async fn let_go(&mut self, put_back: bool) -> Result<(), Trouble> {
        self.open = None;
        // Lanes may be anywhere in a table that moves back under them.
        self.tasks.shutdown().await;
        // Statements on the other shards must not wait for one that is away.
        if put_back {
            undo(&self.cx.servers, self.route).await?;
        }
        Ok(())
    }
}

/// Ids that came from the server of a single table come from the metadata service from now on.
async fn raise_ids(
    cx: &Context,
    (job, route): (&Reshard, &Route),
    cutover: &mut Cutover<'_>,
) -> Result<(), Trouble> {
    let catalog = cx.meta.watch().borrow().clone();
    for moved in &job.asked.tables {
        let (from, to, ids) = match route.serving {
            Copy::Old => (&moved.before, &moved.after, &moved.auto_increment),
            Copy::New => (&moved.after, &moved.before, &moved.auto_increment_before),
        };
        let was_single = matches!(from, PlacementRecord::Single(_));
        let is_single = matches!(to, PlacementRecord::Single(_));
        let table = catalog.tables.get(&moved.name);
        if let (true, false) = (was_single, is_single)
            && let (Some(auto), Some(table)) = (ids, table)
        {
            let next = cutover.next_id(&moved.name, &auto.column).await?;
            let table = table.id;
            let raise = Change::RaiseSequence { table, next };
            match cx.meta.submit("redistribution", raise, None).await {
                // It is behind that id already.
                Ok(_) | Err(MetaError::Rejected(_)) => {}
                Err(e) => return Err(e.into()),
            }
        }
    }
    Ok(())
}
