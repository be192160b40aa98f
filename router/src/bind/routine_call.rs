//! Finds the shard of a routine call from the values of its arguments.

use crate::Refusal;
use crate::analyze::routine::KeyArgument;
use crate::bind::args::{Args, ParamRef, StringEncoding, unhex};
use crate::bind::row_key::check_write_fence;
use crate::parse::value_source::ValueSource;
use crate::plan::Shards;
use crate::plan::routing::routine_call::{
    ArgumentValue, KeyedCall, RoutineTarget, argument_error, not_local,
};
use catalog::{KeyType, KeyUsage, KeyValue, ShardId, Unroutable};
use errors::InsertError;

/// Returns the literal that reproduces a user variable, or `None` if only a server knows its value.
pub type UserVariables<'a> = &'a dyn Fn(&str) -> Option<String>;

impl RoutineTarget {
    /// The shard of this execution. Fails unless the calls and the statement's own rows are all on it.
    pub fn shard(&self, args: &Args<'_>, variables: UserVariables<'_>) -> Result<ShardId, Refusal> {
        let mut shards = Shards::new();
        for table in &self.tables {
            shards.extend(table.at_least_one(args));
        }
        for call in &self.calls {
            shards.push(call.shard(args, variables)?);
        }
        let only = shards
            .first()
            .filter(|first| shards.iter().all(|s| s == *first));
        only.copied().ok_or_else(|| not_local(&self.routine))
    }
}

impl KeyedCall {
    fn shard(&self, args: &Args<'_>, variables: UserVariables<'_>) -> Result<ShardId, Refusal> {
        let mut key = Vec::new();
        for (argument, value) in self.key.arguments.iter().zip(&self.values) {
            let value = match value {
                ArgumentValue::Constant(source) => converted(args, *source, argument),
                ArgumentValue::Variable(name) => variables(name)
                    .ok_or(Unroutable("only a shard knows the value of the variable"))
                    .and_then(|literal| of_variable(args, &literal, argument)),
            };
            let value = value.and_then(|value| match value {
                KeyValue::Null if self.key.inserts => Err(Unroutable("it is NULL")),
                value => Ok(value),
            });
            key.push(value.map_err(|why| argument_error(&self.id, argument, why))?);
        }
        if self.key.inserts {
            check_write_fence(&self.key.table, &key)?;
        }
        let sharding = self.key.table.sharding();
        // No row has a key without a partition, so any shard finds none.
        let any = sharding.and_then(|s| s.shards().first().copied());
        let shard = sharding.and_then(|s| s.shard(&key).ok());
        shard.or(any.filter(|_| !self.key.inserts)).ok_or_else(|| {
            let shown = |value: &ArgumentValue| match value {
                ArgumentValue::Constant(source) => args.show(*source),
                ArgumentValue::Variable(name) => name.clone(),
            };
            let values = self.values.iter().map(shown).collect();
            let table = self.key.table.name.to_string();
            InsertError::NoPartition { table, values }.into()
        })
    }
}

/// The value that the parameter receives, if no later conversion changes it.
fn converted(
    args: &Args<'_>,
    source: ValueSource,
    argument: &KeyArgument,
) -> Result<KeyValue, Unroutable> {
    let changed = Unroutable("the routine would round, pad or truncate it");
    let mut first = None;
    for kind in &argument.types {
        let value = args.key_value(source, kind, KeyUsage::Store)?;
        // The routine has its own sql_mode, which decides how fractional seconds are rounded.
        let is_rounded = matches!(kind, KeyType::DateTime { .. })
            && args.key_value(source, kind, KeyUsage::Compare)? != value;
        if is_rounded || *first.get_or_insert_with(|| value.clone()) != value {
            return Err(changed);
        }
    }
    first.ok_or(changed)
}

/// Like [`converted`], for the literal with which a session restores a user variable.
fn of_variable(
    args: &Args<'_>,
    literal: &str,
    argument: &KeyArgument,
) -> Result<KeyValue, Unroutable> {
    let unknown = Unroutable("the variable has an unsupported type or character set");
    let words: Vec<&str> = literal.split([' ', '(', '\'']).collect();
    let bytes: Vec<u8>;
    let param = match words[..] {
        ["NULL"] | ["CAST" | "CONVERT", "NULL", ..] => ParamRef::Null,
        [number] | ["CAST", number, "AS", _] => match number.parse() {
            Ok(integer) => ParamRef::Int(integer),
            Err(_) if number.contains('e') => {
                ParamRef::Double(number.parse().map_err(|_| unknown)?)
            }
            Err(_) => ParamRef::Decimal(number.as_bytes()),
        },
        [charset, "x", hex, ..] => {
            bytes = unhex(hex.as_bytes()).ok_or(unknown)?;
            match charset {
                "_binary" => ParamRef::Binary(&bytes),
                "_utf8mb4" | "_utf8mb3" | "_utf8" => ParamRef::Bytes(&bytes),
                "_latin1" | "_ascii" if bytes.is_ascii() => ParamRef::Bytes(&bytes),
                _ => return Err(unknown),
            }
        }
        _ => return Err(unknown),
    };
    let params = [param];
    let args = Args {
        params: &params,
        strings: StringEncoding::Utf8mb4,
        ..*args
    };
    converted(&args, ValueSource::Param(0), argument)
}
