//! How the text of a stored program on a shard differs from what its user wrote, and how to restore that.
//!
//! Each addition names a variable that proxies refuse, so no client's code can contain it. Shards store this
//! text, so it must not change between versions.

use super::trigger_guard;
use catalog::TableName;
use sql::cursor::Cursor;
use sql::literal::quote_string;
use sql::splice::Splices;
use sql::{Flavor, LexMode, Lexed, Op};
use std::ops::Range;

/// The functions that return the account of the connection, which is the proxy's.
const USER_FUNCTIONS: [&str; 3] = ["USER", "SESSION_USER", "SYSTEM_USER"];

/// What surrounds a call of USER(). A proxy sets the variable to its client; a direct client gets its
/// own name.
const AROUND_USER: [&str; 2] = [
    "CONVERT(IF(@shardwright_user IS NULL, ",
    ", @shardwright_user) USING utf8mb3)",
];

/// What surrounds the body of an event that a proxy interprets. The server schedules the event and never runs
/// the body. It drops an event after its last occurrence, so that must last until a proxy has seen it.
const AROUND_EVENT: [&str; 2] = [
    "IF @shardwright_event IS NULL THEN IF EXISTS (SELECT 1 FROM information_schema.EVENTS WHERE \
     EVENT_SCHEMA = \
     DATABASE() AND COALESCE(EXECUTE_AT, ENDS) IS NOT NULL) THEN DO SLEEP(45); END IF; ELSE ",
    "; DO @shardwright_event; END IF",
];

/// A LIKE pattern for the body of an event that a proxy interprets.
pub const INTERPRETED_EVENT: &str = "IF @shardwright_event %";

/// A trigger's statement that needs the proxy becomes the last branch of an IF. These are the start of that
/// IF, and the texts just before and after the statement.
const AROUND_STATEMENT: [&str; 3] = [
    "IF CAST(@shardwright_id_",
    "; DO @shardwright_id; ",
    "; DO @shardwright_id; END IF",
];

/// The start of the message with which a trigger asks for more ids.
pub const IDS_EXHAUSTED: &str = "The trigger has used up the ids that the proxy reserved";

/// The words by which a shard's text says what a trigger's procedure does with a table.
const READS: &str = "DO @shardwright_reads, X'";
const WRITES: &str = "DO @shardwright_writes, X'";

/// The user variables with the range of ids that a trigger may insert into a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdVariables {
    /// Holds the next id.
    pub next: String,
    /// Holds the end of the range.
    pub end: String,
}

impl IdVariables {
    /// The variables for a table. Its name may be too long for theirs.
    pub fn of(name: &TableName) -> Self {
        let [database, table] =
            [&name.database, &name.table].map(|part| crc32fast::hash(part.as_bytes()));
        let next = format!("@shardwright_id_{database:08x}{table:08x}");
        let end = format!("{next}_end");
        Self { next, end }
    }
}

/// Returns a trigger's INSERT as shards store it. `with_id` builds the same statement with a value for
/// the id.
pub(crate) fn insert_with_reserved_id(
    table: &TableName,
    written: &str,
    with_id: impl FnOnce(&str) -> String,
) -> String {
    let IdVariables { next, end } = IdVariables::of(table);
    // MySQL fixes the type of a variable when it first runs the statement, maybe with NULL.
    let id = format!("CAST({next} AS UNSIGNED)");
    let [_, before, after] = AROUND_STATEMENT;
    format!(
        "IF {id} < CAST({end} AS UNSIGNED) THEN {}; SET {next} = {id} + @@auto_increment_increment; \
         ELSE SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = {}, \
         MESSAGE_TEXT = '{IDS_EXHAUSTED}; change fewer rows at once, through a \
         proxy'{before}{written}{after}",
        with_id(&id),
        errors::number::ER_AUTOINC_READ_FAILED,
    )
}

/// The tables that a trigger's procedure uses, in the trigger's database.
#[derive(Debug, Default)]
pub(crate) struct ProcedureTables {
    pub read: Vec<String>,
    pub written: Vec<String>,
}

impl ProcedureTables {
    /// Collects what all calls in a stored body use.
    pub(crate) fn in_body(stored: &str) -> Self {
        let name = |rest: &str| String::from_utf8(hex::decode(rest.split('\'').next()?).ok()?).ok();
        let names = |start| stored.split(start).skip(1).filter_map(name).collect();
        Self {
            read: names(READS),
            written: names(WRITES),
        }
    }

    /// Returns a trigger's CALL as shards store it: with these tables, so that its text alone shows them.
    pub(crate) fn around(&self, call: &str) -> String {
        let read = self.read.iter().map(|table| (READS, table));
        let written = self.written.iter().map(|table| (WRITES, table));
        let notes = read
            .chain(written)
            .map(|(start, table)| format!("; {start}{}'", hex::encode(table)));
        let [start, before, after] = AROUND_STATEMENT;
        format!(
            "{start}none AS UNSIGNED) AND FALSE THEN DO 0{}; ELSE DO 0{before}{call}{after}",
            String::from_iter(notes)
        )
    }
}

/// True if a user's text, even in a comment, could be taken for one of the additions that vary.
pub(crate) fn imitates_addition(text: &[u8]) -> bool {
    let text = String::from_utf8_lossy(text);
    [AROUND_STATEMENT[0], AROUND_STATEMENT[1], READS, WRITES]
        .iter()
        .any(|part| text.contains(part))
}

/// True at a call of USER() or a synonym.
pub(crate) fn is_user_call(c: Cursor<'_>) -> bool {
    let is_name = c.index > 0
        && c.at(c.index - 1)
            .is_any(&["CALL", "FUNCTION", "PROCEDURE", "INTO"]);
    c.is_any(&USER_FUNCTIONS) && c.is_op_at(1, Op::LParen) && c.is_op_at(2, Op::RParen) && !is_name
}

/// Returns the bytes of each such call.
pub fn user_calls(start: Cursor<'_>) -> impl Iterator<Item = Range<usize>> {
    let positions = (0..start.rest().len()).map(move |at| start.at(start.index + at));
    positions
        .filter(|c| is_user_call(*c))
        .map(|c| c.position()..c.at(c.index + 3).end_of_last())
}

/// False if a body or a definition certainly does not call USER().
pub fn may_call_user(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    lower
        .split("user")
        .skip(1)
        .any(|rest| rest.trim_start().starts_with(['(', '/', '#', '-']))
}

/// Returns the definition of a trigger or a routine in which USER() is the proxy's client.
pub fn with_client_name(definition: &str, mode: LexMode, flavor: Flavor) -> String {
    let text = definition.as_bytes();
    let tokens = Lexed::new(text, mode, flavor).unwrap_or_default().tokens;
    surround(
        definition,
        user_calls(Cursor::new(text, &tokens, mode)),
        AROUND_USER,
    )
}

/// True if a body that a server stores has a call of USER() that [`with_client_name`] has not rewritten.
pub fn lacks_client_name(stored: &str, mode: LexMode, flavor: Flavor) -> bool {
    // The guard asks for the proxy's account on purpose.
    let text = &*trigger_guard::strip_bytes(stored.as_bytes());
    let tokens = Lexed::new(text, mode, flavor).unwrap_or_default().tokens;
    let mut calls = user_calls(Cursor::new(text, &tokens, mode));
    calls.any(|call| !text[..call.start].ends_with(AROUND_USER[0].as_bytes()))
}

/// Returns the bytes of the body in CREATE EVENT or ALTER EVENT.
pub fn event_body(start: Cursor<'_>) -> Option<Range<usize>> {
    (sql::ddl::routine_kind(start)? == "EVENT").then_some(())?;
    let mut c = start;
    // The word after `=` is the definer's name.
    c.skip_until(|c| c.is_word("EVENT") && !c.at(c.index.saturating_sub(1)).is_op(Op::Eq))?;
    c.next();
    c.eat_all(&["IF", "NOT", "EXISTS"]);
    c.object_name()?;
    c.skip_until(|c| c.is_word("DO") && !c.at(c.index - 1).is_word("TO"))?;
    c.expect_word("DO")?;
    let last = c.rest().iter().rfind(|token| c.bytes(**token) != b";")?;
    Some(c.position()..last.range().end)
}

/// Returns the definition of an event whose `body` is left to a proxy.
pub fn for_interpreter(definition: &str, body: Range<usize>) -> String {
    surround(definition, [body], AROUND_EVENT)
}

/// True for the body or definition of an event that a proxy interprets.
pub fn is_for_interpreter(stored: &str) -> bool {
    AROUND_EVENT.iter().all(|part| stored.contains(part))
}

fn surround(
    text: &str,
    parts: impl IntoIterator<Item = Range<usize>>,
    [before, after]: [&str; 2],
) -> String {
    let mut splices = Splices::default();
    for part in parts {
        splices.replace(part.start..part.start, before);
        splices.replace(part.end..part.end, after);
    }
    String::from_utf8_lossy(&splices.apply(text.as_bytes())).into_owned()
}

fn find(text: &[u8], part: &str) -> Option<usize> {
    text.windows(part.len())
        .position(|found| found == part.as_bytes())
}

fn remove_all(text: &mut Vec<u8>, part: &str) {
    while let Some(at) = find(text, part) {
        text.drain(at..at + part.len());
    }
}

/// Removes the additions that any program may have, and keeps those around a trigger's statements.
pub fn without_common_additions(stored: &[u8]) -> Vec<u8> {
    let mut text = trigger_guard::strip_bytes(stored).into_owned();
    for added in AROUND_USER.iter().chain(&AROUND_EVENT) {
        remove_all(&mut text, added);
    }
    text
}

/// Returns a body or a definition as its user wrote it.
pub fn original_bytes(stored: &[u8]) -> Vec<u8> {
    let mut text = without_common_additions(stored);
    let [start, before, after] = AROUND_STATEMENT;
    remove_all(&mut text, after);
    while let Some(at) = find(&text, start)
        && let Some(length) = find(&text[at..], before)
    {
        text.drain(at..at + length + before.len());
    }
    text
}

/// Like [`original_bytes`], for UTF-8.
pub fn original(stored: &str) -> String {
    String::from_utf8_lossy(&original_bytes(stored.as_bytes())).into_owned()
}

/// Like [`original`], as an SQL expression for the trigger body in `column`.
pub(crate) fn original_in_sql(column: &str) -> String {
    let remove =
        |text: String, added: &&str| format!("REPLACE({text}, {}, '')", quote_string(added));
    let [start, before, after] = AROUND_STATEMENT;
    let constant = AROUND_USER.iter().chain([&after]);
    let text = constant.fold(trigger_guard::strip_in_sql(column), remove);
    format!(
        "REGEXP_REPLACE({text}, '(?s){}.*?{before}', '')",
        start.replace('(', "[(]")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_call_lacks_the_client_name() {
        let lacks = |body: &str| lacks_client_name(body, LexMode::default(), Flavor::default());
        let written = "SET NEW.user = Session_User ( )";
        let stored = with_client_name(written, LexMode::default(), Flavor::default());
        assert!(lacks(written));
        assert!(!lacks(&stored));
        let guarded = |body| [trigger_guard::START, body, trigger_guard::END].concat();
        assert!(lacks(&guarded(written)) && !lacks(&guarded(&stored)));
        assert!(lacks(&format!("{stored}, NEW.other = USER()")));
        assert!(!lacks("SET NEW.user = CONCAT('user()', CURRENT_USER())"));
    }

    #[test]
    fn the_original_text_is_restored() {
        let trigger = "CREATE TRIGGER g BEFORE INSERT ON user FOR EACH ROW \
            SET NEW.user = CONCAT(user(), 'user()', Session_User ( ), d.user(), CURRENT_USER())";
        let stored = with_client_name(trigger, LexMode::default(), Flavor::default());
        assert_eq!(stored.matches(AROUND_USER[0]).count(), 2);
        assert_eq!(original(&stored), trigger);

        let event = "ALTER DEFINER = event EVENT do RENAME TO do COMMENT 'do' DO DO 1; -- done";
        let lexed = Lexed::new(event.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        let body = event_body(Cursor::new(
            event.as_bytes(),
            &lexed.tokens,
            LexMode::default(),
        ))
        .unwrap();
        assert_eq!(&event[body.clone()], "DO 1");
        assert_eq!(original(&for_interpreter(event, body)), event);
    }
}
