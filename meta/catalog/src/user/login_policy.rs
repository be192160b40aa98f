//! The conditions under which a user may log in.

use serde::{Deserialize, Serialize};
use std::fmt;

const DAY_MS: u64 = 86_400_000;

/// The options of CREATE USER, and the state that they depend on. Times are Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoginPolicy {
    /// REQUIRE SSL.
    pub requires_tls: bool,
    /// ACCOUNT LOCK.
    pub is_locked: bool,
    /// PASSWORD EXPIRE.
    pub is_expired: bool,
    /// PASSWORD EXPIRE INTERVAL; 0 for never.
    pub lifetime_days: u32,
    /// When the password was set.
    pub password_set_ms: u64,
    /// FAILED_LOGIN_ATTEMPTS; 0 for no limit.
    pub failed_logins_max: u32,
    /// PASSWORD_LOCK_TIME; 0 for no lockout, and `u32::MAX` for UNBOUNDED.
    pub lock_days: u32,
    /// Until when failed logins have blocked the account.
    pub blocked_until_ms: u64,
    /// When the account was last unlocked, which resets the proxies' counts of failed logins.
    pub unlocked_ms: u64,
    /// MAX_USER_CONNECTIONS, per proxy; 0 for the proxy's limit.
    pub connections_max: u32,
}

/// A change to a [`LoginPolicy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginOption {
    /// REQUIRE SSL or NONE.
    RequiresTls(bool),
    /// ACCOUNT LOCK or UNLOCK.
    Locked(bool),
    /// PASSWORD EXPIRE.
    Expired,
    /// PASSWORD EXPIRE INTERVAL, in days.
    Lifetime(u32),
    /// FAILED_LOGIN_ATTEMPTS.
    FailedLoginsMax(u32),
    /// PASSWORD_LOCK_TIME, in days.
    LockTime(u32),
    /// MAX_USER_CONNECTIONS.
    ConnectionsMax(u32),
    /// Too many logins have failed.
    Blocked,
}

impl fmt::Display for LoginOption {
    /// Writes the clause of ALTER USER.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use LoginOption::*;
        match *self {
            RequiresTls(true) => f.write_str("REQUIRE SSL"),
            RequiresTls(false) => f.write_str("REQUIRE NONE"),
            Locked(true) => f.write_str("ACCOUNT LOCK"),
            Locked(false) => f.write_str("ACCOUNT UNLOCK"),
            Expired => f.write_str("PASSWORD EXPIRE"),
            Lifetime(0) => f.write_str("PASSWORD EXPIRE NEVER"),
            Lifetime(days) => write!(f, "PASSWORD EXPIRE INTERVAL {days} DAY"),
            FailedLoginsMax(count) => write!(f, "FAILED_LOGIN_ATTEMPTS {count}"),
            LockTime(u32::MAX) => f.write_str("PASSWORD_LOCK_TIME UNBOUNDED"),
            LockTime(days) => write!(f, "PASSWORD_LOCK_TIME {days}"),
            ConnectionsMax(count) => write!(f, "MAX_USER_CONNECTIONS {count}"),
            Blocked => f.write_str("a block after failed logins"),
        }
    }
}

impl LoginPolicy {
    /// Applies an option at the time `now_ms`.
    pub fn set(&mut self, option: LoginOption, now_ms: u64) {
        use LoginOption::*;
        match option {
            RequiresTls(on) => self.requires_tls = on,
            Locked(on) => self.is_locked = on,
            Expired => self.is_expired = true,
            Lifetime(days) => self.lifetime_days = days,
            FailedLoginsMax(count) => self.failed_logins_max = count,
            LockTime(days) => self.lock_days = days,
            ConnectionsMax(count) => self.connections_max = count,
            Blocked => self.blocked_until_ms = now_ms + u64::from(self.lock_days) * DAY_MS,
        }
        if matches!(option, Locked(false) | FailedLoginsMax(_) | LockTime(_)) {
            self.blocked_until_ms = 0;
            self.unlocked_ms = now_ms;
        }
        if self.password_set_ms == 0 {
            self.password_set_ms = now_ms;
        }
    }

    /// Returns true if the user must change the password.
    pub fn has_expired_password(&self, now_ms: u64) -> bool {
        let end_ms = self.password_set_ms + u64::from(self.lifetime_days) * DAY_MS;
        self.is_expired || self.lifetime_days > 0 && now_ms >= end_ms
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_expires_at_the_end_of_its_lifetime() {
        let mut policy = LoginPolicy::default();
        policy.set(LoginOption::Lifetime(2), DAY_MS);
        assert!(
            !policy.has_expired_password(3 * DAY_MS - 1) && policy.has_expired_password(3 * DAY_MS)
        );
    }
}
