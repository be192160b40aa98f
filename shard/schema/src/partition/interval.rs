//! Automatic partitions: validates the INTERVAL option, and finds the partitions that are due or expired.

use super::plan::PARTITIONS_MAX;
use crate::rule::unknown_shard;
use crate::rule_clause::rule_of;
use catalog::partition_interval::{PartitionInterval, Period};
use catalog::temporal::DateTime;
use catalog::{Catalog, SameName, Table, TableDefinition};
use errors::RuleObstacle;
use sql::shard_by::{IntervalOption, PartitionAction, PartitionDefinition, PartitionValues};
use sql::shard_by::{RangePart, Rule, RulePeriod, RuleValue, ShardBy};

/// Converts the INTERVAL option of a rule. Fails unless the rule can be extended by dates.
pub fn interval_of(
    rule: &Rule,
    definition: &TableDefinition,
) -> Result<Option<PartitionInterval>, RuleObstacle> {
    let Some(option) = &rule.options.interval else {
        return Ok(None);
    };
    let is_temporal = |name: &str| {
        let column = definition.column(name);
        column.is_some_and(|c| ["date", "datetime", "timestamp"].contains(&c.base_type()))
    };
    let why = match &rule.by {
        ShardBy::Range { columns, parts } if matches!(&columns[..], [key] if is_temporal(key)) => {
            if parts.last().and_then(upper_bound).is_some() {
                return Ok(Some(stored(option)));
            }
            "INTERVAL cannot add partitions after MAXVALUE; drop that partition"
        }
        _ => "INTERVAL needs a RANGE rule on one DATE, DATETIME or TIMESTAMP column",
    };
    let why = why.to_string();
    Err(RuleObstacle::Rule { why })
}

fn stored(option: &IntervalOption) -> PartitionInterval {
    let period = |period| match period {
        RulePeriod::Days(count) => Period::Days(count),
        RulePeriod::Months(count) => Period::Months(count),
    };
    PartitionInterval {
        every: period(option.every),
        shards: option.shards.clone(),
        precreate: option.precreate,
        expire_after: option.expire_after.map(period),
    }
}

/// Returns the option as a rule spells it.
pub fn option_of(interval: &PartitionInterval) -> IntervalOption {
    let period = |period| match period {
        Period::Days(count) => RulePeriod::Days(count),
        Period::Months(count) => RulePeriod::Months(count),
    };
    IntervalOption {
        every: period(interval.every),
        shards: interval.shards.clone(),
        precreate: interval.precreate,
        expire_after: interval.expire_after.map(period),
    }
}

/// Checks that the shards after STORE IN exist.
pub fn check_shards(catalog: &Catalog, rule: &Rule) -> Result<(), errors::NameError> {
    let mut names = rule
        .options
        .interval
        .iter()
        .flat_map(|option| &option.shards);
    match names.find(|name| catalog.shard_named(name).is_none()) {
        Some(missing) => Err(unknown_shard(catalog, missing)),
        None => Ok(()),
    }
}

fn upper_bound(part: &RangePart) -> Option<DateTime> {
    match &part.upper[..] {
        [RuleValue::Text(text)] => DateTime::parse(text),
        _ => None,
    }
}

fn bound_text(time: DateTime) -> String {
    match time.micros {
        0 => time.date_text(),
        _ => time.text(if time.fits(0) { 0 } else { 6 }),
    }
}

/// Returns the partitions that a rule lacks at the UTC time `now`. They depend only on the rule and the
/// shards, so tables with the same rule stay in one table group.
fn due_partitions(catalog: &Catalog, rule: &Rule, now: DateTime) -> Option<Vec<RangePart>> {
    let (ShardBy::Range { parts, .. }, Some(option)) = (&rule.by, &rule.options.interval) else {
        return None;
    };
    let interval = stored(option);
    let last = parts.last()?;
    let horizon = interval.every.add_to(now, interval.precreate.into())?;
    let open = Vec::from_iter(catalog.open_shards().map(|id| catalog.shard_name(id)));
    let mut shards = Vec::from_iter(
        option
            .shards
            .iter()
            .map(String::as_str)
            .filter(|s| open.contains(s)),
    );
    if shards.is_empty() {
        // Another shard is better than refusing the rows.
        shards = open;
    }
    let next = shards
        .iter()
        .position(|s| *s == last.shard)
        .map_or(0, |at| at + 1);
    let mut shards = shards.iter().cycle().skip(next);
    let mut low = upper_bound(last)?;
    let mut out = Vec::new();
    while low <= horizon && parts.len() + out.len() < PARTITIONS_MAX {
        let (year, month, day) = low.date;
        let mut name = match interval.every {
            Period::Days(_) => format!("p{year:04}{month:02}{day:02}"),
            Period::Months(_) => format!("p{year:04}{month:02}"),
        };
        while parts.iter().any(|p| p.name.is_name(&name)) {
            name.push('_');
        }
        low = interval.every.add_to(low, 1)?;
        let upper = vec![RuleValue::Text(bound_text(low))];
        let shard = shards.next()?.to_string();
        out.push(RangePart { name, upper, shard });
    }
    Some(out)
}

/// Returns the rule of a new table with the partitions that its INTERVAL option asks for at `now`.
pub fn with_due_partitions(catalog: &Catalog, mut rule: Rule, now: DateTime) -> Rule {
    if let (Some(due), ShardBy::Range { parts, .. }) =
        (due_partitions(catalog, &rule, now), &mut rule.by)
    {
        parts.extend(due);
    }
    rule
}

/// Returns the ADD PARTITION that a table with this rule needs at the UTC time `now`.
pub fn due_addition(catalog: &Catalog, rule: &Rule, now: DateTime) -> Option<PartitionAction> {
    let due = due_partitions(catalog, rule, now).filter(|due| !due.is_empty())?;
    let definition = |part: RangePart| PartitionDefinition {
        name: part.name,
        values: PartitionValues::LessThan(part.upper),
        shard: Some(part.shard),
    };
    Some(PartitionAction::Add {
        if_not_exists: false,
        partitions: due.into_iter().map(definition).collect(),
    })
}

/// Returns the DROP PARTITION that a table needs at the UTC time `now`, and the highest bound that expires.
pub fn due_expiry(
    catalog: &Catalog,
    table: &Table,
    now: DateTime,
) -> Option<(PartitionAction, String)> {
    let cutoff = table
        .options
        .interval
        .as_ref()?
        .expire_after?
        .add_to(now, -1)?;
    let ShardBy::Range { mut parts, .. } = rule_of(catalog, table)?.by else {
        return None;
    };
    // A rule needs one partition.
    parts.pop();
    parts.retain(|part| upper_bound(part).is_some_and(|upper| upper <= cutoff));
    let bound = upper_bound(parts.last()?)?;
    // Partitions stay after their expiry while other tables of the group have rows in them.
    let done = table
        .options
        .expired_below
        .as_deref()
        .and_then(DateTime::parse);
    let action = PartitionAction::Drop {
        if_exists: false,
        names: parts.into_iter().map(|part| part.name).collect(),
    };
    (done < Some(bound)).then(|| (action, bound_text(bound)))
}

/// Describes an automatic action for the list of jobs.
pub fn describe(table: &Table, action: &PartitionAction) -> String {
    let (verb, names) = match action.definitions() {
        [] => ("expire", action.names().to_vec()),
        new => ("create", new.iter().map(|d| d.name.clone()).collect()),
    };
    match &names[..] {
        [first, .., last] => format!("{verb} the partitions {first} to {last} of {}", table.name),
        _ => format!("{verb} the partition {} of {}", names.concat(), table.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Command;
    use sql::cursor::Cursor;
    use sql::{Flavor, LexMode, Lexed};

    fn extended(options: &str, now: &str) -> Vec<String> {
        let mut catalog = Catalog::default();
        for (name, port) in [("s1", 1), ("s2", 2), ("s3", 3)] {
            let name = name.to_string();
            let host = "h".to_string();
            catalog = catalog
                .apply(&Command::PutShard { name, host, port })
                .unwrap();
        }
        let text = format!(
            "RANGE (d) (PARTITION p202801 VALUES LESS THAN ('2028-01-01') ON s2) {options}"
        );
        let lexed = Lexed::new(text.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        let mut cursor = Cursor::new(text.as_bytes(), &lexed.tokens, LexMode::default());
        let rule = sql::shard_by::parse_rule(&mut cursor).unwrap();
        let due = due_partitions(&catalog, &rule, DateTime::parse(now).unwrap()).unwrap();
        let show = |p: &RangePart| {
            format!(
                "{} {} {}",
                p.name,
                bound_text(upper_bound(p).unwrap()),
                p.shard
            )
        };
        due.iter().map(show).collect()
    }

    #[test]
    fn partitions_are_created_ahead_on_the_shards_in_turn() {
        let monthly = "INTERVAL (1 MONTH) PRECREATE 1";
        assert!(extended(monthly, "2027-11-30 23:59:59").is_empty());
        assert_eq!(extended(monthly, "2027-12-01"), ["p202801_ 2028-02-01 s3"]);
        assert_eq!(
            extended(monthly, "2028-01-31")[1..],
            ["p202802 2028-03-01 s1"]
        );
        let daily = extended(
            "INTERVAL (1 DAY) STORE IN (s1, gone, s2) PRECREATE 1",
            "2028-02-28",
        );
        assert_eq!(
            daily[58..],
            ["p20280228 2028-02-29 s1", "p20280229 2028-03-01 s2"]
        );
        assert_eq!(
            extended("INTERVAL (1 DAY)", "2100-01-01").len(),
            PARTITIONS_MAX - 1
        );
    }
}
