//! The operator that sends a statement unchanged to several shards.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::dml::global_keys::update_delete;
use crate::exec::lock::reference_tables;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::read::scatter;
use crate::exec::transaction::cross_shard_write::{self, Write};
use crate::session::Session;
use router::bind::scatter::{ScatterEffect, ScatterRoute};

impl Execute for ScatterRoute {
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        let shards = &self.shards;
        match self.effect {
            ScatterEffect::Read => Ok(scatter::run(session, shards, run).await?),
            ScatterEffect::Lock => Ok(reference_tables::run(session, shards, run).await?),
            ScatterEffect::TrackedWrite => {
                let tracked =
                    update_delete::run(session, tree.plan, shards, run, async |_| Ok(true));
                let outcome = Box::pin(tracked).await?;
                outcome.ok_or(NoResult::Declined("the key changes cannot be tracked"))
            }
            ScatterEffect::Write | ScatterEffect::Replicate => {
                let replicated = self.effect == ScatterEffect::Replicate;
                let write = Write {
                    replicated,
                    ..Write::same(shards, leased::request(session, run), tree.plan.flags)
                };
                let mut outcome = cross_shard_write::run(session, write, run.more).await?;
                // A shard's local insert id is not the statement's.
                outcome.insert_id = outcome.insert_id.filter(|_| replicated);
                Ok(outcome)
            }
        }
    }
}
