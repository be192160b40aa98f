//! When two spellings are one column.

/// Names of columns, of which servers ignore the case of every letter, not only of those in ASCII.
pub trait SameName {
    /// True if both name the same column.
    fn is_name(&self, other: &str) -> bool;
}

impl SameName for str {
    fn is_name(&self, other: &str) -> bool {
        // Servers give each letter one small one: `İd` is `id`, and the Kelvin sign is `k`.
        let small = |c: char| c.to_lowercase().next();
        let is_ascii = || self.is_ascii() && other.is_ascii();
        self.eq_ignore_ascii_case(other)
            || !is_ascii() && self.chars().map(small).eq(other.chars().map(small))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_letter_has_two_cases() {
        assert!("Größe".is_name("GRÖßE") && "id".is_name("ID") && "日本".is_name("日本"));
        assert!(!"ä".is_name("a") && !"ä".is_name("ö"));
        assert!("İd".is_name("id") && "K".is_name("\u{212a}") && !"ıd".is_name("id"));
    }
}
