//! Enforces traffic rules. Each statement is matched against them before it runs; without rules, that is one
//! check of an empty list.

use crate::registry::SessionInfo;
use catalog::Catalog;
use catalog::traffic::TrafficRule;
use errors::{ClientError, TrafficError};
use stats::DigestId;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Width of the per-second count in [`RuleState::second`].
const COUNT_BITS: u32 = 24;
/// The reason shown for a rule that has none.
const NO_REASON: &str = "ask the DBA who created the rule";

/// Parses `address:port` or a bare address. An IPv4-mapped address is converted to IPv4.
fn address_of(host: &str) -> Option<IpAddr> {
    let address = host.parse::<SocketAddr>().map(|a| a.ip());
    let address = address.or_else(|_| host.parse());
    address.ok().map(|a| a.to_canonical())
}

/// A rule's counters, shared by all workers.
#[derive(Debug, Default)]
pub(crate) struct RuleState {
    running: AtomicU32,
    /// The current second, packed with the number of statements started in it.
    second: AtomicU64,
    /// Statements that the rule rejected, or would have rejected.
    hits: AtomicU64,
}

impl RuleState {
    /// Counts a statement that starts in `second`. Returns that second's count, including this one.
    fn begins(&self, second: u64) -> u32 {
        let count = |old: u64| {
            if old >> COUNT_BITS == second {
                old + 1
            } else {
                second << COUNT_BITS | 1
            }
        };
        let update = |old| Some(count(old));
        let order = Ordering::Relaxed;
        let old = self.second.fetch_update(order, order, update);
        let new = count(old.unwrap_or_else(|old| old));
        (new & ((1 << COUNT_BITS) - 1)) as u32
    }
}

/// The counters of all rules, by rule number.
#[derive(Debug, Default)]
pub(crate) struct TrafficStates(Mutex<HashMap<u64, Arc<RuleState>>>);

impl TrafficStates {
    fn all(&self) -> MutexGuard<'_, HashMap<u64, Arc<RuleState>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of hits of each rule.
    pub(crate) fn hits(&self) -> BTreeMap<u64, u64> {
        let all = self.all();
        let hits = |(n, s): (&u64, &Arc<RuleState>)| (*n, s.hits.load(Ordering::Relaxed));
        all.iter().map(hits).collect()
    }
}

/// A rule prepared for matching.
#[derive(Debug)]
struct CompiledRule {
    number: u64,
    digest: Option<DigestId>,
    client: Option<IpAddr>,
    rule: TrafficRule,
    state: Arc<RuleState>,
}

/// A worker's traffic rules.
#[derive(Debug, Default)]
pub(crate) struct TrafficRules(Vec<CompiledRule>);

/// The attributes of a statement that rules match on.
pub(crate) struct IncomingStatement<'a> {
    pub(crate) digest: DigestId,
    pub(crate) user: &'a str,
    pub(crate) database: &'a str,
    pub(crate) info: &'a SessionInfo,
    pub(crate) now_ms: u64,
}

/// Counts a statement toward a rule's concurrency limit until dropped.
#[derive(Debug)]
pub(crate) struct Admitted(Arc<RuleState>);

impl Drop for Admitted {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
    }
}

impl TrafficRules {
    /// Compiles the rules of a catalog, preserving the counters of existing rules.
    pub(crate) fn new(catalog: &Catalog, states: &TrafficStates) -> Rc<Self> {
        if catalog.traffic.is_empty() {
            states.all().clear();
            return Rc::default();
        }
        let mut all = states.all();
        all.retain(|number, _| catalog.traffic.contains_key(number));
        let rules = catalog.traffic.iter();
        let compiled = rules.map(|(number, rule)| CompiledRule {
            number: *number,
            digest: rule.digest.as_ref().and_then(|d| d.parse().ok()),
            client: rule.client.as_deref().and_then(address_of),
            rule: rule.clone(),
            state: all.entry(*number).or_default().clone(),
        });
        Rc::new(Self(compiled.collect()))
    }

    /// Returns true if there are no rules.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Admits a statement, or returns the error of the rule that rejects it. The caller holds the returned
    /// guards until the statement ends.
    pub(crate) fn admit(
        &self,
        statement: &IncomingStatement<'_>,
    ) -> Result<Vec<Admitted>, ClientError> {
        let mut admitted = Vec::new();
        for c in self.0.iter().filter(|c| c.matches(statement)) {
            let rule = &c.rule;
            let state = &c.state;
            let refused = match (rule.concurrency_max, rule.qps_max) {
                (None, None) => Some(Limit::Refused),
                (concurrency_max, qps_max) => {
                    let running = state.running.fetch_add(1, Ordering::Relaxed);
                    admitted.push(Admitted(state.clone()));
                    let too_many = concurrency_max.filter(|max| running >= *max);
                    let begun = qps_max.map(|max| (max, state.begins(statement.now_ms / 1_000)));
                    let too_fast = begun.filter(|(max, n)| n > max).map(|(max, _)| max);
                    let too_many = too_many.map(Limit::Running);
                    too_many.or(too_fast.map(Limit::PerSecond))
                }
            };
            if let Some(limit) = refused {
                state.hits.fetch_add(1, Ordering::Relaxed);
                if !rule.only_count {
                    return Err(c.error(limit));
                }
            }
        }
        Ok(admitted)
    }
}

/// The limit of a rule that a statement exceeded.
enum Limit {
    Refused,
    Running(u32),
    PerSecond(u32),
}

impl CompiledRule {
    fn matches(&self, statement: &IncomingStatement<'_>) -> bool {
        let rule = &self.rule;
        let is = |name: &Option<String>, value: &str| name.as_ref().is_none_or(|n| n == value);
        (rule.digest.is_none() || self.digest == Some(statement.digest))
            && is(&rule.user, statement.user)
            && is(&rule.database, statement.database)
            && (rule.client.is_none()
                || self.client.is_some() && self.client == address_of(&statement.info.host))
            && rule.until_ms.is_none_or(|until| statement.now_ms < until)
    }

    fn error(&self, limit: Limit) -> ClientError {
        let rule = self.number;
        let reason = if self.rule.reason.is_empty() {
            NO_REASON.to_string()
        } else {
            self.rule.reason.clone()
        };
        match limit {
            Limit::Refused => TrafficError::BlockedByRule { rule, reason }.into(),
            Limit::Running(max) => TrafficError::ConcurrencyLimit { rule, max, reason }.into(),
            Limit::PerSecond(max) => TrafficError::RateLimit { rule, max, reason }.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Registry;
    use catalog::Command;

    fn rules(rule: TrafficRule) -> (Rc<TrafficRules>, TrafficStates) {
        let catalog = Catalog::default();
        let catalog = catalog.apply(&Command::PutTrafficRule(rule)).unwrap();
        let states = TrafficStates::default();
        (TrafficRules::new(&catalog, &states), states)
    }

    fn admit(rules: &TrafficRules, user: &str, now_ms: u64) -> Result<Vec<Admitted>, ClientError> {
        let registry = Registry::new(1.into());
        let session = registry.enter("10.0.0.1:5000".to_string(), 0).unwrap();
        rules.admit(&IncomingStatement {
            digest: "0123456789abcdef".parse().unwrap(),
            user,
            database: "shop",
            info: &session.info,
            now_ms,
        })
    }

    #[test]
    fn a_rule_blocks_matching_statements_until_it_expires() {
        let (rules, states) = rules(TrafficRule {
            user: Some("report".to_string()),
            client: Some("10.0.0.1".to_string()),
            until_ms: Some(5_000),
            ..Default::default()
        });
        assert!(admit(&rules, "app", 0).is_ok());
        let e = admit(&rules, "report", 4_999).unwrap_err();
        assert!(e.to_string().contains("Traffic rule 1 blocks"), "{e}");
        assert!(admit(&rules, "report", 5_000).is_ok());
        assert_eq!(states.hits(), [(1, 1)].into());
    }

    #[test]
    fn concurrency_and_rate_limits_are_enforced() {
        let of = |concurrency_max, qps_max| TrafficRule {
            database: Some("shop".to_string()),
            concurrency_max,
            qps_max,
            ..Default::default()
        };
        let (running, _) = rules(of(Some(2), None));
        let first = admit(&running, "a", 0).unwrap();
        let _second = admit(&running, "a", 0).unwrap();
        assert!(admit(&running, "a", 0).is_err());
        drop(first);
        assert!(admit(&running, "a", 0).is_ok());
        let (fast, _) = rules(of(None, Some(3)));
        let second = |ms| (0..5).filter(|_| admit(&fast, "a", ms).is_ok()).count();
        assert_eq!([second(1_000), second(1_900), second(2_000)], [3, 0, 3]);
    }

    #[test]
    fn a_count_only_rule_blocks_nothing() {
        let (rules, states) = rules(TrafficRule {
            user: Some("a".to_string()),
            only_count: true,
            ..Default::default()
        });
        assert!(admit(&rules, "a", 0).is_ok() && admit(&rules, "a", 0).is_ok());
        assert_eq!(states.hits(), [(1, 2)].into());
    }
}
