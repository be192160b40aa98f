//! The attempts to run one statement across shards: what they hold, and what each rules out for the next.

use super::internal_role;
use super::operators::run_operator;
use super::plan_choice::{choose, context};
use super::repartition_choice::{self, GatherSize};
use super::replica_read;
use crate::exec::Run;
use crate::exec::operator::{Attempt, NoResult, RunQuery, Tree, exceeds_gather_limit};
use crate::exec::transaction::snapshot::StatementSnapshot;
use crate::exec::transaction::{key_updates, read_isolation};
use crate::session::{ExecError, ExecResult, Session};
use errors::{AvailabilityError, Cause, ReadError};
use router::plan::select::strategy::{PlanChoice, Strategies, Strategy};
use router::{Access, Operator, QueryPlan};
use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// A statement that has copied this many bytes no longer relies on its cached estimates.
const UNDERESTIMATED_BYTES: usize = 256 << 10;

/// The permission to fill temporary tables, if a statement had to ask for it.
type Slot = Option<OwnedSemaphorePermit>;

/// The state that passes from one attempt to the next. [`Self::finish`] must follow the last.
pub(super) struct Attempts {
    pub choice: PlanChoice,
    /// The strategy of the running attempt.
    strategy: Option<Strategy>,
    /// The estimates are from an earlier execution, which may have had other values.
    has_old_estimates: bool,
    /// Why a gather is forbidden; the statement's error unless another operator remains.
    pub gather_error: Option<ExecError>,
    /// The error of an attempt that has copied too much to one shard; only a repartition can avoid it.
    limit_error: Option<ExecError>,
    slot: Slot,
    /// Set up for all attempts by the first that spans shards, as is the watch for key updates.
    snapshot: Option<StatementSnapshot>,
    run_query: RunQuery,
}

impl Attempts {
    pub(super) fn new(run: Run<'_>, run_query: RunQuery) -> Box<Self> {
        Box::new(Self {
            choice: PlanChoice::default(),
            strategy: None,
            has_old_estimates: !run.plan.estimates.is_empty(),
            gather_error: None,
            limit_error: None,
            slot: None,
            snapshot: None,
            run_query,
        })
    }

    /// Makes one attempt. Returns `None` if the statement must be routed again.
    pub(super) async fn make(
        &mut self,
        session: &mut Session,
        query: &QueryPlan,
        operator: Operator,
        run: Run<'_>,
    ) -> Option<ExecResult> {
        if let Some(error) = self.gather_error.take()
            && matches!(operator, Operator::Gather(_))
        {
            return Some(Err(error));
        }
        let next = session.branches.next.clone();
        let attempt = async {
            if internal_role::has_internal_steps(&session.client, &operator, run)
                && let Some(role) = Box::pin(internal_role::needed(session, run)).await?
            {
                let statement =
                    async |session: &mut Session| self.execute(session, query, operator, run).await;
                return internal_role::run(session, role, statement).await;
            }
            self.execute(session, query, operator, run).await
        };
        let attempt = attempt.await;
        session.client.statement.choice = self.choice;
        match attempt {
            Ok(outcome) => Some(Ok(outcome)),
            Err(why) => {
                let error = self.rule_out(why, query, run).err();
                if error.is_none() && query.access != Access::Read {
                    // SET TRANSACTION must apply to the next attempt too.
                    session.branches.next = next;
                }
                error.map(Err)
            }
        }
    }

    /// Runs `operator`, or the one that the session and the estimates prefer to it.
    async fn execute(
        &mut self,
        session: &mut Session,
        query: &QueryPlan,
        mut operator: Operator,
        run: Run<'_>,
    ) -> Attempt {
        if session.worker.may_fail_over()
            && session.client.statement.cross_shard_use.is_none()
            && !replica_read::avoids_primaries(session, &operator)
        {
            Box::pin(
                session
                    .branches
                    .admit_cross_shard(&session.worker, &mut session.client),
            )
            .await;
        }
        let tree = Tree {
            plan: query,
            gathered: None,
            run_query: self.run_query,
            run_operator,
        };
        self.strategy = operator.properties().strategy;
        if self.strategy == Some(Strategy::Lookup) {
            session.client.statement.kind = Some(operator.properties().name);
            // Only one shard runs the statement.
            return run_operator(session, &operator, run, tree).await;
        }
        if self.strategy.is_some() {
            let choice = choose(session, query, self.choice, run).await?;
            if choice != self.choice {
                self.choice = choice;
                operator = query.route(&context(session, run, choice))?;
                self.strategy = operator.properties().strategy;
            }
        }
        if self.strategy.is_some() || operator.properties().gather.is_some() {
            operator = Box::pin(self.spread_if_large(session, query, operator, run)).await?;
        }
        if self.slot.is_none() {
            self.slot = gather_slot(session, &operator).await?;
        }
        read_isolation::await_commits(session, &operator, run).await?;
        if self.snapshot.is_none() {
            self.snapshot = Some(StatementSnapshot::open(session, query, &operator, run).await?);
            key_updates::begin(session, query, &operator, run).await?;
        }
        // The proxy's own time must not be attributed to a shard. It includes that of the inputs.
        let mut merged = session.client.statement.merged;
        let attempt = timed(&mut merged, run_operator(session, &operator, run, tree)).await;
        session.client.statement.merged = merged;
        session.client.statement.kind = Some(operator.properties().name);
        attempt
    }

    /// Returns the repartition that replaces `operator`, or else `operator` unless it is known to be too
    /// large.
    async fn spread_if_large(
        &mut self,
        session: &mut Session,
        query: &QueryPlan,
        operator: Operator,
        run: Run<'_>,
    ) -> Result<Operator, ExecError> {
        let size = if self.limit_error.is_some() {
            GatherSize::TooLarge
        } else {
            GatherSize::Unknown
        };
        if let Some(repartition) =
            repartition_choice::instead_of(session, query, &operator, self.choice, size, run)
                .await?
        {
            self.strategy = match repartition {
                Operator::InsertSelect(_) if matches!(operator, Operator::InsertSelect(_)) => {
                    self.strategy
                }
                _ => Some(Strategy::Repartition),
            };
            return Ok(repartition);
        }
        match self.limit_error.take() {
            None => Ok(operator),
            Some(error) => {
                self.choice.declined.insert(Strategy::Repartition);
                Err(error)
            }
        }
    }

    /// Rules out the strategy or the estimates of an attempt, or returns the statement's error. Each can be
    /// ruled out only once, which bounds the attempts.
    fn rule_out(
        &mut self,
        why: NoResult,
        query: &QueryPlan,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let strategy = self.strategy.take().filter(|own| self.choice.allows(*own));
        match (why, strategy) {
            (NoResult::Declined(_), Some(strategy)) => self.choice.declined.insert(strategy),
            (NoResult::Failed(error), Some(Strategy::Repartition)) if needs_gather(&error) => {
                self.choice.declined.insert(Strategy::Repartition);
            }
            (NoResult::Unsupported(_), Some(strategy)) => {
                self.choice.declined.insert(strategy);
                let mut unsupported = run.plan.unsupported.get();
                unsupported.insert(strategy);
                run.plan.unsupported.set(unsupported);
            }
            (NoResult::Failed(error), _) if exceeds_gather_limit(&error) => {
                run.plan.estimates.clear();
                if std::mem::take(&mut self.has_old_estimates) && query.access == Access::Read {
                    return Ok(());
                }
                if self.limit_error.is_some() || !self.choice.allows(Strategy::Repartition) {
                    return Err(with_join_advice(query, error));
                }
                self.choice.declined = self.choice.declined.union(Strategies::BEFORE_REPARTITION);
                self.limit_error = Some(error);
            }
            // Some locking reads gather only to lock fewer rows. Nothing has been read at this point.
            (NoResult::Failed(error), Some(Strategy::Gather)) if is_gather_forbidden(&error) => {
                self.choice.declined.insert(Strategy::Gather);
                self.gather_error = Some(error);
            }
            (NoResult::Failed(error), _) => return Err(error),
            (_, None) => {
                let what = "the only plan was declined";
                return Err(AvailabilityError::UnexpectedState { what }.into());
            }
        }
        Ok(())
    }

    /// Releases what the attempts hold.
    pub(super) async fn finish(self, session: &mut Session, done: &mut ExecResult, run: Run<'_>) {
        if let Some(snapshot) = self.snapshot {
            key_updates::end(&mut session.client, &mut session.branches, done).await;
            snapshot.close(session, done, run).await;
        }
        let outcome = done.as_ref().ok();
        if outcome.is_some_and(|outcome| outcome.bytes > UNDERESTIMATED_BYTES) {
            run.plan.estimates.clear();
        }
    }
}

/// Waits for a gather slot if `operator` needs one. A session that holds connections does not wait: the
/// statements that have the slots may be waiting for its locks.
async fn gather_slot(session: &Session, operator: &Operator) -> Result<Slot, ExecError> {
    let holds_nothing = session.branches.iter().next().is_none();
    let Some(shard) = operator.properties().gather_shard.filter(|_| holds_nothing) else {
        return Ok(None);
    };
    let pool = session.worker.pool(shard)?;
    let waiting = session.worker.gather_slots.take(&pool);
    Ok(Some(session.cancellable(waiting).await??))
}

/// Returns true for the error of a repartition that a gather may not have.
fn needs_gather(error: &ExecError) -> bool {
    let ExecError::Error(e) = error else {
        return false;
    };
    matches!(
        e.cause(),
        Cause::Read(
            ReadError::RepartitionKey { .. }
                | ReadError::GatherLimit { .. }
                | ReadError::GatherBinlogFormat { .. }
        )
    )
}

fn is_gather_forbidden(error: &ExecError) -> bool {
    let ExecError::Error(e) = error else {
        return false;
    };
    matches!(e.cause(), Cause::Read(ReadError::GatherBinlogFormat { .. }))
}

/// For a join that is too large for every plan, names its tables and a sharding key that co-locates them.
fn with_join_advice(query: &QueryPlan, error: ExecError) -> ExecError {
    let advice = query
        .cross_shard
        .as_ref()
        .and_then(|c| c.read.join_advice.as_ref());
    if let ExecError::Error(e) = &error
        && let Some((tables, change)) = advice.cloned()
        && let &Cause::Read(ReadError::GatherLimit { max, what, setting }) = e.cause()
    {
        return ReadError::JoinTooLarge {
            tables,
            max,
            what,
            setting,
            change,
        }
        .into();
    }
    error
}

/// Runs `work` and adds to `busy` the time spent polling it, which excludes waits.
async fn timed<T>(busy: &mut Duration, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let done = poll_fn(|cx| {
        let began = Instant::now();
        let polled = work.as_mut().poll(cx);
        *busy += began.elapsed();
        polled
    });
    done.await
}
