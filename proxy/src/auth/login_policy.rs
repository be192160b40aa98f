//! Enforces an account's login options: lockout, ACCOUNT LOCK, REQUIRE SSL and password expiry.

use crate::login_throttle::FAILURES_MAX;
use crate::process_state::Shared;
use crate::users::LoginUser;
use catalog::Command;
use catalog::user::{AccountAction, AccountChange, LoginOption};
use errors::LoginError;
use meta_client::clock::now_ms;
use std::time::Instant;
use wire::caps::CLIENT_CAN_HANDLE_EXPIRED_PASSWORDS;

/// Fails if a user from the configuration file has had too many failed logins from the address of `peer`.
pub(super) fn check_throttle(user: &LoginUser, peer: &str) -> Result<(), LoginError> {
    match &user.throttle {
        Some(throttle) if throttle.is_blocked(peer, Instant::now()) => {
            Err(LoginError::AddressBlocked {
                user: user.name.clone(),
                attempts: FAILURES_MAX,
            })
        }
        _ => Ok(()),
    }
}

/// Counts a login, and fails if the account is blocked, whether or not the password was correct.
pub(super) async fn check_lockout(
    shared: &Shared,
    user: &LoginUser,
    has_failed: bool,
) -> Result<(), LoginError> {
    let is_blocked = user.policy.blocked_until_ms > now_ms();
    if !is_blocked && !user.count_login(has_failed) {
        return Ok(());
    }
    if !is_blocked {
        // Blocks the account at the other proxies too. Until that succeeds, this proxy's count blocks it.
        let action = AccountAction::SetOption(LoginOption::Blocked, now_ms());
        let block = Command::Accounts(vec![AccountChange {
            account: user.account(),
            action,
        }]);
        if let Err(error) = shared.meta.propose_as(&user.name, block, None).await {
            tracing::warn!(user = user.key, %error, "cannot block the account at the other proxies");
        }
    }
    let account = user.account().to_string();
    let attempts = user.policy.failed_logins_max;
    Err(LoginError::AccountBlocked { account, attempts })
}

/// Checks the conditions for a user whose password was correct.
pub(super) fn check(
    shared: &Shared,
    user: &LoginUser,
    capabilities: u64,
    over_tls: bool,
) -> Result<(), LoginError> {
    let policy = &user.policy;
    let mariadb = shared.flavor().mariadb;
    let account = || user.account().to_string();
    // MariaDB lets any client in to change an expired password.
    let may_change_password = mariadb || capabilities & CLIENT_CAN_HANDLE_EXPIRED_PASSWORDS != 0;
    match () {
        () if policy.requires_tls && !over_tls => {
            Err(LoginError::AccountRequiresTls { account: account() })
        }
        () if policy.is_locked && mariadb => {
            Err(LoginError::AccountLockedOnMariadb { account: account() })
        }
        () if policy.is_locked => Err(LoginError::AccountLockedOnMysql { account: account() }),
        () if policy.has_expired_password(now_ms()) && !may_change_password => {
            Err(LoginError::PasswordExpired)
        }
        () => Ok(()),
    }
}
