//! Undoes and forgets on a shard, over a connection of the management account.

use super::marks::{self, NO_SUCH_TABLE, UNDONE};
use super::name::{PROVISIONAL, undo_table};
use super::setup::undo_tables;
use super::statements::lock_branch;
use super::table::{forget, literal};
use super::{Compensation, Imaged, Others, SESSION, UndoAnswer, UndoStep, UndoTable, Undone};
use catalog::TableName;
use shard::{ConnClass, Login, ServerConn, ShardError};
use sql::ident::quote_string;
use std::rc::Rc;

/// Decisions on transactions.
const DECISIONS: &str = "shardwright_sys.branch";
/// How long a statement waits for the transactions that use its table. All who come later wait with it.
const TABLE_WAIT_S: u32 = 1;
/// Longest text about what is in the way of an undo, in characters.
const OBSTACLE_CHARS_MAX: usize = 500;
/// Attempts that fail one after the other before a person is asked. One alone may have met a table that was
/// just losing its triggers.
const FAILURES_MAX: usize = 3;

/// Settles the session of a connection that is used for undo alone.
pub async fn settle(conn: &mut ServerConn) -> Result<(), ShardError> {
    for sql in SESSION {
        conn.run(sql).await?;
    }
    let wait = format!("SET SESSION lock_wait_timeout = {TABLE_WAIT_S}");
    conn.run(&wait).await.map(drop)
}

/// A connection that undoes and forgets.
pub async fn connect(login: &Login) -> Result<ServerConn, ShardError> {
    let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
    settle(&mut conn).await?;
    Ok(conn)
}

async fn run(conn: &mut ServerConn, sql: &str) -> Result<UndoAnswer, ShardError> {
    match conn.run(sql).await {
        Ok(answer) if answer.ok.is_some() => Ok(UndoAnswer::Done),
        Ok(answer) => {
            let (_, rows) = answer.rows().map_err(|e| conn.broken(e))?;
            let text = |v: Option<Vec<u8>>| v.map(|b| String::from_utf8_lossy(&b).into_owned());
            let row = |r: Vec<Option<Vec<u8>>>| r.into_iter().map(text).collect();
            Ok(UndoAnswer::Rows(rows.into_iter().map(row).collect()))
        }
        Err(ShardError::Server { err, .. }) => Ok(UndoAnswer::Refused {
            code: err.code,
            message: err.message,
        }),
        Err(e) => Err(e),
    }
}

/// Goes on with an attempt until it is over, or ready (`None`).
async fn go_on(
    conn: &mut ServerConn,
    attempt: &mut Compensation,
    mut step: UndoStep,
) -> Result<Option<Undone>, ShardError> {
    loop {
        step = match step {
            UndoStep::Run(sql) => attempt.next(run(conn, &sql).await?),
            UndoStep::Ready => return Ok(None),
            UndoStep::End(outcome) => return Ok(Some(outcome)),
        }
    }
}

async fn commit(conn: &mut ServerConn, attempt: &mut Compensation) -> Result<Undone, ShardError> {
    let step = attempt.next(UndoAnswer::Done);
    let ended = go_on(conn, attempt, step).await?;
    ended.ok_or_else(|| conn.broken("an undo that has no end"))
}

/// Makes one attempt to undo a transaction. A connection that fails meanwhile changes nothing.
pub async fn undo(
    conn: &mut ServerConn,
    gid: [u8; 16],
    tables: Rc<[UndoTable]>,
    others: Others,
) -> Result<Undone, ShardError> {
    // Writers that wait at the guard give way; else a queue of them could keep the rows from it for ever.
    marks::give_word(conn, UNDONE, (&[gid], &[])).await?;
    let (mut attempt, step) = Compensation::begin(gid, tables, others);
    let outcome = match go_on(conn, &mut attempt, step).await? {
        Some(outcome) => outcome,
        None => commit(conn, &mut attempt).await?,
    };
    // What is done is done; a connection that fails here takes the word with it.
    let _ = marks::give_word(conn, UNDONE, (&[], &[gid])).await;
    Ok(outcome)
}

/// A transaction that is undone but for the COMMIT: while nobody knows whether it stays, nobody else can
/// change its rows. Who drops it leaves all as it was.
pub(crate) struct Held {
    conn: ServerConn,
    gid: [u8; 16],
    attempt: Compensation,
}

/// True if a person has decided the transaction on this shard, which is not its home.
async fn is_decided(conn: &mut ServerConn, gid: &[u8; 16]) -> Result<bool, ShardError> {
    let gid = literal(gid);
    let sql = format!("SELECT COUNT(*) FROM {DECISIONS} WHERE gid = {gid}");
    Ok(conn.run(&sql).await?.number() != Some(0))
}

/// Notes a person's decision, so that no proxy holds the branch any longer.
pub(crate) async fn decide(
    conn: &mut ServerConn,
    gid: &[u8; 16],
    commit: bool,
) -> Result<(), ShardError> {
    let (gid, state) = (literal(gid), if commit { "committed" } else { "aborted" });
    let sql = format!("INSERT IGNORE INTO {DECISIONS} (gid, state) VALUES ({gid}, '{state}')");
    conn.run(&sql).await.map(drop)
}

impl Held {
    /// False if there is no more use in it: its connection is lost, and the rows are free, or a person has
    /// decided. A server ends connections that are silent for long, so that a frozen proxy holds nothing.
    pub(crate) async fn is_needed(&mut self) -> bool {
        matches!(is_decided(&mut self.conn, &self.gid).await, Ok(false))
    }

    /// It does not stay.
    pub(crate) async fn undo(mut self) -> Result<Undone, ShardError> {
        commit(&mut self.conn, &mut self.attempt).await
    }
}

/// A connection that ends provisional branches.
pub struct Undoing {
    conn: ServerConn,
}

impl Undoing {
    /// Connects to a shard.
    pub async fn open(login: &Login) -> Result<Self, ShardError> {
        let conn = connect(login).await?;
        Ok(Self { conn })
    }

    /// Undoes a transaction; what is in the way is noted with it.
    pub async fn undo(&mut self, gid: [u8; 16], others: Others) -> Result<Undone, ShardError> {
        let mut outcome = self.attempt(gid, others).await?;
        for _ in 1..FAILURES_MAX {
            if let Undone::Failed(_) = outcome {
                outcome = self.attempt(gid, others).await?;
            }
        }
        if let Undone::Blocked { .. } | Undone::Failed(_) = &outcome {
            let why = outcome.to_string();
            let why: String = why.chars().take(OBSTACLE_CHARS_MAX).collect();
            let sql = format!(
                "UPDATE {PROVISIONAL} SET obstacle = {} WHERE gid = {}",
                quote_string(&why, false),
                literal(&gid)
            );
            self.conn.run(&sql).await?;
        }
        Ok(outcome)
    }

    async fn attempt(&mut self, gid: [u8; 16], others: Others) -> Result<Undone, ShardError> {
        match self.tables_of(&gid).await? {
            Ok(tables) => undo(&mut self.conn, gid, tables, others).await,
            Err(outcome) => Ok(outcome),
        }
    }

    /// Undoes a transaction, but leaves the last step until it is known whether it stays.
    pub(crate) async fn hold(mut self, gid: [u8; 16]) -> Result<Option<Held>, ShardError> {
        if is_decided(&mut self.conn, &gid).await? {
            return Ok(None);
        }
        let Ok(tables) = self.tables_of(&gid).await? else {
            return Ok(None);
        };
        marks::give_word(&mut self.conn, UNDONE, (&[gid], &[])).await?;
        let (mut attempt, step) = Compensation::begin(gid, tables, Others::Stay);
        let ended = go_on(&mut self.conn, &mut attempt, step).await?;
        let conn = self.conn;
        Ok(ended.is_none().then_some(Held { conn, gid, attempt }))
    }

    /// The tables in which a transaction is to be undone, or how the attempt ends without beginning.
    async fn tables_of(
        &mut self,
        gid: &[u8; 16],
    ) -> Result<Result<Rc<[UndoTable]>, Undone>, ShardError> {
        // First: of a COMMIT that is still on its way no image would be seen, and nothing be undone.
        match run(&mut self.conn, &lock_branch(gid)).await? {
            UndoAnswer::Rows(rows) if rows.is_empty() => return Ok(Err(Undone::Settled)),
            UndoAnswer::Refused { message, .. } => return Ok(Err(Undone::Again(message))),
            UndoAnswer::Rows(_) | UndoAnswer::Done => {}
        }
        let Imaged { tables, changed } = match Imaged::of(&mut self.conn, gid).await {
            Err(ShardError::Server { err, .. }) => {
                return Ok(Err(Undone::refused(err.code, err.message)));
            }
            found => found?,
        };
        let blocked = self.changed_since(gid, &changed).await?;
        Ok(blocked.map_or(Ok(tables.into()), Err))
    }

    /// A table that the transaction changed, and that has another structure by now.
    async fn changed_since(
        &mut self,
        gid: &[u8; 16],
        changed: &[(String, TableName)],
    ) -> Result<Option<Undone>, ShardError> {
        for (images, table) in changed {
            let sql = format!(
                "SELECT COUNT(*) FROM {images} WHERE undo_gid = {}",
                literal(gid)
            );
            match self.conn.run(&sql).await {
                Ok(answer) if answer.number() == Some(0) => {}
                // It went with its table.
                Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => {}
                Err(e) => return Err(e),
                Ok(_) => {
                    return Ok(Some(Undone::Blocked {
                        table: table.clone(),
                        key: "?".to_string(),
                        cause: "the table was changed since, not through the proxies".to_string(),
                    }));
                }
            }
        }
        Ok(None)
    }
}

/// Forgets what was kept of transactions that stay as they are. It may be interrupted anywhere.
pub async fn forget_images<'t>(
    conn: &mut ServerConn,
    gids: &[[u8; 16]],
    tables: impl IntoIterator<Item = &'t TableName>,
) -> Result<(), ShardError> {
    for table in tables {
        match conn.run(&forget(&undo_table(table), gids)).await {
            // It went with its table.
            Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => {}
            other => drop(other?),
        }
    }
    // Last: as long as this row is there, somebody looks.
    let gids: Vec<String> = gids.iter().map(literal).collect();
    let sql = format!(
        "DELETE FROM {PROVISIONAL} WHERE gid IN ({})",
        gids.join(", ")
    );
    conn.run(&sql).await.map(drop)
}

/// The same for one transaction, whichever tables it changed: all at once, or an undo that comes in between
/// would find a part of them.
pub(crate) async fn keep_changes(conn: &mut ServerConn, gid: [u8; 16]) -> Result<(), ShardError> {
    let images = undo_tables(conn).await?;
    marks::remove_with_word(conn, &images, &[gid]).await?;
    conn.run("START TRANSACTION").await?;
    let mut done = async || -> Result<(), ShardError> {
        let gid_text = literal(&gid);
        let sql = format!("DELETE FROM {PROVISIONAL} WHERE gid = {gid_text}");
        conn.run(&sql).await?;
        for (images, _) in &images {
            conn.run(&forget(images, &[gid])).await?;
        }
        conn.run("COMMIT").await.map(drop)
    };
    let done = done().await;
    if done.is_err() {
        // The connection may be tried again with.
        let _ = conn.run("ROLLBACK").await;
    }
    done
}

/// Forgets images of transactions with a smaller number that have committed without waiting for others.
pub async fn forget_abandoned(conn: &mut ServerConn, before: [u8; 16]) -> Result<(), ShardError> {
    for (images, _) in undo_tables(conn).await? {
        // What is not committed is not seen.
        let sql = format!(
            "SELECT DISTINCT HEX(undo_gid) FROM {images} LEFT JOIN {PROVISIONAL} ON gid = undo_gid \
             WHERE undo_gid < {} AND gid IS NULL LIMIT 1000",
            literal(&before)
        );
        let answer = conn.run(&sql).await?;
        let gids = answer.text_rows().map_err(|e| conn.broken(e))?;
        let gids: Vec<String> = gids.iter().flatten().map(|g| format!("x'{g}'")).collect();
        if !gids.is_empty() {
            let sql = format!(
                "DELETE FROM {images} WHERE undo_gid IN ({})",
                gids.join(", ")
            );
            conn.run(&sql).await?;
        }
    }
    Ok(())
}
