//! RETURNING of an INSERT on copies. Its rows are on their shards as the stand-in has them, but for their
//! ids: with these, a DELETE ... RETURNING there gives the client's columns, in the order of the rows.

use super::changing::Changing;
use crate::exec::Run;
use crate::exec::gather::scratch::{Scratch, quoted};
use crate::exec::request::Request;
use crate::session::Stop;
use router::plan::insert::Param;
use router::plan::staged::Added;
use schema::target::ROW;
use shard::prepared::ONCE;
use sql::ident::quote_name;
use sql::splice::excerpt;

/// Gives the new rows of the stand-in the ids that were drawn for them, which are evenly spaced.
pub(super) async fn put_ids(
    scratch: &mut Scratch,
    one: &Changing,
    drawn: &[u64],
    zero_is_value: bool,
) -> Result<(), Stop> {
    let (Some(name), Some(first)) = (&one.target.auto_increment, drawn.first()) else {
        return Ok(());
    };
    let step = drawn.get(1).map_or(1, |second| second - first);
    let (table, id, row) = (quoted(&one.table.name), quote_name(name), quote_name(ROW));
    // ON UPDATE CURRENT_TIMESTAMP leaves alone what is assigned.
    let others = one.target.columns.iter().filter(|c| *c != name);
    let kept: String = others
        .map(|c| format!(", t.{0} = t.{0}", quote_name(c)))
        .collect();
    let sql = format!(
        "UPDATE {table} t JOIN (SELECT {row} AS r, ROW_NUMBER() OVER (ORDER BY {row}) - 1 AS n FROM {table} \
         WHERE {row} > {} AND ({id} IS NULL OR {id} = 0 AND NOT {zero_is_value})) d ON d.r = t.{row} \
         SET t.{id} = {first} + d.n * {step}{kept}",
        one.copied
    );
    scratch.conn()?.run(&sql).await?;
    Ok(())
}

/// What gives the client its rows; `None` without RETURNING.
pub(super) fn request(one: &Changing, added: &Added, run: Run<'_>) -> Option<Request> {
    let (table, row) = (quoted(&one.table.name), quote_name(ROW));
    let head = format!(
        "DELETE FROM {table} WHERE {row} > {} ORDER BY {row} ",
        one.copied
    );
    let clause = excerpt(run.text, &run.lexed.tokens, added.returning?);
    let text = [head.as_bytes(), &clause].concat().into();
    Some(match run.bound {
        None => Request::Query(text),
        Some(bound) => {
            let params = (added.params_before..bound.refs.len() as u16).map(Param::Client);
            bound.request_of(text, ONCE, &params.collect::<Vec<_>>())
        }
    })
}
