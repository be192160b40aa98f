//! Redacts passwords from the statements shown in session lists.

/// Keywords that may be followed by a password.
const PASSWORD_KEYWORDS: [&str; 2] = ["identified", "password"];

/// Truncates a statement after the first keyword that may be followed by a password. The rest is dropped
/// because a password nested in a string (EXECUTE IMMEDIATE) cannot be told apart from what follows it.
pub(super) fn redact_passwords(statement: &[u8]) -> String {
    let text = String::from_utf8_lossy(statement).into_owned();
    let lower = text.to_ascii_lowercase();
    let found = PASSWORD_KEYWORDS.iter().filter_map(|word| {
        let at = lower.find(word)?;
        Some(at + word.len())
    });
    match found.min() {
        Some(end) if end < text.len() => format!("{} <secret>", &text[..end]),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_after_a_password_keyword_is_redacted() {
        for (sql, shown) in [
            (
                "CREATE USER a Identified BY 'x'",
                "CREATE USER a Identified <secret>",
            ),
            ("SET PASSWORD = 'x'", "SET PASSWORD <secret>"),
            (
                "EXECUTE IMMEDIATE 'ALTER USER é IDENTIFIED BY ''x'''",
                "EXECUTE IMMEDIATE 'ALTER USER é IDENTIFIED <secret>",
            ),
            ("SELECT 1", "SELECT 1"),
        ] {
            assert_eq!(redact_passwords(sql.as_bytes()), shown);
        }
    }
}
