//! On MySQL the name of a CHECK is unique in its database, and all copies that do not serve are in one, where
//! the server would refuse a second name (3822). Names like those that the server gives (`table_chk_1`) are
//! renamed with their table; those that a person has chosen stay.

use crate::Trouble;
use crate::conns::Servers;
use crate::names::MOVE_DATABASE;
use crate::prepare::definition;
use crate::table::{MovingTable, Route};
use catalog::SameName;
use router::traits::is_word;
use shard::ServerConn;
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};
use std::ops::Range;

/// ER_CHECK_CONSTRAINT_DUP_NAME.
const NAME_IS_TAKEN: u16 = 3822;

/// Where the quoted names of the CHECKs stand in a CREATE TABLE. On MariaDB none can clash.
fn names(create: &str, flavor: Flavor) -> Vec<Range<usize>> {
    let lexed = Lexed::new(create.as_bytes(), LexMode::default(), flavor).ok();
    let tokens = lexed.filter(|_| !flavor.mariadb).map(|l| l.tokens);
    let is = |token, word: &[u8]| is_word(create.as_bytes(), token, word);
    let all = tokens.iter().flat_map(|t| t.windows(3));
    let checks = all.filter(|t| is(t[0], b"CONSTRAINT") && is(t[2], b"CHECK"));
    checks.map(|t| t[1].range()).collect()
}

/// What follows the table's name in a name that is renamed with it, with the closing quote.
fn behind_table<'n>(name: &'n str, table: &str) -> Option<&'n str> {
    let rest = name.strip_prefix(quote_name(table).strip_suffix('`')?)?;
    (rest.starts_with("_chk_") && rest != "_chk_`").then_some(rest)
}

/// A definition with the names that its CHECKs would have if the table were renamed to its next copy.
pub(crate) fn of_copy(create: &str, table: &MovingTable, flavor: Flavor) -> String {
    let mut out = create.to_string();
    for at in names(create, flavor).into_iter().rev() {
        if let Some(rest) = behind_table(&create[at.clone()], &table.name.table) {
            out.replace_range(at, &format!("`{}{rest}", table.next.table));
        }
    }
    out
}

/// Adds the way out if a copy was refused for such a name.
pub(crate) fn explained(trouble: Trouble, table: &MovingTable) -> Trouble {
    match trouble.code {
        Some(NAME_IS_TAKEN) => trouble.about(&format!(
            "another table that moves has a CHECK of the same name as {}; cancel the job, and add one of \
             them again without a name",
            table.name
        )),
        _ => trouble,
    }
}

/// The CHECKs of the copies that a server has already, each with the name of its copy.
async fn of_other_jobs(conn: &mut ServerConn) -> Result<Vec<Vec<String>>, Trouble> {
    let sql = format!(
        "SELECT CONSTRAINT_NAME, TABLE_NAME FROM information_schema.TABLE_CONSTRAINTS \
         WHERE CONSTRAINT_SCHEMA = '{MOVE_DATABASE}' AND CONSTRAINT_TYPE = 'CHECK'"
    );
    Ok(conn.run(&sql).await?.text_rows()?)
}

/// The chosen names that would be twice among the copies on a shard, in words.
pub(crate) async fn in_the_way(servers: &Servers, route: &Route) -> Result<Vec<String>, Trouble> {
    let (mut found, mut seen) = (Vec::new(), Vec::<(_, String, String)>::new());
    for table in &route.tables {
        let Some(model) = table.sources.first().or(table.holders.first()) else {
            continue;
        };
        let mut conn = servers.plain(*model).await?;
        let create = definition(&mut conn, table).await?;
        let all = names(&create, Flavor::from_version(&conn.version)).into_iter();
        let all = all.map(|at| &create[at]);
        let chosen = Vec::from_iter(all.filter(|n| behind_table(n, &table.name.table).is_none()));
        if chosen.is_empty() {
            continue;
        }
        let going = table.holders.iter().filter(|_| !table.stays);
        // The other kind of server gets a definition of its own.
        let coming = table.targets.iter().filter(|_| table.crossing.is_none());
        for shard in going.chain(coming) {
            let others = of_other_jobs(&mut servers.plain(*shard).await?).await?;
            for check in &chosen {
                // An earlier job of the same table ends before this one begins.
                let is_taken = |row: &Vec<String>| {
                    matches!(&row[..], [name, copy]
                        if quote_name(name).is_name(check) && !copy.ends_with(&format!("_{}", table.id.0)))
                };
                let twin = seen
                    .iter()
                    .find(|(s, name, _)| s == shard && name.is_name(check));
                let own = table.name.to_string();
                let beside = match twin {
                    Some((.., other)) if *other == own => Some("its new copy".to_string()),
                    Some((.., other)) => Some(format!("{other}, which moves with it")),
                    None => others.iter().any(is_taken).then(|| {
                        "the copies of another redistribution, until that is finished".to_string()
                    }),
                };
                found.extend(beside.map(|beside| {
                    format!(
                        "{own} has the CHECK {check}, and MySQL allows that name once beside {beside}: \
                         drop the constraint, and add it again without a name"
                    )
                }));
                seen.push((*shard, check.to_string(), own));
            }
        }
    }
    Ok(found)
}
