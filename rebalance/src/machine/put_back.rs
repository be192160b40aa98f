//! How the copies of a table on one shard get the names again that they had before a switch began, however
//! far it came.

/// A name that a copy can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// The table's own, under which statements find it.
    Own,
    /// That of the serving copy, once it has made room.
    Away,
    /// That of the next copy, until it serves.
    Next,
}

/// Which of the names a shard has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Names {
    /// See [`Name::Own`].
    pub own: bool,
    /// See [`Name::Away`].
    pub away: bool,
    /// See [`Name::Next`].
    pub next: bool,
}

/// The pairs of one RENAME, from and to; none if all is as it was. The shard `gives` its serving copy away in
/// the switch, `gets` a next one, or both.
pub fn put_back(there: Names, gives: bool, gets: bool) -> &'static [(Name, Name)] {
    use Name::{Away, Next, Own};
    match gives {
        true if there.away && there.own => &[(Own, Next), (Away, Own)],
        true if there.away => &[(Away, Own)],
        // Where nothing serves, the next copy has no business under the table's name.
        false if gets && there.own && !there.next => &[(Own, Next)],
        _ => &[],
    }
}
