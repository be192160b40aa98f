//! CREATE TABLE ... SELECT whose query needs the session's own connection: it reads temporary tables, or
//! assigns user variables. That connection may make no permanent table. So the statement runs there for a
//! temporary one, once, and the new table gets its definition and its rows.

use super::from_query::{create_unfilled, for_definition, is_of_one_shard, parts_of};
use super::{Change, answer};
use crate::exec::statement_variables::while_set;
use crate::exec::{Run, leased, transaction, user_variables};
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::{Done, Outcome, Session, Stop};
use catalog::{ShardId, TableName};
use router::plan::ddl::check::check_definition;
use router::plan::ddl::text::NewTable;
use sql::Op;
use sql::cursor::Cursor;
use sql::ddl::CreateTable;
use sql::ident::{quote_names, quote_qualified};
use wire::reply::OkPacket;

/// The temporary table.
const INTERIM: &str = "__shardwright_new";

/// Runs it on the session's connection to `home`; `None` unless the new table and all others are there.
pub(super) async fn run(
    s: &mut Session,
    t: &CreateTable,
    home: ShardId,
    run: Run<'_>,
) -> Option<Done> {
    let (parts, at) = parts_of(s, t, run)?;
    let name = &parts.name;
    if run.catalog.default_shard(Some(&name.database)) != Some(home)
        || run.catalog.tables.contains_key(name)
        || !is_of_one_shard(s, t, (name, at), run)
        || run.plan.traits.of_session()
        || run.plan.traits.named_locks
        || s.branches.locked().next().is_some()
    {
        return None;
    }
    let (text, settings) = (parts.text_to_cut(run), for_definition(s, true));
    let run = Run { text: &text, ..run };
    let interim = quote_qualified(&name.database, INTERIM);
    let new = NewTable {
        temporary: true,
        ..NewTable::default()
    };
    let text = new.text(&interim, behind_name(s, run)?);
    let made = async |s: &mut Session| {
        check_definition(run.text, &run.lexed.tokens, false)?;
        transaction::commit_all(s).await?;
        let ran = run_query(s, home, &text, run).await;
        let (ok, warnings) = ran.map_err(|stop| parts.explain(stop, run))?;
        let insert_id = s.branches.held(home)?.conn()?.last_insert_id().await?;
        let copied = copy(s, t, (home, &interim), run).await;
        s.branches
            .held(home)?
            .clean()?
            .drop_temporary_tables(&[interim])
            .await?;
        transaction::commit_all(s).await?;
        copied.map(|_| Outcome {
            insert_id,
            ..answer(s, ok, warnings, run)
        })
    };
    Some(while_set(s, &settings, made).await)
}

/// The text behind the name of the new table.
fn behind_name<'t>(s: &Session, run: Run<'t>) -> Option<&'t str> {
    let mut c = Cursor::new(run.text, &run.lexed.tokens, s.client.settings.mode);
    while !c.eat("TABLE") {
        c.next()?;
    }
    c.eat_all(&["IF", "NOT", "EXISTS"]);
    c.name()?;
    if c.eat_op(Op::Dot) {
        c.name()?;
    }
    let end = run.lexed.tokens.get(c.index - 1)?.end as usize;
    std::str::from_utf8(&run.text[end..]).ok()
}

async fn run_query(
    s: &mut Session,
    home: ShardId,
    text: &str,
    run: Run<'_>,
) -> Result<(OkPacket, Diagnostics), Stop> {
    let branch = s.branches.acquire(&s.worker, &s.client, home, true).await?;
    branch.pins.temporary_tables = true;
    branch.conn()?.plan_last_insert_id(s.client.last.insert_id);
    let ok = leased::ask(s, home, text)
        .await
        .map(|a| a.ok.unwrap_or_default());
    let warnings = diagnostics::fetch(s.branches.held(home)?.clean()?).await?;
    user_variables::take_over(s, home, &user_variables::named(run)).await?;
    let ok = ok?;
    let ok = OkPacket {
        affected_rows: ok.affected_rows,
        last_insert_id: ok.last_insert_id,
        info: ok.info,
        ..OkPacket::default()
    };
    Ok((ok, warnings))
}

/// Makes the new table like the temporary one, and with its rows.
async fn copy(
    s: &mut Session,
    t: &CreateTable,
    (home, interim): (ShardId, &str),
    run: Run<'_>,
) -> Done {
    let made = TableName::new(Change::of(s).full_name(&t.table)?.database, INTERIM);
    let conn = s.branches.held(home)?.conn()?;
    let definition = schema::exact::definition(conn, &made).await?;
    let table = t.table.quoted();
    let definition = schema::for_mode(
        schema::shown::behind_name(&definition),
        s.client.settings.mode,
    );
    let made = create_unfilled(s, &NewTable::default().text(&table, &definition), run).await?;
    let columns = made.table.definition.columns.iter();
    let stored = quote_names(columns.filter(|c| c.generated.is_none()).map(|c| &c.name));
    let rows = async |s: &mut Session| {
        let copied = leased::ask_by(s, home, async |conn| {
            conn.copy_rows(interim, &table, &stored).await
        });
        if let Err(e) = copied.await {
            s.check_after_error(&[home]).await;
            return Err(e.into());
        }
        // Without autocommit it has begun a transaction.
        s.branches.release_idle();
        Ok(Outcome::nothing())
    };
    made.fill(s, rows).await
}
