//! The diagnostics area of the last statement, for SHOW WARNINGS, SHOW ERRORS and @@warning_count.

use catalog::ShardId;
use errors::ClientError;
use errors::number::{
    ER_DA_INVALID_CONDITION_NUMBER, ER_UNKNOWN_ERROR, ER_WARN_DEPRECATED_SYNTAX,
    ER_WARN_DEPRECATED_SYNTAX_NO_REPLACEMENT,
};
use shard::{ServerConn, Settings, ShardError};
use std::rc::Rc;
use wire::reply::{ErrPacket, OkPacket};

/// Maximum length of a read that is saved so that it can be rerun for its warnings.
const RERUN_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of conditions per statement, like a server's max_error_count.
const CONDITIONS_MAX: usize = 64;
const DEPRECATED_SYNTAX: [u16; 2] = [
    ER_WARN_DEPRECATED_SYNTAX,
    ER_WARN_DEPRECATED_SYNTAX_NO_REPLACEMENT,
];

/// A condition: level, code and message.
pub(crate) type Condition = (String, String, String);

/// A read and its execution context, saved so that it can be rerun for its warnings.
#[derive(Debug)]
pub(crate) struct SavedRead {
    pub shard: ShardId,
    pub text: Box<[u8]>,
    pub settings: Rc<Settings>,
    pub database: Option<Rc<str>>,
}

/// Conditions of the last statement.
#[derive(Debug, Default)]
pub(crate) struct Diagnostics {
    /// Level, code and message of each condition.
    pub conditions: Vec<Condition>,
    /// Number of warnings that could not be fetched because they came from a pipelined connection.
    pub unfetched: u16,
    /// The read that raised the unfetched warnings; rerunning it raises them again.
    pub saved_read: Option<SavedRead>,
    /// SQLSTATE of the error that ended the statement, which is then the first condition.
    state: Option<[u8; 5]>,
}

impl Diagnostics {
    /// Clears all conditions.
    pub(crate) fn clear(&mut self) {
        if self.count() > 0 {
            *self = Self::default();
        }
    }

    /// Replaces the conditions with the statement's error.
    pub(crate) fn set_error(&mut self, err: &ErrPacket) {
        *self = Self::default();
        let row = (
            "Error".to_string(),
            err.code.to_string(),
            err.message.clone(),
        );
        self.conditions.push(row);
        self.state = Some(err.sqlstate);
    }

    /// Returns the SQLSTATE of a condition, if it is the error that ended the statement.
    pub(crate) fn error_state(&self, index: usize) -> Option<&str> {
        let state = self.state.as_ref().filter(|_| index == 0)?;
        std::str::from_utf8(state).ok()
    }

    /// Adds the error for a GET DIAGNOSTICS with an invalid condition number.
    pub(crate) fn no_such_condition(&mut self) {
        let text = "Invalid condition number".to_string();
        self.conditions.push((
            "Error".into(),
            ER_DA_INVALID_CONDITION_NUMBER.to_string(),
            text,
        ));
    }

    /// Creates diagnostics for which only the number of warnings is known.
    pub(crate) fn of_unfetched(warnings: u16) -> Self {
        Self {
            unfetched: warnings,
            ..Default::default()
        }
    }

    /// Saves the read whose warnings could not be fetched.
    pub(crate) fn save_read(&mut self, read: impl FnOnce() -> SavedRead, bytes: usize) {
        if self.unfetched > 0 && bytes <= RERUN_BYTES_MAX {
            self.saved_read = Some(read());
        }
    }

    /// Returns the total number of conditions.
    pub(crate) fn count(&self) -> usize {
        self.conditions.len() + usize::from(self.unfetched)
    }

    /// Returns the number of errors.
    pub(crate) fn errors(&self) -> usize {
        self.conditions.iter().filter(|c| c.0 == "Error").count()
    }

    /// Appends the conditions of another part of the statement.
    pub(crate) fn add(&mut self, other: Diagnostics) {
        self.conditions.extend(other.conditions);
        self.conditions.truncate(CONDITIONS_MAX);
        self.unfetched = self.unfetched.saturating_add(other.unfetched);
    }

    /// The number of warnings about deprecated syntax.
    pub(crate) fn deprecations(&self) -> usize {
        self.conditions.iter().filter(|c| is_deprecation(c)).count()
    }

    /// Like [`Self::add`], but omits the warnings about deprecated syntax that every part of a write repeats,
    /// and subtracts them from the counts in the write's `total`.
    pub(crate) fn add_write_part(&mut self, mut part: Diagnostics, total: &mut OkPacket) {
        let is_repeated = |c: &mut Condition| is_deprecation(c) && self.conditions.contains(c);
        let repeated = part.conditions.extract_if(.., is_repeated).count();
        let counted = format!(" {}", total.warnings);
        total.warnings = total.warnings.saturating_sub(repeated as u16);
        if let Some(rest) = total.info.strip_suffix(counted.as_bytes()) {
            total.info = [rest, format!(" {}", total.warnings).as_bytes()].concat();
        }
        self.add(part);
    }

    /// Adds a warning raised by the proxy.
    pub(crate) fn warn(&mut self, code: u16, text: String) {
        self.conditions
            .push(("Warning".to_string(), code.to_string(), text));
    }

    /// Adds a warning that has no server equivalent, as ER_UNKNOWN_ERROR.
    pub(crate) fn add_warning(&mut self, text: String) {
        self.warn(ER_UNKNOWN_ERROR, text);
    }

    /// Removes all notes, for sql_notes=0.
    pub(crate) fn forget_notes(&mut self) {
        self.conditions.retain(|c| c.0 != "Note");
    }

    /// Adds an error as a note, as for IF EXISTS.
    pub(crate) fn note(&mut self, error: &ClientError) {
        let code = error.code().number.to_string();
        let note = ("Note".to_string(), code, error.to_string());
        self.conditions.push(note);
    }
}

/// Fetches the warnings of the statement that just ran on `conn`.
pub(crate) async fn fetch(conn: &mut ServerConn) -> Result<Diagnostics, ShardError> {
    let conditions = conn.warnings().await?.into_iter();
    Ok(Diagnostics {
        conditions: conditions.map(|c| (c.level, c.code, c.message)).collect(),
        ..Default::default()
    })
}

/// Pairs the OK packet of the statement that just ran on `conn` with its warnings, if there are any.
pub(crate) async fn with_warnings(
    conn: &mut ServerConn,
    ok: Option<OkPacket>,
) -> Result<(OkPacket, Diagnostics), ShardError> {
    let ok = ok.unwrap_or_default();
    let warnings = match ok.warnings {
        0 => Diagnostics::default(),
        _ => fetch(conn).await?,
    };
    Ok((ok, warnings))
}

fn is_deprecation(condition: &Condition) -> bool {
    DEPRECATED_SYNTAX.contains(&condition.1.parse::<u16>().unwrap_or(0))
}
