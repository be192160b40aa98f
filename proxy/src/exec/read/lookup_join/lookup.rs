//! Looks up the rows of one input of a lookup join, in batches of keys.

use super::joined_rows::Key;
use crate::exec::operator::NoResult;
use crate::exec::read::input::{
    INEXACT_VALUE, InputRows, Inputs, OTHER_COLUMNS, TOO_MANY_ROWS, key_set,
};
use crate::session::Session;
use router::bind::filter::FilterText;
use router::bind::key_set::KeySet;
use router::plan::select::lookup_join::{InputRole, JoinInput};
use std::collections::{BTreeSet, HashMap};

/// The maximum number of keys in a batch. MariaDB turns a list of 1,000 values into a subquery.
const BATCH_KEYS_MAX: usize = 512;
/// The maximum size of the keys in a batch. Their literals must fit any `max_allowed_packet` in use.
const BATCH_BYTES_MAX: usize = 32 << 10;

/// The indexes of the rows that match each key, in the order of the input.
type Matches = HashMap<Key, Vec<u32>>;

/// Reads the rows of `input` that have one of `keys`, but no more than `rows_max`.
pub(super) async fn run(
    session: &mut Session,
    inputs: &mut Inputs<'_>,
    input: &JoinInput<FilterText>,
    keys: &[Option<Key>],
    rows_max: u64,
) -> Result<(Option<InputRows>, Matches), NoResult> {
    let keys = Vec::from_iter(BTreeSet::from_iter(keys.iter().flatten()));
    let mut all = None::<InputRows>;
    let mut matches = Matches::new();
    let longest = keys
        .iter()
        .map(|key| key.iter().map(Vec::len).sum())
        .max()
        .unwrap_or(0);
    let mut batches =
        Vec::from_iter(keys.chunks((BATCH_BYTES_MAX / longest.max(1)).clamp(1, BATCH_KEYS_MAX)));
    if keys.len() > session.worker.shared.pool.gather_keys_max {
        return Err(TOO_MANY_ROWS);
    }
    // Even without keys, the result needs the definitions of the input's columns.
    if batches.is_empty() && matches!(input.role, InputRole::Inner | InputRole::Left) {
        batches.push(&[]);
    }
    for batch in batches {
        let values = input.keys.iter().enumerate().map(|(n, key)| {
            let values = BTreeSet::from_iter(batch.iter().map(|key| key[n].clone()));
            key_set(&session.client, key.kind, Vec::from_iter(values))
        });
        let values: Vec<KeySet> = values.collect::<Result<_, _>>()?;
        let first = all.as_ref().map_or(0, InputRows::len);
        let room = rows_max - first as u64;
        let rows: InputRows = inputs
            .collect(session, input.role.name(), &input.query(&values, room + 1))
            .await?;
        let kinds = |rows: &InputRows| Vec::from_iter(rows.columns.iter().map(|c| c.kind));
        let positions = input
            .keys
            .iter()
            .filter(|key| key.has_collation() && !batch.is_empty())
            .count();
        if rows.columns.len() != input.width + input.keys.len() + positions
            || all.as_ref().is_some_and(|all| kinds(all) != kinds(&rows))
        {
            return Err(OTHER_COLUMNS);
        }
        if rows.len() as u64 > room {
            return Err(TOO_MANY_ROWS);
        }
        for row in 0..rows.len() {
            // With several key columns, a row may have values of different keys.
            let key = key_of(input, &rows, row, &values)?;
            if batch.binary_search(&&key).is_ok() {
                matches.entry(key).or_default().push((first + row) as u32);
            }
        }
        match &mut all {
            Some(all) => all.append(rows),
            None => all = Some(rows),
        }
    }
    Ok((all, matches))
}

/// Returns the key that a row matches.
fn key_of(
    input: &JoinInput<FilterText>,
    rows: &InputRows,
    row: usize,
    values: &[KeySet],
) -> Result<Key, NoResult> {
    let mut cells = (input.width..).map(|column| rows.text(row, column)?.ok_or(INEXACT_VALUE));
    let mut next = || cells.next().unwrap_or(Err(INEXACT_VALUE));
    let mut key = Key::new();
    for (column, values) in input.keys.iter().zip(values) {
        let value = next()?;
        if !column.has_collation() {
            key.push(value);
            continue;
        }
        let position = |text: Vec<u8>| {
            String::from_utf8(text)
                .ok()?
                .parse::<usize>()
                .ok()?
                .checked_sub(1)
        };
        let (first, from_end) = position(value)
            .zip(position(next()?))
            .ok_or(INEXACT_VALUE)?;
        let values = values.values();
        // The list was padded with its last value.
        let last = values
            .len()
            .next_power_of_two()
            .saturating_sub(from_end + 1)
            .min(values.len() - 1);
        match values.get(first).filter(|_| first == last) {
            Some(value) => key.push(value.clone()),
            None => {
                return Err(NoResult::Declined(
                    "different keys are equal under their collation",
                ));
            }
        }
    }
    Ok(key)
}
