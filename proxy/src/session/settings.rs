//! The session's settings, and what follows from them for reading its statements.

use crate::worker::Worker;
use errors::SettingError;
use router::args::Strings;
use shard::Settings;
use sql::{BeyondAscii, LexMode};
use std::rc::Rc;
use std::time::Duration;
use wire::session_state::Tracking;

/// Settings of a session. Equal ones are one value on a worker, so that comparing is comparing pointers.
#[derive(Debug)]
pub(crate) struct SessionSettings {
    /// All of them.
    pub all: Rc<Settings>,
    /// The same without user variables, which a statement without any need not have.
    pub plain: Rc<Settings>,
    /// How its statements are read.
    pub mode: LexMode,
    /// NO_AUTO_VALUE_ON_ZERO.
    pub zero_is_value: bool,
    /// In which character set strings come.
    pub strings: Strings,
    /// autocommit=1.
    pub autocommit: bool,
    /// sql_select_limit, if the session has set it.
    pub select_limit: Option<u64>,
    /// wait_timeout, if the session has set it.
    pub wait_timeout: Option<Duration>,
    /// What its session_track_ variables ask for; shards never get these.
    pub tracking: Tracking,
}

impl SessionSettings {
    /// Those of a session that has set nothing.
    pub(crate) fn fresh(worker: &Worker) -> Self {
        let (mode, zero_is_value) = worker.default_mode();
        Self {
            all: worker.fresh.clone(),
            plain: worker.fresh.clone(),
            mode,
            zero_is_value,
            strings: Strings::Utf8mb4,
            autocommit: true,
            select_limit: None,
            wait_timeout: None,
            tracking: Tracking::default(),
        }
    }

    /// True if strings are UTF-8, be it without letters of four bytes.
    pub(crate) fn is_utf8(&self) -> bool {
        self.strings != Strings::Other
    }

    /// Takes new settings and what follows from them.
    pub(crate) fn put(&mut self, worker: &Worker, settings: Settings) {
        self.strings = match (settings.client_charset(), settings.connection_charset()) {
            _ if !settings.keeps_strings() => Strings::Other,
            ("utf8mb4", _) => Strings::Utf8mb4,
            ("utf8" | "utf8mb3", "utf8mb4") => Strings::FromUtf8mb3,
            ("utf8" | "utf8mb3", _) => Strings::Utf8mb3,
            _ => Strings::Other,
        };
        if let Some(mode) = settings.get("sql_mode") {
            self.mode = LexMode::from_sql_mode(mode.trim_matches('\''));
            self.zero_is_value = mode.to_ascii_uppercase().contains("NO_AUTO_VALUE_ON_ZERO");
        } else {
            (self.mode, self.zero_is_value) = worker.default_mode();
        }
        let charset = settings.client_charset().to_ascii_lowercase();
        self.mode.beyond_ascii = BeyondAscii::of(&charset);
        self.autocommit = settings.get("autocommit").is_none_or(is_on);
        let limit = settings.get("sql_select_limit");
        let limit = limit.and_then(|l| l.trim_matches('\'').parse().ok());
        self.select_limit = limit.filter(|l| *l < u64::MAX);
        let timeout = settings
            .get("wait_timeout")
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

    /// The collation of the handshake sets all character sets.
    pub(crate) fn set_collation(&mut self, worker: &Worker, number: u16) {
        let Some(collation) = wire::charset::collation(number) else {
            return;
        };
        let flavor = worker.flavor.get();
        let means_default = match collation.charset.starts_with("utf8") {
            // What else utf8mb4 means by itself depends on the server.
            true => number >= 255 || flavor.utf8mb4_is_general_ci(),
            false => true,
        };
        let name = match collation.is_default && means_default {
            true => None,
            false => Some(collation.name),
        };
        let mut s = (*self.all).clone();
        s.set_names(collation.charset, name);
        self.put(worker, s);
    }

    /// The client reads a name with a space behind it as that of a function.
    pub(crate) fn ignore_space(&mut self, worker: &Worker) {
        let mut s = (*self.all).clone();
        let mode = worker.shared.defaults().sql_mode().to_string();
        let between = if mode.is_empty() { "" } else { "," };
        s.set("sql_mode", &format!("'IGNORE_SPACE{between}{mode}'"));
        self.put(worker, s);
    }

    /// True if statements, their strings and results are all in utf8mb4.
    pub(crate) fn sends_utf8(&self) -> bool {
        let own = [
            "character_set_client",
            "character_set_results",
            "character_set_connection",
        ];
        own.iter().all(|name| self.all.get(name).is_none())
            && self.all.client_charset() == "utf8mb4"
    }

    /// How long a statement may take, by MariaDB's max_statement_time.
    pub(crate) fn time_limit(&self) -> Option<Duration> {
        let text = self.all.get("max_statement_time")?;
        let seconds: f64 = text.trim_matches('\'').parse().ok()?;
        Duration::try_from_secs_f64(seconds)
            .ok()
            .filter(|d| !d.is_zero())
    }

    /// The settings that a statement's connection needs: user variables only where it reads them.
    pub(crate) fn wanted(&self, user_variables: bool) -> &Rc<Settings> {
        match user_variables {
            true => &self.all,
            false => &self.plain,
        }
    }
}

/// True for the texts that turn a switch on.
pub(crate) fn is_on(value: &str) -> bool {
    let v = value.trim_matches(['\'', '"']);
    !(v == "0" || v.eq_ignore_ascii_case("off") || v.eq_ignore_ascii_case("false"))
}

/// Refuses a login with a collation under which statements could not be read, as SET NAMES is refused.
pub(crate) fn check_collation(number: u16) -> Result<(), SettingError> {
    let Some(collation) = wire::charset::collation(number) else {
        return Ok(());
    };
    let name = collation.charset.to_string();
    match () {
        () if !wire::charset::is_for_clients(&name) => Err(SettingError::NotForClients { name }),
        () if !wire::charset::is_ascii_safe(&name) => Err(SettingError::CharacterSet { name }),
        () => Ok(()),
    }
}
