//! Lists traffic rules with their hit counts, and removes expired rules and alert silences.

use crate::Controller;
use admin_types::traffic::TrafficRuleView;
use catalog::traffic::TrafficRule;
use catalog::{Change, Command};
use meta_client::clock::now_ms;

/// Name prefix of a rule's hit counter; the rule number follows.
pub(crate) const HITS_PREFIX: &str = "traffic_rule_";

fn is_expired(rule: &TrafficRule, now_ms: u64) -> bool {
    rule.until_ms.is_some_and(|until| until <= now_ms)
}

impl Controller {
    /// Returns the active traffic rules with their hit counts, summed over all proxies.
    pub async fn traffic_rules(&self) -> Vec<TrafficRuleView> {
        let catalog = self.meta().watch().borrow().clone();
        if catalog.traffic.is_empty() {
            return Vec::new();
        }
        let counters = self.proxies().counters().await;
        let hits = |number: u64| {
            let name = format!("{HITS_PREFIX}{number}");
            let of = counters.proxies.iter().filter_map(|p| p.counts.get(&name));
            of.sum()
        };
        let now_ms = now_ms();
        let rules = catalog
            .traffic
            .iter()
            .filter(|(_, r)| !is_expired(r, now_ms));
        let view = |(number, rule): (&u64, &TrafficRule)| TrafficRuleView {
            number: *number,
            criteria: rule.describe_match(),
            effect: rule.effect(),
            reason: rule.reason.clone(),
            until_ms: rule.until_ms,
            hits: hits(*number),
        };
        rules.map(view).collect()
    }

    /// Removes expired rules and silences from the catalog. Proxies already ignore them.
    pub(crate) async fn drop_expired(&self, who: &str) {
        let catalog = self.meta().watch().borrow().clone();
        let now_ms = now_ms();
        let rules = catalog
            .traffic
            .iter()
            .filter(|(_, r)| is_expired(r, now_ms));
        let rules = rules.map(|(n, _)| Command::DropTrafficRule { number: *n });
        let silences = catalog
            .silences
            .iter()
            .filter(|(_, s)| s.until_ms <= now_ms);
        let silences = silences.map(|(n, _)| Command::DropSilence { number: *n });
        for drop in rules.chain(silences) {
            if let Err(error) = self.meta().submit(who, Change::Catalog(drop), None).await {
                // An expired entry is harmless, and the next call tries again.
                tracing::debug!(%error, "cannot remove an expired rule or silence from the catalog");
            }
        }
    }
}
