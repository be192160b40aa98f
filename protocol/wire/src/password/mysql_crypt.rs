//! The hash that MySQL stores for caching_sha2_password: `$A$`, thousands of rounds in three hex digits, `$`,
//! 20 bytes of salt, and 43 characters of SHA-256 crypt. Libraries cut the salt to the standard's 16 bytes.
//!
//! Source: Ulrich Drepper, "Unix crypt using SHA-256 and SHA-512".

use crate::auth::sha256;
use aws_lc_rs::constant_time::verify_slices_are_equal;

pub(super) const SALT_BYTES: usize = 20;
/// MySQL's default.
const ROUNDS: u32 = 5000;
const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// The order in which the bytes of the digest are encoded.
const BYTE_ORDER: [usize; 32] = [
    20, 10, 0, 11, 1, 21, 2, 22, 12, 23, 13, 3, 14, 4, 24, 5, 25, 15, 26, 16, 6, 17, 7, 27, 8, 28,
    18, 29, 19, 9, 30, 31,
];

/// Hashes a password with a printable salt, which is derived from `random`.
pub(super) fn hash(password: &[u8], random: [u8; SALT_BYTES]) -> String {
    let salt = String::from_iter(random.map(usize::from).map(character));
    let digest = encode(crypt(password, salt.as_bytes(), ROUNDS));
    format!("$A${:03X}${salt}{digest}", ROUNDS / 1000)
}

/// Returns whether `hash` is that of `password`; `None` if it has another format.
pub(super) fn verify(hash: &str, password: &[u8]) -> Option<bool> {
    let (thousands, rest) = hash.strip_prefix("$A$")?.split_once('$')?;
    let rounds = u32::from(u16::from_str_radix(thousands, 16).ok()?) * 1000;
    let (salt, expected) = rest.as_bytes().split_at_checked(SALT_BYTES)?;
    let digest = encode(crypt(password, salt, rounds));
    Some(verify_slices_are_equal(digest.as_bytes(), expected).is_ok())
}

fn crypt(password: &[u8], salt: &[u8], rounds: u32) -> [u8; 32] {
    let alternate = sha256(&[password, salt, password]);
    let mut input = [password, salt, &cycled(alternate, password.len())].concat();
    let mut length = password.len();
    while length > 0 {
        input.extend_from_slice(if length & 1 == 1 {
            &alternate[..]
        } else {
            password
        });
        length >>= 1;
    }
    let mut digest = sha256(&[&input]);
    let password = cycled(sha256(&[&password.repeat(password.len())]), password.len());
    let salt = cycled(
        sha256(&[&salt.repeat(16 + usize::from(digest[0]))]),
        salt.len(),
    );
    for round in 0..rounds {
        let mut parts: [&[u8]; 4] = [&digest, &salt, &password, &password];
        if round % 2 == 1 {
            parts.swap(0, 3);
        }
        if round % 3 == 0 {
            parts[1] = &[];
        }
        if round % 7 == 0 {
            parts[2] = &[];
        }
        digest = sha256(&parts);
    }
    digest
}

fn cycled(digest: [u8; 32], length: usize) -> Vec<u8> {
    digest.into_iter().cycle().take(length).collect()
}

/// Encodes a digest in crypt's little-endian base 64.
fn encode(digest: [u8; 32]) -> String {
    let mut out = String::new();
    for group in BYTE_ORDER.chunks(3) {
        let bytes = group.iter().rev().map(|at| usize::from(digest[*at]));
        let bits = bytes.fold(0, |bits, byte| (bits << 8) | byte);
        out.extend((0..=group.len()).map(|n| character(bits >> (6 * n))));
    }
    out
}

fn character(bits: usize) -> char {
    char::from(ALPHABET[bits % ALPHABET.len()])
}
