//! Lists the indexes of a table that a statement can name. The catalog stores only the unique ones.

use crate::temp_table::Definition;
use sql::{Flavor, LexMode, Lexed, Op, TokenKind};
use std::ops::Range;

/// Returns the name and first column of each usable index in SHOW CREATE TABLE output.
pub fn indexes(create: &str, flavor: Flavor) -> Vec<(String, String)> {
    let Ok(lexed) = Lexed::new(create.as_bytes(), LexMode::default(), flavor) else {
        return Vec::new();
    };
    let text = create;
    let tokens = &lexed.tokens[..];
    let d = Definition { text, tokens };
    let index = |item: &Range<usize>| {
        let is_off = |at| d.is_word(at, "INVISIBLE") || d.is_word(at, "IGNORED");
        if !d.is_plain_key(item) || item.clone().any(is_off) {
            return None;
        }
        let opens = |at: &usize| tokens[*at].kind == TokenKind::Op(Op::LParen);
        let open = item.clone().find(opens)?;
        let name = if d.is_word(item.start, "PRIMARY") {
            "PRIMARY".to_string()
        } else {
            d.name(open - 1)?
        };
        Some((name, d.name(open + 1)?))
    };
    let (items, _) = d.items().unwrap_or_default();
    items.iter().filter_map(index).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_visible_indexes_that_start_with_a_column() {
        let create = "CREATE TABLE `t` (`id` int, `a` text, `b` int, PRIMARY KEY (`id`,`b`), \
            UNIQUE KEY `u` (`a`(9)), KEY `k` (`b` DESC,`id`), KEY `off` (`b`) IGNORED, \
            KEY `f` (((`b` + 1))), FULLTEXT KEY `w` (`a`)) ENGINE=InnoDB";
        let found = indexes(create, Flavor::default());
        let found = Vec::from_iter(found.iter().map(|(name, column)| (&**name, &**column)));
        assert_eq!(found, [("PRIMARY", "id"), ("u", "a"), ("k", "b")]);
    }
}
