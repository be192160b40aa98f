//! Password verifiers: the one-way hashes that are stored instead of a password.

use crate::auth::native_verifier;
use sha_crypt::{Algorithm, PasswordHasher, ShaCrypt};

/// Maximum length of a password, as in MySQL. The work of SHA-256 crypt grows with the square of the length.
pub const PASSWORD_BYTES_MAX: usize = 256;

/// The password is too long, or the operating system could not provide a random salt.
#[derive(Debug, thiserror::Error)]
#[error("cannot hash the password: {0}")]
pub struct PasswordHashError(String);

/// Returns `*HEX` (double SHA1, for mysql_native_password) and `$5$rounds=...$salt$hash` (SHA-256 crypt with
/// a new random salt, for caching_sha2_password). Takes milliseconds of CPU.
pub fn verifiers(password: &str) -> Result<[String; 2], PasswordHashError> {
    if password.len() > PASSWORD_BYTES_MAX {
        let why = format!("it is longer than {PASSWORD_BYTES_MAX} bytes");
        return Err(PasswordHashError(why));
    }
    let native = native_verifier(password.as_bytes());
    let native = hex::encode_upper(native);
    let crypt = ShaCrypt::from(Algorithm::Sha256Crypt)
        .hash_password(password.as_bytes())
        .map_err(|e| PasswordHashError(e.to_string()))?;
    Ok([format!("*{native}"), crypt.to_string()])
}

#[cfg(test)]
mod tests {
    use super::verifiers;

    #[test]
    fn each_hash_has_its_own_salt() {
        let [native, crypt] = verifiers("secret").unwrap();
        let [same, other] = verifiers("secret").unwrap();
        // SELECT PASSWORD('secret') on a server.
        assert_eq!(native, "*14E65567ABDB5135D0CFD9A70B3032C179A49EE7");
        assert_eq!(native, same);
        assert!(crypt.starts_with("$5$") && other.starts_with("$5$"));
        assert_ne!(crypt, other);
    }
}
