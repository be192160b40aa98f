//! On MySQL the name of a CHECK is unique in its database. A shard that has a table and gets a new copy of it
//! has both in the proxies' database during the switch, where the server would refuse the second name (3822).

use router::traits::is_word;
use sql::{Flavor, LexMode, Lexed};

/// The first CHECK of a CREATE TABLE whose name a person has chosen. Those that the server has named
/// (`table_chk_1`) are renamed with their table.
pub(crate) fn named(create: &str, table: &str, flavor: Flavor) -> Option<String> {
    let lexed = Lexed::new(create.as_bytes(), LexMode::default(), flavor).ok()?;
    let is = |token, word: &[u8]| is_word(create.as_bytes(), token, word);
    let by_server = format!("`{}_chk_", table.replace('`', "``"));
    let checks = lexed.tokens.windows(3);
    let checks = checks.filter(|t| is(t[0], b"CONSTRAINT") && is(t[2], b"CHECK"));
    let mut names = checks.filter_map(|t| create.get(t[1].range()));
    names.find(|n| !n.starts_with(&by_server)).map(String::from)
}
