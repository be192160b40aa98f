//! The general query log, whose records are `TIME <tab> ID COMMAND <tab> ARGUMENT`.

use super::entry::{LogEntry, LogEvent, name, name_between};
use lru::LruCache;
use sql::cursor::Cursor;
use sql::{Flavor, LexMode, Lexed};

/// The number of sessions to remember. A lost connection leaves no record.
const SESSIONS_MAX: usize = 100_000;

/// How a server writes the time of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeFormat {
    /// MySQL: `2027-01-05T14:30:00.000000Z`, or with an offset.
    Iso,
    /// MariaDB: `270105 14:30:00`, or a tab within the same second.
    Short,
}

impl TimeFormat {
    /// Returns the format of a line that begins a record.
    pub(super) fn of_header(line: &[u8]) -> Option<Self> {
        Record::parse(line).map(|record| record.time)
    }

    fn of(time: &[u8]) -> Option<Self> {
        let is_like = |pattern: &[u8]| {
            let shape = time
                .iter()
                .map(|byte| if byte.is_ascii_digit() { b'0' } else { *byte });
            shape.take(pattern.len()).eq(pattern.iter().copied())
        };
        if is_like(b"0000-00-00T00:00:00.") {
            return Some(Self::Iso);
        }
        let is_short =
            time.is_empty() || is_like(b"000000 00:00:00") || is_like(b"000000  0:00:00");
        is_short.then_some(Self::Short)
    }
}

struct Record<'a> {
    time: TimeFormat,
    session: u64,
    command: &'a str,
    argument: &'a [u8],
}

impl<'a> Record<'a> {
    fn parse(text: &'a [u8]) -> Option<Self> {
        let text = text.strip_prefix(b"\t").unwrap_or(text);
        let mut fields = text.splitn(3, |byte| *byte == b'\t');
        let time = TimeFormat::of(fields.next()?)?;
        let (session, command) = std::str::from_utf8(fields.next()?)
            .ok()?
            .trim_start()
            .split_once(' ')?;
        // An indented line of SQL, such as `1 AS`, has no capitalized word.
        if !matches!(command.as_bytes(), [b'A'..=b'Z', b'a'..=b'z', ..]) {
            return None;
        }
        Some(Self {
            time,
            session: session.parse().ok()?,
            command,
            argument: fields.next()?,
        })
    }
}

#[derive(Default)]
struct SessionNames {
    user: Option<String>,
    database: Option<String>,
}

/// Parses records, and tracks each session's user and database.
pub(super) struct GeneralLog {
    time: TimeFormat,
    sessions: LruCache<u64, SessionNames>,
}

impl GeneralLog {
    pub(super) fn new(time: TimeFormat) -> Self {
        Self {
            time,
            sessions: LruCache::unbounded(),
        }
    }

    pub(super) fn is_header(&self, line: &[u8]) -> bool {
        TimeFormat::of_header(line) == Some(self.time)
    }

    /// Returns the entry of a record, unless it is of no interest.
    pub(super) fn parse(&mut self, text: &[u8], line: u64) -> Option<LogEntry> {
        // Session 0 is the server's start-up.
        let record = Record::parse(text).filter(|record| record.session != 0)?;
        if self.sessions.len() > SESSIONS_MAX {
            self.sessions.pop_lru();
        }
        let names = self
            .sessions
            .get_or_insert_mut(record.session, SessionNames::default);
        let argument = record.argument.trim_ascii();
        let event = match record.command {
            "Query" | "Execute" => {
                names.database = used_database(argument).or(names.database.take());
                LogEvent::statement(text, argument, None)
            }
            "Init DB" => {
                names.database = name(&String::from_utf8_lossy(argument));
                return None;
            }
            "Connect" | "Change user" => {
                let login = String::from_utf8_lossy(argument);
                let account = login.split(" on ").next()?;
                names.user = account.rsplit_once('@').and_then(|(user, _)| name(user));
                names.database = name_between(&login, " on ", " using ");
                LogEvent::Disconnect
            }
            "Quit" => LogEvent::Disconnect,
            _ => return None,
        };
        Some(LogEntry {
            line,
            session: record.session,
            user: names.user.clone(),
            database: names.database.clone(),
            event,
        })
    }
}

/// Returns the database of a USE statement.
fn used_database(sql: &[u8]) -> Option<String> {
    if !sql.get(..3)?.eq_ignore_ascii_case(b"USE") && !sql.starts_with(b"/*") {
        return None;
    }
    let lexed = Lexed::new(sql, LexMode::default(), Flavor::from_version("8.0.0")).ok()?;
    let mut cursor = Cursor::new(sql, &lexed.tokens, LexMode::default());
    cursor.expect_word("USE")?;
    name(&cursor.name()?)
}
