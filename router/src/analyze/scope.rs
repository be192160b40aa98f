//! Qualified names, and the databases that belong to the servers or the proxy.

use crate::analyze::system_tables::virtual_tables::is_own;
use catalog::Catalog;
use sql::ident::{is_one_of, name_of};
use sql::lexer::{Op, Token, TokenKind};
use sqlparser::ast::{Ident, ObjectName, ObjectNamePart};

/// True for the system schemas that every server has.
pub fn is_system_schema(name: &str) -> bool {
    is_one_of(
        &name,
        &["information_schema", "mysql", "performance_schema", "sys"],
    )
}

/// True for the proxy's internal databases on each shard, which are hidden from clients.
fn is_internal_database(name: &str) -> bool {
    name.eq_ignore_ascii_case("shardwright_sys") || catalog::reshard::is_shadow_database(name)
}

/// True for a system or internal database on the shards. If it were in the catalog, client accounts could
/// access and drop it.
pub fn is_reserved_database(database: &str) -> bool {
    // With case-sensitive names, `MySQL` is a different database.
    ["mysql", "performance_schema", "sys"].contains(&database) || is_internal_database(database)
}

/// The first internal database that a statement uses as a qualifier, in any position.
pub(crate) fn internal_database_in(text: &[u8], tokens: &[Token]) -> Option<String> {
    let mut pairs = tokens.iter().zip(tokens.iter().skip(1));
    pairs.find_map(|(t, next)| {
        let name = name_of(text, *t).filter(|_| next.kind == TokenKind::Op(Op::Dot))?;
        is_internal_database(&name).then(|| name.to_ascii_lowercase())
    })
}

/// True if a database can be selected: a user database, a system schema or the proxy's virtual database.
pub fn database_exists(catalog: &Catalog, database: &str) -> bool {
    let is_known = catalog.databases.contains_key(database) || is_system_schema(database);
    is_known || is_own(catalog, database)
}

/// The parts of a qualified name, if all are identifiers.
pub fn parts(name: &ObjectName) -> Option<Vec<&Ident>> {
    name.0
        .iter()
        .map(|p| match p {
            ObjectNamePart::Identifier(i) => Some(i),
            ObjectNamePart::Function(_) => None,
        })
        .collect()
}
