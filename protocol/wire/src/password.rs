//! Password verifiers: the one-way hashes that are stored instead of a password.

mod mysql_crypt;

use crate::auth::native_verifier;
use sha_crypt::{PasswordVerifier, ShaCrypt};

/// Maximum length of a password, as in MySQL. The work of SHA-256 crypt grows with the square of the length.
pub const PASSWORD_BYTES_MAX: usize = 256;

/// The password is too long, or the operating system could not provide a random salt.
#[derive(Debug, thiserror::Error)]
#[error("cannot hash the password: {0}")]
pub struct PasswordHashError(String);

/// Returns `*HEX` (double SHA1, for mysql_native_password) and `$A$005$...` (MySQL's own hash for
/// caching_sha2_password, with a new random salt). Takes milliseconds of CPU.
pub fn verifiers(password: &str) -> Result<[String; 2], PasswordHashError> {
    if password.len() > PASSWORD_BYTES_MAX {
        let why = format!("it is longer than {PASSWORD_BYTES_MAX} bytes");
        return Err(PasswordHashError(why));
    }
    let native = native_verifier(password.as_bytes());
    let native = hex::encode_upper(native);
    let mut random = [0; mysql_crypt::SALT_BYTES];
    aws_lc_rs::rand::fill(&mut random)
        .map_err(|_| PasswordHashError("no random numbers".into()))?;
    let crypt = mysql_crypt::hash(password.as_bytes(), random);
    Ok([format!("*{native}"), crypt])
}

/// Returns true if `hash`, which is MySQL's `$A$...` or the standard `$5$...`, is that of `password`. Takes
/// milliseconds of CPU.
pub fn matches_crypt(hash: &str, password: &[u8]) -> bool {
    let is_standard_match = || ShaCrypt::default().verify_password(password, hash).is_ok();
    password.len() <= PASSWORD_BYTES_MAX
        && mysql_crypt::verify(hash, password).unwrap_or_else(is_standard_match)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sha_crypt::{Algorithm, PasswordHasher};

    #[test]
    fn standard_hashes_match_unless_the_password_is_too_long() {
        for length in [6, PASSWORD_BYTES_MAX + 1] {
            let password = vec![b'x'; length];
            let hash = ShaCrypt::from(Algorithm::Sha256Crypt).hash_password(&password);
            assert_eq!(
                matches_crypt(hash.unwrap().as_str(), &password),
                length == 6
            );
        }
    }

    #[test]
    fn each_hash_has_its_own_salt() {
        let [native, crypt] = verifiers("secret").unwrap();
        let [same, other] = verifiers("secret").unwrap();
        // SELECT PASSWORD('secret') on a server.
        assert_eq!(native, "*14E65567ABDB5135D0CFD9A70B3032C179A49EE7");
        assert_eq!(native, same);
        assert!(matches_crypt(&crypt, b"secret") && !matches_crypt(&crypt, b"Secret"));
        assert_ne!(crypt, other);
    }
}
