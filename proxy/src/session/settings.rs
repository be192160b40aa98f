//! A session's settings, and the values derived from them for parsing its statements.

use crate::worker::Worker;
use errors::SettingError;
use router::bind::args::time_zone::SessionZone;
use router::bind::args::{StringEncoding, ValueContext};
use shard::Settings;
use sql::{LexMode, NonAscii};
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use wire::session_state::Tracking;

/// The names of the variable that makes transactions read-only. Newer versions of MariaDB have both.
pub(crate) const READ_ONLY: [&str; 2] = ["tx_read_only", "transaction_read_only"];

/// Whether a request needs the session's user variables on its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UserVariables {
    /// The request may use them.
    Needed,
    /// The system variables suffice.
    Unused,
}

impl UserVariables {
    pub(crate) fn needed_if(is_needed: bool) -> Self {
        if is_needed {
            Self::Needed
        } else {
            Self::Unused
        }
    }
}

/// The settings of a session. They are interned per worker, so equal settings can be compared by pointer.
#[derive(Debug)]
pub(crate) struct SessionSettings {
    /// All settings, including user variables.
    pub all: Rc<Settings>,
    /// The settings without user variables, which suffice for a statement that uses none.
    pub plain: Rc<Settings>,
    /// The lexer mode for the session's statements.
    pub mode: LexMode,
    /// NO_AUTO_VALUE_ON_ZERO.
    pub zero_is_value: bool,
    /// The character set of the client's strings.
    pub strings: StringEncoding,
    /// time_zone, if the session has set it.
    zone: Option<SessionZone>,
    /// autocommit=1.
    pub autocommit: bool,
    /// sql_select_limit, if the session has set it.
    pub select_limit: Option<u64>,
    /// wait_timeout, if the session has set it.
    pub wait_timeout: Option<Duration>,
    /// The `session_track_*` variables, which are never sent to shards.
    pub tracking: Tracking,
}

impl SessionSettings {
    /// Returns the settings of a new session.
    pub(crate) fn fresh(worker: &Worker) -> Self {
        let (mode, zero_is_value) = worker.default_mode();
        Self {
            all: worker.fresh.clone(),
            plain: worker.fresh.clone(),
            mode,
            zero_is_value,
            strings: StringEncoding::Utf8mb4,
            zone: None,
            autocommit: true,
            select_limit: None,
            wait_timeout: None,
            tracking: Tracking::default(),
        }
    }

    /// Returns true if strings are utf8mb4 or utf8mb3.
    pub(crate) fn is_utf8(&self) -> bool {
        self.strings != StringEncoding::Other
    }

    /// Returns what determines the meaning of a statement's values. The clock is read only if `reads_clock`.
    pub(crate) fn value_context(&self, worker: &Worker, reads_clock: bool) -> ValueContext {
        ValueContext {
            zone: self.zone.unwrap_or_else(|| worker.default_zone.get()),
            mariadb: Some(worker.flavor.get().mariadb),
            now_s: reads_clock.then(|| self.now_s()).flatten(),
        }
    }

    /// Returns the session's `timestamp`, or else the current time, in Unix seconds.
    pub(crate) fn now_s(&self) -> Option<i64> {
        let set = match self.all.get("timestamp") {
            Some(text) => text.parse::<f64>().ok()?,
            None => 0.0,
        };
        if set > 0.0 {
            return Some(set as i64);
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        now.as_secs().try_into().ok()
    }

    /// Replaces the settings and recomputes the derived values.
    pub(crate) fn put(&mut self, worker: &Worker, settings: Settings) {
        self.strings = match (settings.client_charset(), settings.connection_charset()) {
            _ if !settings.keeps_strings() => StringEncoding::Other,
            ("utf8mb4", _) => StringEncoding::Utf8mb4,
            ("utf8" | "utf8mb3", "utf8mb4") => StringEncoding::FromUtf8mb3,
            ("utf8" | "utf8mb3", _) => StringEncoding::Utf8mb3,
            _ => StringEncoding::Other,
        };
        if let Some(mode) = settings.get("sql_mode") {
            self.mode = LexMode::from_sql_mode(mode.trim_matches('\''));
            self.zero_is_value = mode.to_ascii_uppercase().contains("NO_AUTO_VALUE_ON_ZERO");
        } else {
            (self.mode, self.zero_is_value) = worker.default_mode();
        }
        let charset = settings.client_charset().to_ascii_lowercase();
        self.mode.non_ascii = NonAscii::of(&charset);
        self.zone = settings.get("time_zone").map(SessionZone::parse);
        self.autocommit = settings.get("autocommit").is_none_or(is_on);
        let limit = settings.get("sql_select_limit");
        let limit = limit.and_then(|l| l.trim_matches('\'').parse().ok());
        self.select_limit = limit.filter(|l| *l < u64::MAX);
        let timeout = settings
            .get(shard::WAIT_TIMEOUT)
            .map(|t| t.trim_matches('\'').parse());
        self.wait_timeout = timeout.and_then(Result::ok).map(Duration::from_secs);
        let variables = settings.get("session_track_system_variables");
        self.tracking = Tracking {
            variables: variables.map(|list| list.trim_matches('\'').into()),
            schema: settings.get("session_track_schema").is_none_or(is_on),
            state_change: settings
                .get("session_track_state_change")
                .is_some_and(is_on),
        };
        let plain = settings.without_user_variables();
        self.all = worker.intern(settings);
        self.plain = worker.intern(plain);
    }

    /// Sets all character set variables from the handshake's collation id.
    pub(crate) fn set_collation(&mut self, worker: &Worker, number: u16) {
        let Some(collation) = wire::charset::collation(number) else {
            return;
        };
        let flavor = worker.flavor.get();
        let means_default = if collation.charset.starts_with("utf8") {
            // Otherwise the default collation of utf8mb4 depends on the server.
            number >= 255 || flavor.utf8mb4_is_general_ci()
        } else {
            true
        };
        let name = if collation.is_default && means_default {
            None
        } else {
            Some(collation.name)
        };
        let mut s = (*self.all).clone();
        s.set_names(collation.charset, name);
        self.put(worker, s);
    }

    /// Gives a client's new session the defaults that SET GLOBAL has chosen.
    pub(crate) fn apply_defaults(&mut self, worker: &Worker) {
        let catalog = worker.catalog();
        if catalog.session_defaults.is_empty() {
            return;
        }
        let mut settings = (*self.all).clone();
        for (name, value) in &catalog.session_defaults {
            settings.set(name, value);
        }
        self.put(worker, settings);
    }

    /// Adds IGNORE_SPACE to sql_mode, so that a space may follow a function name.
    pub(crate) fn ignore_space(&mut self, worker: &Worker) {
        let mut s = (*self.all).clone();
        let mode = worker.shared.defaults().sql_mode().to_string();
        let between = if mode.is_empty() { "" } else { "," };
        s.set("sql_mode", &format!("'IGNORE_SPACE{between}{mode}'"));
        self.put(worker, s);
    }

    /// Returns true if the client, connection and result character sets are all utf8mb4.
    pub(crate) fn sends_utf8(&self) -> bool {
        let own = [
            "character_set_client",
            "character_set_results",
            "character_set_connection",
        ];
        own.iter().all(|name| self.all.get(name).is_none())
            && self.all.client_charset() == "utf8mb4"
    }

    /// Like [`Self::sends_utf8`], but strings may be returned in their own character sets, as Connector/J
    /// requests. Names in result metadata are UTF-8 then.
    pub(crate) fn has_utf8_names(&self) -> bool {
        let is_in = |name: &str, allowed: &[&str]| {
            let value = self.all.get(name).map(|v| v.trim_matches('\''));
            value.is_none_or(|v| allowed.iter().any(|a| v.eq_ignore_ascii_case(a)))
        };
        self.all.client_charset() == "utf8mb4"
            && is_in("character_set_client", &["utf8mb4"])
            && is_in("character_set_connection", &["utf8mb4"])
            && is_in("character_set_results", &["utf8mb4", "NULL", ""])
    }

    /// Returns the statement timeout from MariaDB's max_statement_time.
    pub(crate) fn time_limit(&self) -> Option<Duration> {
        let text = self.all.get("max_statement_time")?;
        let seconds: f64 = text.trim_matches('\'').parse().ok()?;
        Duration::try_from_secs_f64(seconds)
            .ok()
            .filter(|d| !d.is_zero())
    }

    /// Returns the settings that a statement's connection needs. User variables are included only if it reads
    /// them.
    pub(crate) fn wanted(&self, user_variables: UserVariables) -> &Rc<Settings> {
        match user_variables {
            UserVariables::Needed => &self.all,
            UserVariables::Unused => &self.plain,
        }
    }
}

/// Returns true if the value enables a boolean variable.
pub(crate) fn is_on(value: &str) -> bool {
    let v = value.trim_matches(['\'', '"']);
    !(v == "0" || v.eq_ignore_ascii_case("off") || v.eq_ignore_ascii_case("false"))
}

/// Rejects a login collation under which statements could not be parsed, like the equivalent SET NAMES.
pub(crate) fn check_collation(number: u16) -> Result<(), SettingError> {
    let Some(collation) = wire::charset::collation(number) else {
        return Ok(());
    };
    let name = collation.charset.to_string();
    match () {
        () if !wire::charset::is_client_charset(&name) => {
            Err(SettingError::InvalidClientCharacterSet { name })
        }
        () if !wire::charset::is_ascii_safe(&name) => {
            Err(SettingError::ClientCharacterSet { name })
        }
        () => Ok(()),
    }
}
