//! The table of built-in functions and their properties, by name.
//!
//! A name that is not in the table may be a stored or loadable function, including an aggregate. Code that
//! combines rows of several shards must not assume that it is harmless.

use hashbrown::HashMap;
use sql::Flavor;
use std::sync::LazyLock;

/// The set of rows that a function operates on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowScope {
    /// A scalar function: the value depends on its arguments and its effects.
    Row,
    /// An aggregate function: the rows of a group.
    Aggregate,
    /// A window function: the rows of a window.
    Window,
}

/// A function's side effects, and its dependencies other than its arguments.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Effects {
    /// Reads the statement's timestamp, which the proxy sends to all shards.
    pub clock: bool,
    /// Returns a different value on every call.
    pub random: bool,
    /// Counts rows or calls; on a shard, only those of that shard.
    pub counter: bool,
    /// Reads session state, which on a shard would reflect the proxy's account or the connection's last
    /// statement.
    pub session: bool,
    /// Uses the session's last AUTO_INCREMENT value.
    pub insert_id: bool,
    /// Uses named locks, which are local to one server.
    pub lock: bool,
    /// May block for an unbounded time.
    pub waits: bool,
    /// Reads a file on the server's host.
    pub file: bool,
    /// Depends on the executing server: its version, replication state or disk.
    pub server: bool,
    /// Reads the current database.
    pub database: bool,
}

impl Effects {
    /// The union of both sets of effects.
    pub fn or(self, other: Self) -> Self {
        Self {
            clock: self.clock | other.clock,
            random: self.random | other.random,
            counter: self.counter | other.counter,
            session: self.session | other.session,
            insert_id: self.insert_id | other.insert_id,
            lock: self.lock | other.lock,
            waits: self.waits | other.waits,
            file: self.file | other.file,
            server: self.server | other.server,
            database: self.database | other.database,
        }
    }

    /// True if two shards may compute different values even with the same timestamp.
    pub fn differs_between_shards(self) -> bool {
        self.random || self.counter || self.server
    }

    /// Sets the effect called `name` in the function table; returns false for an unknown name.
    fn set(&mut self, name: &str) -> bool {
        let flag = match name {
            "clock" => &mut self.clock,
            "random" => &mut self.random,
            "counter" => &mut self.counter,
            "session" => &mut self.session,
            "insert_id" => &mut self.insert_id,
            "lock" => &mut self.lock,
            "waits" => &mut self.waits,
            "file" => &mut self.file,
            "server" => &mut self.server,
            "database" => &mut self.database,
            _ => return false,
        };
        *flag = true;
        true
    }
}

/// A built-in function of one server flavor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BuiltIn {
    /// Whether the function is scalar, an aggregate or a window function.
    pub kind: RowScope,
    /// The function's side effects and dependencies.
    pub effects: Effects,
    /// The name is a keyword: when quoted, it does not refer to this function.
    keyword: bool,
    /// The first server version that has the function, in the format of [`Flavor::version`].
    since: u32,
}

impl BuiltIn {
    /// A scalar function whose value depends only on its arguments.
    pub(crate) fn scalar() -> Self {
        Self {
            kind: RowScope::Row,
            effects: Effects::default(),
            keyword: false,
            since: 0,
        }
    }
}

/// The function that a name refers to on MariaDB and on MySQL, in that order.
type Entry = [Option<BuiltIn>; 2];

static TABLE: LazyLock<HashMap<&'static str, Entry>> =
    LazyLock::new(|| read(include_str!("functions/builtin.txt")).0);
/// The maximum length of a built-in function's name.
const NAME_MAX: usize = 40;

/// How a function's name is written. A quoted keyword names a stored function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameQuoting {
    /// A plain word.
    Bare,
    /// In identifier quotes.
    Quoted,
}

impl NameQuoting {
    pub(crate) fn of(is_quoted: bool) -> Self {
        if is_quoted { Self::Quoted } else { Self::Bare }
    }
}

/// The built-in function that `name` calls on a server of this flavor; `None` if it is not known to be one.
pub fn find(name: &str, quoting: NameQuoting, flavor: Flavor) -> Option<BuiltIn> {
    let entry = entry(name.as_bytes())?;
    let f = entry[usize::from(!flavor.mariadb)]?;
    (f.since <= flavor.version && (quoting == NameQuoting::Bare || !f.keyword)).then_some(f)
}

/// The union of the effects of `name` on all server flavors; empty for an unknown name.
pub fn effects(name: &[u8], quoting: NameQuoting) -> Effects {
    let known = entry(name).into_iter().flatten().flatten();
    known
        .filter(|f| quoting == NameQuoting::Bare || !f.keyword)
        .fold(Effects::default(), |all, f| all.or(f.effects))
}

/// True if `name` is an aggregate or window function on any server flavor.
pub(crate) fn combines_rows(name: &[u8]) -> bool {
    let mut known = entry(name).into_iter().flatten().flatten();
    known.any(|f| f.kind != RowScope::Row)
}

fn entry(name: &[u8]) -> Option<Entry> {
    let mut upper = [0; NAME_MAX];
    let upper = upper.get_mut(..name.len())?;
    upper.copy_from_slice(name);
    upper.make_ascii_uppercase();
    TABLE.get(std::str::from_utf8(upper).ok()?).copied()
}

/// Parses the function table. Also returns the invalid words.
fn read(text: &'static str) -> (HashMap<&'static str, Entry>, Vec<&'static str>) {
    let mut table: HashMap<&str, Entry> = HashMap::new();
    let mut invalid = Vec::new();
    let mut header = None;
    for line in text.lines().filter(|l| !l.starts_with('#')) {
        match line.strip_suffix(':') {
            Some(words) => header = parse_header(words, &mut invalid),
            None => {
                let Some((function, servers)) = header else {
                    invalid.push(line);
                    continue;
                };
                for name in line.split_ascii_whitespace() {
                    let entry = table.entry(name).or_default();
                    for (at, has) in entry.iter_mut().zip(servers) {
                        if has && at.replace(function).is_some() {
                            invalid.push(name);
                        }
                    }
                }
            }
        }
    }
    (table, invalid)
}

fn parse_header(
    words: &'static str,
    invalid: &mut Vec<&'static str>,
) -> Option<(BuiltIn, [bool; 2])> {
    let mut words = words.split(' ');
    let kind = match words.next()? {
        "row" => RowScope::Row,
        "aggregate" => RowScope::Aggregate,
        "window" => RowScope::Window,
        other => {
            invalid.push(other);
            return None;
        }
    };
    let (servers, since) = match words.next()? {
        "both" => ([true, true], 0),
        server => {
            let (name, version) = server.split_once('-').unwrap_or((server, "0"));
            let servers = [name == "mariadb", name == "mysql"];
            if !servers.contains(&true) {
                invalid.push(server);
            }
            (servers, Flavor::from_version(version).version)
        }
    };
    let keyword = words.next()? == "keyword";
    let mut effects = Effects::default();
    for word in words {
        if !effects.set(word) {
            invalid.push(word);
        }
    }
    let function = BuiltIn {
        kind,
        effects,
        keyword,
        since,
    };
    Some((function, servers))
}

#[cfg(test)]
mod tests {
    use super::NameQuoting::{Bare, Quoted};
    use super::*;

    const MARIADB: Flavor = Flavor {
        mariadb: true,
        version: 101_119,
        newest: 101_119,
        lower_case_names: false,
    };
    const MYSQL: Flavor = Flavor {
        mariadb: false,
        version: 90_704,
        newest: 90_704,
        lower_case_names: false,
    };

    #[test]
    fn the_function_table_is_valid() {
        let (table, invalid) = read(include_str!("functions/builtin.txt"));
        assert_eq!(invalid, Vec::<&str>::new());
        assert!(table.len() > 450, "{}", table.len());
        assert!(
            table
                .keys()
                .all(|n| n.len() <= NAME_MAX && *n == n.to_ascii_uppercase())
        );
        assert_eq!(read("row both native blue:\n A A\n").1, ["blue", "A", "A"]);
    }

    #[test]
    fn names_by_server_and_quotes() {
        let kind = |n: &str, q, f| find(n, q, f).map(|f| f.kind);
        assert_eq!(kind("count", Bare, MARIADB), Some(RowScope::Aggregate));
        assert_eq!(kind("count", Quoted, MARIADB), None);
        assert_eq!(kind("sLeep", Quoted, MYSQL), Some(RowScope::Row));
        assert_eq!(kind("median", Bare, MARIADB), Some(RowScope::Window));
        assert_eq!(kind("median", Bare, MYSQL), None);
        assert_eq!(kind("uuid_v7", Bare, MARIADB), None);
        let new = Flavor {
            version: 110_802,
            ..MARIADB
        };
        assert_eq!(kind("uuid_v7", Bare, new), Some(RowScope::Row));
        let old = Flavor {
            version: 80_400,
            ..MYSQL
        };
        assert_eq!(kind("etag", Bare, old), None);
        assert_eq!(kind("etag", Bare, MYSQL), Some(RowScope::Row));
        assert_eq!(kind("my_function", Bare, MARIADB), None);
        assert_eq!(kind(&"long".repeat(30), Bare, MARIADB), None);
    }

    #[test]
    fn effects_on_any_server() {
        assert!(effects(b"get_lock", Quoted).lock && effects(b"Load_File", Bare).file);
        assert!(effects(b"row_count", Quoted).session && !effects(b"user", Quoted).session);
        assert!(effects(b"nextval", Bare).differs_between_shards());
        assert!(effects(b"NOW", Bare).clock && !effects(b"NOW", Bare).differs_between_shards());
        assert_eq!(effects(b"abs", Bare), Effects::default());
    }
}
