//! Wraps the users' triggers on a MariaDB server in the guard by which an undo skips them
//! ([`router::parse::trigger_guard`]). A guard stays until its trigger is dropped.
//!
//! Both functions need a connection with the session settings of an undo, and leave these unchanged.

use crate::read::rows;
use catalog::TableName;
use errors::TransactionError;
use router::parse::trigger_guard::{END, START};
use shard::{ServerConn, ShardError};
use sql::cursor::Cursor;
use sql::ident::{quote_name, quote_qualified};
use sql::literal::quote_string;
use sql::splice::Splices;
use sql::{Flavor, LexMode, Lexed, NonAscii};

const SAVE_SETTINGS: &str = "SET @shardwright_mode = @@sql_mode, \
    @shardwright_client = @@character_set_client, @shardwright_results = @@character_set_results, \
    @shardwright_collation = @@collation_connection";
const RESTORE_SETTINGS: &str = "SET SESSION sql_mode = @shardwright_mode, \
    character_set_client = @shardwright_client, character_set_results = @shardwright_results, \
    collation_connection = @shardwright_collation";

/// A user's trigger that lacks the guard.
struct UnguardedTrigger {
    name: String,
    /// The trigger that fires next for the same event, which may be an internal one.
    next: Option<String>,
    definer: String,
    sql_mode: String,
    charset: String,
    collation: String,
    /// The database's collation when the trigger was created, which its variables have by default.
    database_collation: String,
    may_declare: bool,
}

/// Returns true if an undo on this connection would skip all user triggers of a table.
pub async fn are_guarded(conn: &mut ServerConn, table: &TableName) -> Result<bool, ShardError> {
    Ok(unguarded(conn, table).await?.is_empty())
}

/// Replaces each user trigger of a table that lacks the guard, atomically and in its place. The caller
/// excludes schema changes of the table, or a dropped trigger could return.
///
/// # Errors
/// [`ShardError::Server`] also if a trigger would not be the same afterwards.
pub async fn guard_all(conn: &mut ServerConn, table: &TableName) -> Result<(), ShardError> {
    let triggers = unguarded(conn, table).await?;
    if triggers.is_empty() {
        return Ok(());
    }
    let current = rows(conn, "SELECT DATABASE()").await?;
    let current = current.first().and_then(|row| row.get(0));
    conn.run(SAVE_SETTINGS).await?;
    for trigger in &triggers {
        let replaced = replace(conn, &table.database, trigger).await;
        if matches!(replaced, Ok(()) | Err(ShardError::Server { .. })) {
            conn.run(RESTORE_SETTINGS).await?;
            if let Some(database) = &current {
                conn.run(&format!("USE {}", quote_name(database))).await?;
            }
        }
        replaced?;
    }
    Ok(())
}

/// Lists the triggers to guard. Fails if the guard would take this connection for a client's.
async fn unguarded(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Vec<UnguardedTrigger>, ShardError> {
    let check = format!(
        "{START}SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = \
         'an undo would run its triggers; use a manager_user that is not named shardwright_<digit>...'{END}"
    );
    conn.run(&check).await?;
    let sql = format!(
        "SELECT TRIGGER_NAME, ACTION_STATEMENT, \
         LEAD(TRIGGER_NAME) OVER (PARTITION BY ACTION_TIMING, EVENT_MANIPULATION ORDER BY ACTION_ORDER), \
         DEFINER, SQL_MODE, CHARACTER_SET_CLIENT, COLLATION_CONNECTION, DATABASE_COLLATION \
         FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} AND EVENT_OBJECT_TABLE = {}",
        quote_string(&table.database),
        quote_string(&table.table)
    );
    let mut found = Vec::new();
    for row in rows(conn, &sql).await? {
        let name = row.text(0);
        let body = row.text(1);
        if name.starts_with("shardwright_undo_") || body.starts_with(START) && body.ends_with(END) {
            continue;
        }
        found.push(UnguardedTrigger {
            name,
            next: row.get(2),
            definer: row.text(3),
            sql_mode: row.text(4),
            charset: row.text(5),
            collation: row.text(6),
            database_collation: row.text(7),
            may_declare: body.to_ascii_uppercase().contains("DECLARE"),
        });
    }
    Ok(found)
}

/// Replaces one trigger. Changes the connection's database and settings.
async fn replace(
    conn: &mut ServerConn,
    database: &str,
    trigger: &UnguardedTrigger,
) -> Result<(), ShardError> {
    let collation = conn.database_collation(database).await?;
    if trigger.may_declare && collation.as_ref() != Some(&trigger.database_collation) {
        return Err(trigger.refusal(conn, "is older than the database's collation"));
    }
    conn.require_writable().await?;
    conn.run(&format!("USE {}", quote_name(database))).await?;
    // Only this statement shows the original bytes: information_schema omits introducers such as _latin1.
    conn.run("SET SESSION character_set_results = binary")
        .await?;
    let show = format!(
        "SHOW CREATE TRIGGER {}",
        quote_qualified(database, &trigger.name)
    );
    let response = conn.run(&show).await?;
    let (_, shown) = response.rows().map_err(|e| conn.broken(e))?;
    let create = shown.first().and_then(|row| row.get(2)?.as_deref());
    let flavor = Flavor::from_version(&conn.version);
    let Some(guarded) = create.and_then(|create| trigger.with_guard(create, flavor)) else {
        return Err(trigger.refusal(conn, "cannot be read exactly"));
    };
    let settings = format!(
        "SET SESSION sql_mode = {}, character_set_client = {}, collation_connection = {}",
        quote_string(&trigger.sql_mode),
        quote_string(&trigger.charset),
        quote_string(&trigger.collation)
    );
    conn.run(&settings).await?;
    conn.query(&guarded).await?;
    conn.read_result().await.map(drop)
}

impl UnguardedTrigger {
    /// Turns the stored CREATE statement into one that replaces the trigger. The server stores neither
    /// OR REPLACE nor PRECEDES.
    fn with_guard(&self, create: &[u8], flavor: Flavor) -> Option<Vec<u8>> {
        let mode = LexMode {
            non_ascii: NonAscii::of(&self.charset),
            ..LexMode::from_sql_mode(&self.sql_mode)
        };
        // These names are in UTF-8, whatever the statement's character set is.
        let has_ascii_names =
            self.definer.is_ascii() && self.next.iter().all(|name| name.is_ascii());
        if !has_ascii_names && mode.non_ascii != NonAscii::Utf8 {
            return None;
        }
        let lexed = Lexed::new(create, mode, flavor).ok()?;
        let mut c = Cursor::new(create, &lexed.tokens, mode);
        // Without a definer, the trigger would get the privileges of the management account.
        (c.eat("CREATE") && c.is_word("DEFINER")).then_some(())?;
        let mut splices = Splices::default();
        splices.replace(0..c.end_of_last(), "CREATE OR REPLACE");
        while !c.eat_all(&["FOR", "EACH", "ROW"]) {
            let start = c.position();
            if c.eat_all(&["IF", "NOT", "EXISTS"]) {
                // The clause cannot be combined with OR REPLACE.
                splices.replace(start..c.position(), "");
            } else {
                c.next()?;
            }
        }
        // Under IGNORE_SPACE, the server would store a space before PRECEDES.
        let order = self
            .next
            .as_ref()
            .map(|next| format!("/**/PRECEDES {}", quote_name(next)));
        let gap = create.get(c.end_of_last()..c.position())?;
        let parts: [&[u8]; 6] = [
            &splices.apply(create.get(..c.end_of_last())?),
            order.as_deref().unwrap_or_default().as_bytes(),
            if gap.is_empty() { b" " } else { gap },
            START.as_bytes(),
            create.get(c.position()..)?,
            END.as_bytes(),
        ];
        Some(parts.concat())
    }

    fn refusal(&self, conn: &ServerConn, why: &str) -> ShardError {
        let error = TransactionError::TriggerNotSkippable {
            trigger: self.name.to_string(),
            why: why.into(),
        };
        ShardError::Server {
            shard: conn.shard.to_string(),
            err: shard::err_packet(&error.into()),
        }
    }
}
