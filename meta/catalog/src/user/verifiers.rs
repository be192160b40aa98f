//! The stored form of a password.

use crate::command::Rejected;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum number of verifiers per password: one for each authentication plugin.
const VERIFIERS_MAX: usize = 2;
/// Maximum length of a verifier, in bytes.
const VERIFIER_BYTES_MAX: usize = 256;
/// The length of the salt and digest in MySQL's hash for caching_sha2_password.
const SALT_AND_DIGEST_BYTES: usize = 63;

/// The hashes that a password is verified against: `*HEX` for mysql_native_password, and MySQL's `$A$...` or
/// SHA-256 crypt's `$5$...` for caching_sha2_password. The password itself is never stored.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Verifiers(pub Vec<String>);

impl std::fmt::Debug for Verifiers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(verifiers)")
    }
}

impl Verifiers {
    /// Validates the number and format of the verifiers.
    pub fn check(&self) -> Result<(), Rejected> {
        let is_crypt =
            |v: &str| v.starts_with("$5$") && v.len() <= VERIFIER_BYTES_MAX && v.is_ascii();
        let fine = self
            .0
            .iter()
            .all(|v| is_native(v) || is_mysql_sha2(v) || is_crypt(v));
        if fine && (1..=VERIFIERS_MAX).contains(&self.0.len()) {
            return Ok(());
        }
        let why = "the password must be given as the hash that `shardwright hash-password` prints, or that \
                   of a server's SHOW CREATE USER";
        Err(Rejected::Invalid(why.into()))
    }

    /// Returns the IDENTIFIED clause that sets this password on a MariaDB or MySQL server; `None` if there is
    /// no hash in that server's formats.
    pub fn identified_clause(&self, mariadb: bool) -> Option<String> {
        if let Some(hash) = self.mysql_sha2().filter(|_| !mariadb) {
            let hex = hex::encode_upper(hash);
            return Some(format!(
                "IDENTIFIED WITH 'caching_sha2_password' AS 0x{hex}"
            ));
        }
        let hash = self.0.iter().find(|hash| is_native(hash))?;
        Some(if mariadb {
            format!("IDENTIFIED BY PASSWORD '{hash}'")
        } else {
            format!("IDENTIFIED WITH 'mysql_native_password' AS '{hash}'")
        })
    }

    pub(super) fn mysql_sha2(&self) -> Option<&String> {
        self.0.iter().find(|hash| is_mysql_sha2(hash))
    }

    /// Returns true if one authentication plugin can verify both passwords.
    pub(super) fn shares_plugin_with(&self, other: &Self) -> bool {
        let is_shared = |own: &String| other.0.iter().any(|hash| is_native(hash) == is_native(own));
        self.0.iter().any(is_shared)
    }
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|b| b.is_ascii_hexdigit())
}

fn is_native(hash: &str) -> bool {
    hash.strip_prefix('*').is_some_and(|hex| is_hex(hex, 40))
}

fn is_mysql_sha2(hash: &str) -> bool {
    let parts = hash
        .strip_prefix("$A$")
        .and_then(|rest| rest.split_once('$'));
    parts.is_some_and(|(rounds, rest)| is_hex(rounds, 3) && rest.len() == SALT_AND_DIGEST_BYTES)
}
