//! Names of databases and tables as servers with lower_case_table_names=1 keep them.

use std::borrow::Cow;

/// True for a letter that all servers make the same small one. Their tables are of different versions of
/// Unicode, and give `İ` and the Kelvin sign letters of ASCII, with which a name could become a key word.
fn is_sure(c: char) -> bool {
    matches!(
        u32::from(c),
        0..=0x12f
            | 0x131..=0x21f
            | 0x386..=0x3ab
            | 0x400..=0x481
            | 0x490..=0x4bf
            | 0x531..=0x556
            | 0x1e00..=0x1e95
            | 0x1ea0..=0x1ef9
            | 0xff21..=0xff3a
    )
}

fn small(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

/// The name in lower case. A capital that is not sure stays, so that the name is none of the catalog.
pub fn folded(name: &str) -> String {
    let fold = |c: char| if is_sure(c) { small(c) } else { c };
    name.chars().map(fold).collect()
}

/// The name as servers keep it that fold names, or do not.
pub fn as_kept(name: &str, lower_case_names: bool) -> Cow<'_, str> {
    match lower_case_names {
        true => Cow::Owned(folded(name)),
        false => Cow::Borrowed(name),
    }
}

/// True for a capital of which it is not sure what servers make of it.
pub(crate) fn is_unsure_capital(c: char) -> bool {
    !is_sure(c) && small(c) != c
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_letter_is_folded_by_itself() {
        assert_eq!(folded("Größe_ÄB ΟΔΟΣ Я日"), "größe_äb οδοσ я日");
        assert_eq!(folded("İd\u{212a}ẞ"), "İd\u{212a}ẞ");
        let beyond_ascii = ('\u{80}'..=char::MAX).map(|c| folded(&c.to_string()));
        assert!(beyond_ascii.into_iter().all(|name| !name.is_ascii()));
    }
}
