//! Traffic rules with what they have done, and the end of those (and of silences) whose time is over.

use crate::Orders;
use admin_types::traffic::TrafficRuleView;
use catalog::traffic::TrafficRule;
use catalog::{Change, Command};
use std::time::{SystemTime, UNIX_EPOCH};

/// Begins the name of a rule's counter; its number follows.
pub(crate) const HITS: &str = "traffic_rule_";

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |t| t.as_millis() as u64)
}

fn is_over(rule: &TrafficRule, now_ms: u64) -> bool {
    rule.until_ms.is_some_and(|until| until <= now_ms)
}

impl Orders {
    /// The rules that count now, with what they have stopped at all proxies.
    pub async fn traffic_rules(&self) -> Vec<TrafficRuleView> {
        let catalog = self.meta().watch().borrow().clone();
        if catalog.traffic.is_empty() {
            return Vec::new();
        }
        let counters = self.proxies().counters().await;
        let hits = |number: u64| {
            let name = format!("{HITS}{number}");
            let of = counters.proxies.iter().filter_map(|p| p.counts.get(&name));
            of.sum()
        };
        let now_ms = now_ms();
        let rules = catalog.traffic.iter().filter(|(_, r)| !is_over(r, now_ms));
        let view = |(number, rule): (&u64, &TrafficRule)| TrafficRuleView {
            number: *number,
            whose: rule.whose(),
            effect: rule.effect(),
            reason: rule.reason.clone(),
            until_ms: rule.until_ms,
            hits: hits(*number),
        };
        rules.map(view).collect()
    }

    /// Takes rules and silences out of the catalog whose time is over: proxies pass over them already.
    pub(crate) async fn drop_expired(&self, who: &str) {
        let catalog = self.meta().watch().borrow().clone();
        let now_ms = now_ms();
        let rules = catalog.traffic.iter().filter(|(_, r)| is_over(r, now_ms));
        let rules = rules.map(|(n, _)| Command::DropTrafficRule { number: *n });
        let silences = catalog
            .silences
            .iter()
            .filter(|(_, s)| s.until_ms <= now_ms);
        let silences = silences.map(|(n, _)| Command::DropSilence { number: *n });
        for drop in rules.chain(silences) {
            if let Err(error) = self.meta().submit(who, Change::Catalog(drop), None).await {
                // It does no harm there, and the next one tries again.
                tracing::debug!(%error, "what has expired stays in the catalog");
            }
        }
    }
}
