//! Turns requests about administrators into catalog commands, which hold only hashes of passwords.

use crate::refusal::refused;
use admin_types::administrator::{AdminPassword, AdministratorRequest};
use aws_lc_rs::{pbkdf2, rand};
use catalog::administrator::{AdminVerifier, AdministratorCommand, Pbkdf2Hash};
use meta_client::MetaError;
use std::num::NonZeroU32;
use tokio::sync::Mutex;

/// Minimum length of a password, in characters.
const PASSWORD_CHARS_MIN: usize = 12;

/// Held while a password is hashed. Every role may change its own, and must not occupy more than one core.
static HASHING: Mutex<()> = Mutex::const_new(());

/// Builds the catalog command for a request. Fails if a password is too short.
pub(crate) async fn command(
    request: AdministratorRequest,
) -> Result<AdministratorCommand, MetaError> {
    Ok(match request {
        AdministratorRequest::AddAdministrator {
            name,
            role,
            password,
        } => {
            let verifier = verifier_of(password).await?;
            AdministratorCommand::AddAdministrator {
                name,
                role,
                verifier,
            }
        }
        AdministratorRequest::SetAdministratorPassword { name, password } => {
            let verifier = verifier_of(password).await?;
            AdministratorCommand::SetAdministratorPassword { name, verifier }
        }
        AdministratorRequest::SetAdministratorRole { name, role } => {
            AdministratorCommand::SetAdministratorRole { name, role }
        }
        AdministratorRequest::DropAdministrator { name } => {
            AdministratorCommand::DropAdministrator { name }
        }
    })
}

/// Hashes a new password with a random salt.
async fn verifier_of(password: AdminPassword) -> Result<AdminVerifier, MetaError> {
    if password.0.chars().count() < PASSWORD_CHARS_MIN {
        return Err(refused(format!(
            "an administrator's password needs at least {PASSWORD_CHARS_MIN} characters"
        )));
    }
    let mut parts = Pbkdf2Hash {
        iterations: Pbkdf2Hash::ITERATIONS,
        salt: [0; 16],
        hash: [0; 32],
    };
    rand::fill(&mut parts.salt)
        .map_err(|_| refused("cannot hash the password: no random source is available"))?;
    let turn = HASHING.lock().await;
    let hash = move || {
        let iterations = NonZeroU32::new(parts.iterations).unwrap_or(NonZeroU32::MIN);
        let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
        pbkdf2::derive(
            algorithm,
            iterations,
            &parts.salt,
            password.0.as_bytes(),
            &mut parts.hash,
        );
        // The task owns the lock, so a client that disconnects does not free it.
        drop(turn);
        AdminVerifier::from(parts)
    };
    let hashed = tokio::task::spawn_blocking(hash).await;
    hashed.map_err(|error| refused(format!("cannot hash the password: {error}")))
}
