//! Case-insensitive comparison of column names.

/// Compares column names as MySQL does: ignoring the case of all letters, not only ASCII ones.
pub trait SameName {
    /// Returns true if both strings name the same column.
    fn is_name(&self, other: &str) -> bool;
}

impl SameName for str {
    fn is_name(&self, other: &str) -> bool {
        // Servers map each letter to a single lowercase letter: `İd` is `id`, and the Kelvin sign is `k`.
        let lower = |c: char| c.to_lowercase().next();
        let is_ascii = || self.is_ascii() && other.is_ascii();
        self.eq_ignore_ascii_case(other)
            || !is_ascii() && self.chars().map(lower).eq(other.chars().map(lower))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_ascii_letters_compare_case_insensitively() {
        assert!("Größe".is_name("GRÖßE") && "id".is_name("ID") && "日本".is_name("日本"));
        assert!(!"ä".is_name("a") && !"ä".is_name("ö"));
        assert!("İd".is_name("id") && "K".is_name("\u{212a}") && !"ıd".is_name("id"));
    }
}
