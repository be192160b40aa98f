//! Computes the renames that restore a table's names on one shard, however far a cutover attempt got.

/// One of the three names involved in a table's cutover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CutoverName {
    /// The table's own name, which statements use.
    Own,
    /// The name of the serving table after it is renamed away.
    Away,
    /// The name of the shadow table until it is renamed in.
    Shadow,
}

/// Which of the names exist on a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExistingNames {
    /// See [`CutoverName::Own`].
    pub own: bool,
    /// See [`CutoverName::Away`].
    pub away: bool,
    /// See [`CutoverName::Shadow`].
    pub shadow: bool,
}

/// A shard's part in the cutover of one table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CutoverRole {
    /// The shard gives up a serving table.
    pub gives: bool,
    /// The shard gets a new serving table.
    pub gets: bool,
}

/// Returns the (from, to) pairs of one `RENAME TABLE`; empty if nothing was renamed.
pub fn revert_renames(
    there: ExistingNames,
    role: CutoverRole,
) -> &'static [(CutoverName, CutoverName)] {
    use CutoverName::{Away, Own, Shadow};
    match role.gives {
        true if there.away && there.own => &[(Own, Shadow), (Away, Own)],
        true if there.away => &[(Away, Own)],
        // The shard had no serving table, so the table with that name is the shadow table.
        false if role.gets && there.own && !there.shadow => &[(Own, Shadow)],
        _ => &[],
    }
}
