//! Lists the indexes of a table that a statement can name. The catalog stores only the unique ones.

use sql::Flavor;
use sql::shown_table::{ShownTable, TableItem};

/// Returns the name and first column of each usable index in SHOW CREATE TABLE output.
pub fn indexes(create: &str, flavor: Flavor) -> Vec<(String, String)> {
    let Some(shown) = ShownTable::parse(create, flavor) else {
        return Vec::new();
    };
    let is_usable =
        |key: &&TableItem| !shown.has_word(key, "INVISIBLE") && !shown.has_word(key, "IGNORED");
    let index = |key: &TableItem| Some((key.name.clone(), key.first_column()?.to_string()));
    shown
        .plain_keys()
        .filter(is_usable)
        .filter_map(index)
        .collect()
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
