//! Formats sharding rules as canonical text, independent of the sql_mode and character set they were given
//! in.

use super::{Rule, RuleValue, ShardBy};
use crate::ident::{ObjectName, quote_name};
use crate::literal::quote_string;
use std::fmt::{Display, Formatter, Result};

/// Returns a name as rules show it: in backticks only if it has unusual characters.
pub fn name(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let begins = name.starts_with(|c: char| c.is_ascii_alphabetic());
    if begins && name.chars().all(is_plain) {
        name.to_string()
    } else {
        quote_name(name)
    }
}

fn names(all: &[String]) -> String {
    let all: Vec<_> = all.iter().map(|n| name(n)).collect();
    format!("({})", all.join(", "))
}

fn object(object: &ObjectName) -> String {
    match &object.database {
        Some(database) => format!("{}.{}", name(database), name(&object.name)),
        None => name(&object.name),
    }
}

fn value(value: &RuleValue) -> String {
    match value {
        RuleValue::Number(n) => n.clone(),
        RuleValue::Text(t) => quote_string(t),
        RuleValue::Null => "NULL".to_string(),
        RuleValue::MaxValue => "MAXVALUE".to_string(),
    }
}

fn tuple(values: &[RuleValue]) -> String {
    let all: Vec<_> = values.iter().map(value).collect();
    format!("({})", all.join(", "))
}

impl Display for ShardBy {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            ShardBy::Hash { columns, shards } if shards.is_empty() => {
                write!(f, "HASH {}", names(columns))
            }
            ShardBy::Hash { columns, shards } => {
                write!(f, "HASH {} ON {}", names(columns), names(shards))
            }
            ShardBy::Range { columns, parts } => {
                let part = parts.iter().map(|p| {
                    let part = name(&p.name);
                    let upper = tuple(&p.upper);
                    let shard = name(&p.shard);
                    format!("PARTITION {part} VALUES LESS THAN {upper} ON {shard}")
                });
                let parts: Vec<_> = part.collect();
                write!(f, "RANGE {} ({})", names(columns), parts.join(", "))
            }
            ShardBy::List { columns, parts } => {
                let part = parts.iter().map(|p| {
                    let values = p.values.as_ref().map(|v| {
                        let all: Vec<_> = v.iter().map(|v| tuple(v)).collect();
                        format!("VALUES IN ({})", all.join(", "))
                    });
                    let values = values.unwrap_or_else(|| "DEFAULT".to_string());
                    format!("PARTITION {} {values} ON {}", name(&p.name), name(&p.shard))
                });
                let parts: Vec<_> = part.collect();
                write!(f, "LIST {} ({})", names(columns), parts.join(", "))
            }
            ShardBy::Reference => f.write_str("REFERENCE"),
            ShardBy::Single { shard: None } => f.write_str("SINGLE"),
            ShardBy::Single { shard: Some(shard) } => write!(f, "SINGLE ON {}", name(shard)),
        }
    }
}

impl Display for Rule {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{}", self.by)?;
        if let Some(table) = &self.with {
            write!(f, " WITH {}", object(table))?;
        }
        if let Some(interval) = &self.options.interval {
            write!(f, " {interval}")?;
        }
        if self.options.per_proxy_ids {
            f.write_str(" AUTO_INCREMENT PER PROXY")?;
        }
        for key in &self.options.foreign_keys {
            let columns = names(&key.columns);
            let mode = key.mode.keywords();
            write!(f, " FOREIGN KEY {columns} {mode}")?;
        }
        for columns in &self.options.trusted_unique {
            write!(f, " TRUST UNIQUE {}", names(columns))?;
        }
        Ok(())
    }
}
