//! ANALYZE, OPTIMIZE, CHECK, REPAIR and CHECKSUM TABLE.

use super::Change;
use crate::exec::{Run, default_shard, leased, transaction};
use crate::session::{Done, Session};
use crate::show;
use catalog::ShardId;
use errors::DdlError;
use sql::ObjectName;
use wire::resultset::ResultSet;

/// Each shard does it in turn; the client gets what one server says of a table.
pub(super) async fn run(s: &mut Session, tables: &[ObjectName], run: Run<'_>) -> Done {
    transaction::commit_all(s).await?;
    let mut shards: Vec<ShardId> = Vec::new();
    for (i, t) in tables.iter().enumerate() {
        let change = Change::of(s);
        let of_table = match change.table(t) {
            Ok((_, table)) => change.shards_of(&table),
            Err(_) => vec![default_shard(s, run.catalog)?],
        };
        if i > 0 && of_table != shards {
            return Err(DdlError::MaintainApart.into());
        }
        shards = of_table;
    }
    let first = run.lexed.tokens.first();
    let checksum = first.is_some_and(|t| router::traits::is_word(run.text, *t, b"CHECKSUM"));
    if let [shard] = shards[..] {
        return leased::run(s, shard, None, run).await;
    }
    let change = Change::of(s);
    let is_sharded = |t| change.table(t).is_ok_and(|(_, t)| t.sharding().is_some());
    let sharded: Vec<bool> = tables.iter().map(is_sharded).collect();
    let mut all = ResultSet::default();
    for shard in shards {
        // On the session's connection, which may have locked the tables.
        let part = leased::ask_rows(s, shard, &String::from_utf8_lossy(run.text)).await?;
        match checksum {
            _ if all.columns.is_empty() => all = part,
            true => add_checksums(&mut all.rows, &part.rows, &sharded),
            false => add_messages(&mut all.rows, part.rows),
        }
    }
    Ok(show::answer(s, &all, run))
}

type Row = Vec<Option<String>>;

/// A server adds up the checksums of the rows in 32 bits, in whatever order they come: the sum over the
/// shards is that of one server with all rows.
fn add_checksums(all: &mut [Row], part: &[Row], sharded: &[bool]) {
    let number = |cell: &Option<String>| cell.as_ref()?.parse::<u32>().ok();
    for ((row, more), is_sharded) in all.iter_mut().zip(part).zip(sharded) {
        if let ([_, sum], [_, more], true) = (&mut row[..], &more[..], is_sharded) {
            *sum = number(sum)
                .zip(number(more))
                .map(|(a, b)| a.wrapping_add(b).to_string());
        }
    }
}

/// Each message once. Tools take the last row of a table for its state: that is OK only if all shards say so.
fn add_messages(all: &mut Vec<Row>, part: Vec<Row>) {
    const FINE: [&str; 2] = ["OK", "Table is already up to date"];
    let is_fine = |row: &Row| matches!(&row[..], [.., Some(text)] if FINE.contains(&text.as_str()));
    let mut part = part.into_iter().peekable();
    while let Some(row) = part.next() {
        let is_state = part.peek().is_none_or(|next| next.first() != row.first());
        match all.iter().rposition(|known| known.first() == row.first()) {
            _ if all.contains(&row) => {}
            None => all.push(row),
            Some(_) if is_fine(&row) => {}
            Some(state) if is_state && is_fine(&all[state]) => all[state] = row,
            Some(state) => all.insert(state, row),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Vec<Row> {
        let row = |row: &str| row.split(' ').map(|cell| Some(cell.to_string())).collect();
        text.split(", ").map(row).collect()
    }

    #[test]
    fn a_table_is_as_well_as_its_worst_part() {
        let (well, damaged) = (
            "a status OK, b status OK",
            "a warning page, a error Corrupt, b status OK",
        );
        for (first, second) in [(well, damaged), (damaged, well), (damaged, damaged)] {
            let mut all = rows(first);
            add_messages(&mut all, rows(second));
            assert_eq!(all, rows(damaged));
        }
    }
}
