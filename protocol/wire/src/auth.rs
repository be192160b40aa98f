//! Password scrambles and their verification for both authentication plugins, and RSA for full
//! authentication.
//!
//! Source: MySQL "Native Authentication", "Caching_sha2_password information". Comparisons are constant-time.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use aws_lc_rs::rsa::{
    KeySize, OAEP_SHA1_MGF1SHA1, OaepPrivateDecryptingKey, OaepPublicEncryptingKey,
    PrivateDecryptingKey, PublicEncryptingKey,
};

fn sha1(parts: &[&[u8]]) -> [u8; 20] {
    let mut ctx = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|p| ctx.update(p));
    let mut out = [0; 20];
    out.copy_from_slice(ctx.finish().as_ref());
    out
}

pub(crate) fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut ctx = Context::new(&SHA256);
    parts.iter().for_each(|p| ctx.update(p));
    let mut out = [0; 32];
    out.copy_from_slice(ctx.finish().as_ref());
    out
}

fn xor<const N: usize>(a: &[u8; N], b: &[u8]) -> Option<[u8; N]> {
    if b.len() != N {
        return None;
    }
    let mut out = *a;
    out.iter_mut().zip(b).for_each(|(x, y)| *x ^= y);
    Some(out)
}

/// The verifier that mysql_native_password stores: SHA1(SHA1(password)).
pub fn native_verifier(password: &[u8]) -> [u8; 20] {
    sha1(&[&sha1(&[password])])
}

/// The client's auth response for mysql_native_password; empty for an empty password.
pub fn native_scramble(password: &[u8], nonce: &[u8]) -> Vec<u8> {
    if password.is_empty() {
        return Vec::new();
    }
    let stage1 = sha1(&[password]);
    let mask = sha1(&[nonce, &sha1(&[&stage1])]);
    xor(&stage1, &mask).map(|s| s.to_vec()).unwrap_or_default()
}

/// True if the mysql_native_password auth `response` matches `verifier`.
pub fn native_check(verifier: &[u8; 20], nonce: &[u8], response: &[u8]) -> bool {
    let mask = sha1(&[nonce, verifier]);
    let Some(stage1) = xor(&mask, response) else {
        return false;
    };
    verify_slices_are_equal(&sha1(&[&stage1]), verifier).is_ok()
}

/// The verifier that the fast path of caching_sha2_password caches: SHA256(SHA256(password)).
pub fn sha2_verifier(password: &[u8]) -> [u8; 32] {
    sha256(&[&sha256(&[password])])
}

/// The client's auth response for caching_sha2_password; empty for an empty password.
pub fn sha2_scramble(password: &[u8], nonce: &[u8]) -> Vec<u8> {
    if password.is_empty() {
        return Vec::new();
    }
    let stage1 = sha256(&[password]);
    let mask = sha256(&[&sha256(&[&stage1]), nonce]);
    xor(&stage1, &mask).map(|s| s.to_vec()).unwrap_or_default()
}

/// True if the caching_sha2_password auth `response` matches `verifier`.
pub fn sha2_check(verifier: &[u8; 32], nonce: &[u8], response: &[u8]) -> bool {
    let mask = sha256(&[verifier, nonce]);
    let Some(stage1) = xor(&mask, response) else {
        return false;
    };
    verify_slices_are_equal(&sha256(&[&stage1]), verifier).is_ok()
}

/// XORs the NUL-terminated password with the nonce. The result is the RSA plaintext.
fn mask(text: &[u8], nonce: &[u8]) -> Vec<u8> {
    text.iter()
        .zip(nonce.iter().cycle())
        .map(|(a, b)| a ^ b)
        .collect()
}

/// An RSA operation failed. Carries no details, which would only help an attacker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("RSA password exchange failed")]
pub struct RsaFailed;

/// The server's key pair for caching_sha2_password without TLS; generated at each start.
pub struct RsaKey {
    key: OaepPrivateDecryptingKey,
    public_der: Vec<u8>,
}

impl RsaKey {
    /// Generates a 2048-bit key pair (takes tens of milliseconds).
    pub fn generate() -> Result<Self, RsaFailed> {
        use aws_lc_rs::encoding::AsDer;
        let key = PrivateDecryptingKey::generate(KeySize::Rsa2048).map_err(|_| RsaFailed)?;
        let der: aws_lc_rs::encoding::PublicKeyX509Der<'_> =
            key.public_key().as_der().map_err(|_| RsaFailed)?;
        let public_der = der.as_ref().to_vec();
        let key = OaepPrivateDecryptingKey::new(key).map_err(|_| RsaFailed)?;
        Ok(Self { key, public_der })
    }

    /// The public key in DER format (SubjectPublicKeyInfo).
    pub fn public_der(&self) -> &[u8] {
        &self.public_der
    }

    /// Decrypts the password in a client's auth response.
    pub fn decrypt_password(&self, cipher: &[u8], nonce: &[u8]) -> Result<Vec<u8>, RsaFailed> {
        let mut out = vec![0; self.key.min_output_size()];
        let plain = self
            .key
            .decrypt(&OAEP_SHA1_MGF1SHA1, cipher, &mut out, None)
            .map_err(|_| RsaFailed)?;
        let mut text = mask(plain, nonce);
        if text.pop() != Some(0) {
            return Err(RsaFailed);
        }
        Ok(text)
    }
}

/// Client side: encrypts `password` with the server's public key (DER).
pub fn rsa_encrypt_password(
    der: &[u8],
    password: &[u8],
    nonce: &[u8],
) -> Result<Vec<u8>, RsaFailed> {
    let key = PublicEncryptingKey::from_der(der).map_err(|_| RsaFailed)?;
    let key = OaepPublicEncryptingKey::new(key).map_err(|_| RsaFailed)?;
    let mut text = password.to_vec();
    text.push(0);
    let mut out = vec![0; key.ciphertext_size()];
    let cipher = key
        .encrypt(&OAEP_SHA1_MGF1SHA1, &mask(&text, nonce), &mut out, None)
        .map_err(|_| RsaFailed)?;
    Ok(cipher.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    const NONCE: &[u8; 20] = b"01234567890123456789";

    #[test]
    fn both_plugins_accept_only_the_correct_password() {
        let good = native_scramble(b"secret", NONCE);
        assert!(native_check(&native_verifier(b"secret"), NONCE, &good));
        assert!(!native_check(&native_verifier(b"Secret"), NONCE, &good));
        assert!(!native_check(
            &native_verifier(b"secret"),
            b"x1234567890123456789",
            &good
        ));
        assert!(!native_check(&native_verifier(b"secret"), NONCE, b""));
        let good = sha2_scramble(b"secret", NONCE);
        assert!(sha2_check(&sha2_verifier(b"secret"), NONCE, &good));
        assert!(!sha2_check(&sha2_verifier(b"other"), NONCE, &good));
        assert!(!sha2_check(&sha2_verifier(b"secret"), NONCE, &good[1..]));
    }

    #[test]
    fn native_verifier_matches_the_password_function() {
        // SELECT PASSWORD('secret') on MariaDB.
        let hex = hex::encode_upper(native_verifier(b"secret"));
        assert_eq!(hex, "14E65567ABDB5135D0CFD9A70B3032C179A49EE7");
    }

    #[test]
    fn rsa_password_round_trips() {
        let key = RsaKey::generate().unwrap();
        let c = rsa_encrypt_password(key.public_der(), b"p\xc3\xa4ss", NONCE).unwrap();
        assert_eq!(key.decrypt_password(&c, NONCE).unwrap(), b"p\xc3\xa4ss");
        assert!(key.decrypt_password(&c[1..], NONCE).is_err());
    }
}
