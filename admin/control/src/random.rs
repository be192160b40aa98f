//! Random strings for passwords and names.

/// Number of random bytes in a password.
const PASSWORD_BYTES: usize = 24;

/// Returns an unguessable, collision-free random string for use as a password or a name.
pub(crate) fn random_string() -> Result<String, String> {
    let mut bytes = [0u8; PASSWORD_BYTES];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| "cannot generate random numbers".to_string())?;
    let engine = &base64::engine::general_purpose::URL_SAFE_NO_PAD;
    Ok(base64::Engine::encode(engine, bytes))
}
