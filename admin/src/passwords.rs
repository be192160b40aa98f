//! Verifies the passwords of administrators.
//!
//! Hashing is slow on purpose, so it runs on a blocking thread, one password at a time. Failures are counted
//! per name, whether or not it exists, so that neither responses nor their timing reveal the names.

use crate::caller::Identity;
use aws_lc_rs::{digest, pbkdf2};
use catalog::Catalog;
use catalog::administrator::{AdminVerifier, Pbkdf2Hash, is_valid_name};
use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// Number of failures after which a name is refused for the rest of [`WINDOW`].
const FAILURES_MAX: u32 = 5;
/// The period in which failures are counted, from the first one.
const WINDOW: Duration = Duration::from_secs(60);
/// How long a verified password is accepted without being hashed again.
const VERIFIED_LIFETIME: Duration = Duration::from_secs(300);
/// Maximum time to wait for other logins.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a login is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LoginRefusal {
    #[error("the credentials are invalid")]
    Invalid,
    #[error("too many failed logins: try again in a minute, or use a token")]
    Throttled,
}

/// The password checks of one admin port, shared by the API and the dashboard.
#[derive(Clone, Default)]
pub(crate) struct Passwords(Arc<Mutex<History>>);

/// Recent attempts, by name. Each entry costs one hash and expires, which bounds their number.
#[derive(Default)]
struct History {
    /// The time of the first failure, and the number of failures.
    failures: HashMap<String, (Instant, u32)>,
    /// When a password was verified, with a fast hash of it and its verifier. API clients send the password
    /// with every request.
    verified: HashMap<String, (Instant, digest::Digest)>,
}

impl Passwords {
    /// Authenticates an administrator.
    pub(crate) async fn check(
        &self,
        catalog: &Catalog,
        name: &str,
        password: &str,
    ) -> Result<Identity, LoginRefusal> {
        if !is_valid_name(name) {
            return Err(LoginRefusal::Invalid);
        }
        let verifier = catalog.administrators.get(name).map(|a| a.verifier.clone());
        let name = name.to_string();
        let password = password.to_string();
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, self.0.clone().lock_owned());
        let mut history = turn.await.map_err(|_| LoginRefusal::Throttled)?;
        // The task owns the lock, so a client that disconnects neither frees it nor escapes the count.
        let check = move || history.check(name, &password, verifier, Instant::now());
        let checked = tokio::task::spawn_blocking(check).await;
        checked.unwrap_or(Err(LoginRefusal::Invalid))
    }
}

impl History {
    fn check(
        &mut self,
        name: String,
        password: &str,
        verifier: Option<AdminVerifier>,
        now: Instant,
    ) -> Result<Identity, LoginRefusal> {
        self.failures.retain(|_, (first, _)| now < *first + WINDOW);
        self.verified
            .retain(|_, (at, _)| now < *at + VERIFIED_LIFETIME);
        if self
            .failures
            .get(&name)
            .is_some_and(|f| f.1 >= FAILURES_MAX)
        {
            return Err(LoginRefusal::Throttled);
        }
        let stored = verifier.as_ref().and_then(AdminVerifier::parse);
        let stored = stored.unwrap_or(Pbkdf2Hash {
            iterations: Pbkdf2Hash::ITERATIONS,
            salt: [0; 16],
            hash: [0; 32],
        });
        let salted = [&stored.hash[..], password.as_bytes()].concat();
        let fast = digest::digest(&digest::SHA256, &salted);
        let known = self.verified.get(&name);
        let is_cached = known.is_some_and(|(_, hash)| hash.as_ref() == fast.as_ref());
        let is_right = is_cached || is_password(&stored, password);
        let Some(verifier) = verifier.filter(|_| is_right) else {
            let (_, count) = self.failures.entry(name.clone()).or_insert((now, 0));
            *count += 1;
            if *count == FAILURES_MAX {
                tracing::warn!(%name, "too many failed logins of an administrator");
            }
            return Err(LoginRefusal::Invalid);
        };
        if !is_cached {
            self.verified.insert(name.clone(), (now, fast));
        }
        Ok(Identity::Person { name, verifier })
    }
}

fn is_password(stored: &Pbkdf2Hash, password: &str) -> bool {
    NonZeroU32::new(stored.iterations).is_some_and(|iterations| {
        let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
        let password = password.as_bytes();
        pbkdf2::verify(algorithm, iterations, &stored.salt, password, &stored.hash).is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verifier(password: &str) -> AdminVerifier {
        let iterations = 100_000;
        let salt = [7; 16];
        let mut hash = [0; 32];
        let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
        let count = iterations.try_into().unwrap();
        pbkdf2::derive(algorithm, count, &salt, password.as_bytes(), &mut hash);
        AdminVerifier::from(Pbkdf2Hash {
            iterations,
            salt,
            hash,
        })
    }

    #[test]
    fn failures_throttle_a_name_for_one_window() {
        let mut history = History::default();
        let start = Instant::now();
        let stored = verifier("right");
        let mut check = |name: &str, password, after| {
            let checked = history.check(name.into(), password, Some(stored.clone()), start + after);
            checked.err()
        };
        for _ in 0..FAILURES_MAX {
            // A success in between must not give a guesser new attempts.
            assert_eq!(check("ann", "right", Duration::ZERO), None);
            let wrong = check("ann", "wrong", Duration::ZERO);
            assert_eq!(wrong, Some(LoginRefusal::Invalid));
        }
        let throttled = Some(LoginRefusal::Throttled);
        assert_eq!(check("ann", "right", WINDOW / 2), throttled);
        assert_eq!(check("bob", "right", WINDOW / 2), None);
        assert_eq!(check("ann", "right", WINDOW), None);
    }
}
