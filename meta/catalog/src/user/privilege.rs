//! MySQL's static privileges, and sets of them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

macro_rules! privileges {
    ($($variant:ident $name:literal $column:literal,)+) => {
        /// A privilege. The order is that of SHOW GRANTS.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Privilege {
            $(#[doc = $name] $variant,)+
        }

        impl Privilege {
            const LIST: &[Privilege] = &[$(Privilege::$variant),+];

            /// Returns the name in GRANT, such as `CREATE VIEW`.
            pub fn name(self) -> &'static str {
                match self {
                    $(Privilege::$variant => $name,)+
                }
            }

            /// Returns the name of the column in `mysql.user`, without `_priv`.
            pub fn column(self) -> &'static str {
                match self {
                    $(Privilege::$variant => $column,)+
                }
            }
        }
    };
}

privileges! {
    Select "SELECT" "Select",
    Insert "INSERT" "Insert",
    Update "UPDATE" "Update",
    Delete "DELETE" "Delete",
    Create "CREATE" "Create",
    Drop "DROP" "Drop",
    Reload "RELOAD" "Reload",
    Shutdown "SHUTDOWN" "Shutdown",
    Process "PROCESS" "Process",
    File "FILE" "File",
    GrantOption "GRANT OPTION" "Grant",
    References "REFERENCES" "References",
    Index "INDEX" "Index",
    Alter "ALTER" "Alter",
    ShowDatabases "SHOW DATABASES" "Show_db",
    Super "SUPER" "Super",
    CreateTemporaryTables "CREATE TEMPORARY TABLES" "Create_tmp_table",
    LockTables "LOCK TABLES" "Lock_tables",
    Execute "EXECUTE" "Execute",
    ReplicationSlave "REPLICATION SLAVE" "Repl_slave",
    ReplicationClient "REPLICATION CLIENT" "Repl_client",
    CreateView "CREATE VIEW" "Create_view",
    ShowView "SHOW VIEW" "Show_view",
    CreateRoutine "CREATE ROUTINE" "Create_routine",
    AlterRoutine "ALTER ROUTINE" "Alter_routine",
    CreateUser "CREATE USER" "Create_user",
    Event "EVENT" "Event",
    Trigger "TRIGGER" "Trigger",
    CreateTablespace "CREATE TABLESPACE" "Create_tablespace",
    DeleteHistory "DELETE HISTORY" "Delete_history",
    SlaveMonitor "SLAVE MONITOR" "Slave_monitor",
    CreateRole "CREATE ROLE" "Create_role",
    DropRole "DROP ROLE" "Drop_role",
}

use Privilege::*;

/// A set of privileges. Its text form is a list such as `SELECT, INSERT`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(try_from = "String", into = "String")]
#[schema(value_type = String)]
pub struct PrivilegeSet(u64);

impl PrivilegeSet {
    /// ALL PRIVILEGES at the global level, which excludes GRANT OPTION.
    pub const ALL: Self = Self((1 << Privilege::LIST.len()) - 1).without(Self::of(&[GrantOption]));
    /// The privileges of DML statements.
    pub const DML: Self = Self::of(&[Select, Insert, Update, Delete]);
    /// The privileges that allow a schema change.
    pub const DDL: Self = Self::of(&[
        Create,
        Drop,
        Index,
        Alter,
        CreateView,
        CreateRoutine,
        AlterRoutine,
        Event,
        Trigger,
    ]);
    /// ALL PRIVILEGES on a table.
    pub const OF_TABLES: Self = Self::DML.with(Self::of(&[
        Create,
        Drop,
        References,
        Index,
        Alter,
        CreateView,
        ShowView,
        Trigger,
        DeleteHistory,
    ]));
    /// The privileges that can be granted on a column.
    pub const OF_COLUMNS: Self = Self::of(&[Select, Insert, Update, References]);
    /// ALL PRIVILEGES on a routine.
    pub const OF_ROUTINES: Self = Self::of(&[Execute, AlterRoutine]);
    /// ALL PRIVILEGES on a database.
    pub const OF_DATABASES: Self = Self::OF_TABLES.with(Self::OF_ROUTINES).with(Self::of(&[
        CreateTemporaryTables,
        LockTables,
        CreateRoutine,
        Event,
    ]));

    /// Builds a set from a list.
    pub const fn of(mut list: &[Privilege]) -> Self {
        let mut bits = 0;
        while let [first, rest @ ..] = list {
            bits |= 1 << *first as u8;
            list = rest;
        }
        Self(bits)
    }

    /// Returns the set for the name of a privilege or for USAGE, ignoring case.
    pub fn named(name: &str) -> Option<Self> {
        let name = match &*name.to_ascii_uppercase() {
            "USAGE" => return Some(Self::default()),
            "BINLOG MONITOR" => ReplicationClient,
            "REPLICATION REPLICA" => ReplicationSlave,
            "REPLICA MONITOR" => SlaveMonitor,
            upper => *Privilege::LIST.iter().find(|p| p.name() == upper)?,
        };
        Some(name.into())
    }

    /// Returns the privileges that a server of this kind has.
    pub fn known_to(self, mariadb: bool) -> Self {
        self.without(if mariadb {
            Self::of(&[CreateRole, DropRole])
        } else {
            Self::of(&[DeleteHistory, SlaveMonitor])
        })
    }

    /// Returns true if the set contains the privilege.
    pub fn has(self, privilege: Privilege) -> bool {
        self.has_any(privilege.into())
    }

    /// Returns true if the set contains one of `others`.
    pub fn has_any(self, others: Self) -> bool {
        self.0 & others.0 != 0
    }

    /// Returns true if the set contains all of `others`.
    pub fn has_all(self, others: Self) -> bool {
        others.without(self).is_empty()
    }

    /// Returns the union.
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the privileges that are not in `other`.
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns the intersection.
    pub const fn only(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns true if the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Iterates in the order of SHOW GRANTS.
    pub fn iter(self) -> impl Iterator<Item = Privilege> {
        Privilege::LIST
            .iter()
            .copied()
            .filter(move |p| self.has(*p))
    }

    /// Returns the set as a bit mask. The bits are stable: they are part of the names of shard accounts.
    pub fn bits(self) -> u64 {
        self.0
    }

    /// The inverse of [`Self::bits`].
    pub fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns the privileges of the shorthands `read`, `write`, `ddl` and `admin`.
    fn of_shorthand(word: &str) -> Option<Self> {
        Some(match word {
            "read" => Self::of(&[Select, ShowView]),
            "write" => Self::of(&[
                Insert,
                Update,
                Delete,
                Execute,
                LockTables,
                CreateTemporaryTables,
            ]),
            "ddl" => Self::DDL.with(Self::of(&[References, ShowView])),
            "admin" | "all" => Self::ALL,
            _ => return None,
        })
    }
}

impl From<Privilege> for PrivilegeSet {
    fn from(privilege: Privilege) -> Self {
        Self::of(&[privilege])
    }
}

impl std::fmt::Display for PrivilegeSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.is_empty() {
            return f.write_str("USAGE");
        }
        f.write_str(&Vec::from_iter(self.iter().map(Privilege::name)).join(", "))
    }
}

/// A word in a privilege list that names no [`Privilege`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a privilege; use a MySQL privilege such as select, or read, write, ddl or admin"
)]
pub struct UnknownPrivilege(String);

impl std::str::FromStr for PrivilegeSet {
    type Err = UnknownPrivilege;

    fn from_str(text: &str) -> Result<Self, UnknownPrivilege> {
        text.split(',')
            .map(str::trim)
            .try_fold(Self::default(), |all, word| {
                let set = Self::of_shorthand(word).or_else(|| Self::named(word));
                Ok(all.with(set.ok_or_else(|| UnknownPrivilege(word.to_string()))?))
            })
    }
}

impl TryFrom<String> for PrivilegeSet {
    type Error = UnknownPrivilege;

    fn try_from(text: String) -> Result<Self, UnknownPrivilege> {
        text.parse()
    }
}

impl From<PrivilegeSet> for String {
    fn from(privileges: PrivilegeSet) -> String {
        privileges.to_string()
    }
}
