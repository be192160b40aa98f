//! Names of proxy accounts on a shard. A name encodes the incarnation and the privileges on all databases, so
//! that granting and fencing need only the server's account list.

use catalog::{Grants, Privilege, PrivilegeSet};

/// Prefix of every proxy account name.
pub(super) const PREFIX: &str = "shardwright_";
/// Name flag of a DDL account.
const DDL_FLAG: char = 's';
/// Name flag of an account that creates objects with a definer.
const DEFINER_FLAG: char = 'v';
/// Name flag that precedes the privileges on all databases, a bit mask in upper-case hexadecimal.
const EVERYWHERE_FLAG: char = 'g';
/// Name flag for all privileges on all databases, instead of the bit mask.
const ALL_FLAG: &str = "rwd";

/// Identifies an account of a process: the internal one, or one shared by users with equal privileges.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AccountId(u32);

impl AccountId {
    /// The internal account, for statements that no client requested.
    pub const OWN: AccountId = AccountId(0);

    /// An arbitrary DML account.
    pub(super) const ROWS: AccountId = AccountId(4);

    /// Returns the DML account of the n-th privilege set.
    pub(super) fn of_set(n: usize) -> Self {
        Self((n as u32 + 1) << 2)
    }

    /// Returns the DDL account of the same privilege set.
    pub fn ddl(self) -> Self {
        Self(self.rows().0 | 1)
    }

    /// Returns the account that creates views and events for the same privilege set. It has the DDL account's
    /// privileges and may also set DEFINER. A server evaluates parts of such a definition at creation time.
    pub fn definitions(self) -> Self {
        Self(self.rows().0 | 2)
    }

    /// Returns the DML account of the same privilege set.
    pub fn rows(self) -> Self {
        Self(self.0 & !3)
    }

    /// Returns true for a DDL account, including one that creates objects with a definer.
    pub fn is_ddl(self) -> bool {
        self.0 & 3 != 0
    }

    /// Returns true for an account that creates objects with a definer.
    pub(crate) fn is_definitions(self) -> bool {
        self.0 & 2 != 0
    }
}

/// A parsed account name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountName {
    /// The incarnation that owns the account.
    pub incarnation: u64,
    /// The account's id within that incarnation.
    pub id: AccountId,
    /// Privileges that apply to all databases.
    pub everywhere: PrivilegeSet,
}

impl AccountName {
    /// Returns the name of an incarnation's internal account.
    pub fn own(incarnation: u64) -> Self {
        Self {
            incarnation,
            id: AccountId::OWN,
            everywhere: PrivilegeSet::default(),
        }
    }

    /// Returns the name of an account for a privilege set.
    pub fn of_set(incarnation: u64, id: AccountId, set: &Grants) -> Self {
        Self {
            incarnation,
            id,
            everywhere: set.global(),
        }
    }

    /// Returns true if the account may lack CREATE TEMPORARY TABLES where the proxy needs it.
    pub(crate) fn needs_temporary_role(self) -> bool {
        self.id != AccountId::OWN && !self.everywhere.has(Privilege::CreateTemporaryTables)
    }

    /// Parses a user name. Returns `None` if it is not a proxy account.
    pub fn read(name: &str) -> Option<Self> {
        let rest = name.strip_prefix(PREFIX)?;
        let Some((incarnation, set)) = rest.split_once('_') else {
            return Some(Self::own(rest.parse().ok()?));
        };
        let letters = set.trim_start_matches(|c: char| c.is_ascii_digit());
        let n: u32 = set.strip_suffix(letters)?.parse().ok()?;
        let everywhere = match letters.split_once(EVERYWHERE_FLAG) {
            Some((_, mask)) => PrivilegeSet::from_bits(u64::from_str_radix(mask, 16).ok()?),
            None if letters.ends_with(ALL_FLAG) => PrivilegeSet::OF_DATABASES,
            None => PrivilegeSet::default(),
        };
        let rows = AccountId(n << 2);
        Some(Self {
            incarnation: incarnation.parse().ok()?,
            id: match letters.chars().next() {
                Some(DDL_FLAG) => rows.ddl(),
                Some(DEFINER_FLAG) => rows.definitions(),
                _ => rows,
            },
            everywhere,
        })
    }
}

impl std::fmt::Display for AccountName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{PREFIX}{}", self.incarnation)?;
        if self.id == AccountId::OWN {
            return Ok(());
        }
        write!(f, "_{}", self.id.0 >> 2)?;
        match self.id {
            id if id.is_definitions() => write!(f, "{DEFINER_FLAG}")?,
            id if id.is_ddl() => write!(f, "{DDL_FLAG}")?,
            _ => {}
        }
        if self.everywhere.is_empty() {
            return Ok(());
        }
        if self.everywhere == PrivilegeSet::OF_DATABASES {
            return f.write_str(ALL_FLAG);
        }
        write!(f, "{EVERYWHERE_FLAG}{:X}", self.everywhere.bits())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_names_round_trip() {
        let of = |id, allowed: &[Privilege]| AccountName {
            incarnation: 17,
            id,
            everywhere: PrivilegeSet::of(allowed),
        };
        let rows = AccountId::of_set(4);
        for (name, text) in [
            (AccountName::own(17), "shardwright_17"),
            (of(rows, &[]), "shardwright_17_5"),
            (
                of(rows, &[Privilege::Select, Privilege::Delete]),
                "shardwright_17_5g9",
            ),
            (of(rows.ddl(), &[]), "shardwright_17_5s"),
            (of(rows.ddl(), &[Privilege::Insert]), "shardwright_17_5sg2"),
            (
                of(rows.definitions(), &[Privilege::Create]),
                "shardwright_17_5vg10",
            ),
        ] {
            assert_eq!(name.to_string(), text);
            assert_eq!(AccountName::read(text), Some(name));
        }
        for other in [
            "shardwright_admin",
            "shardwright_1_x",
            "app",
            "shardwright_1_",
        ] {
            assert_eq!(AccountName::read(other), None, "{other}");
        }
    }
}
