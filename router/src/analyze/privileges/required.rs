//! The privileges that a statement requires, and their comparison with a user's grants.

use catalog::routine::RoutineId;
use catalog::{GrantLevel, Grants, Privilege, PrivilegeSet, TableName, UserName};
use errors::{ClientError, PrivilegeError};
use sql::budget;

/// One privilege that a statement requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequiredPrivilege {
    /// One of these privileges at a level or above.
    On(PrivilegeSet, GrantLevel),
    /// For a table that is not in the catalog: the privilege anywhere in its database, or that to create
    /// temporary tables.
    Within(Privilege, TableName),
    /// Any privilege in a database, which allows listing its objects.
    Enter(String),
    /// A global privilege, and the operation that needs it.
    Global(Privilege, &'static str),
    /// ALL PRIVILEGES on `*.*`; holds the operation that needs it.
    Superuser(&'static str),
}

impl RequiredPrivilege {
    /// Returns true if `grants` include this privilege.
    pub fn is_held(&self, grants: &Grants) -> bool {
        match self {
            Self::On(any_of, level) => grants.on(level).has_any(*any_of),
            Self::Within(privilege, table) => {
                let any_of = PrivilegeSet::of(&[*privilege, Privilege::CreateTemporaryTables]);
                grants.within(&table.database).has_any(any_of)
            }
            Self::Enter(database) => grants.may_use(database),
            Self::Global(privilege, _) => grants.global().has(*privilege),
            Self::Superuser(_) => grants.is_superuser(),
        }
    }

    /// Returns the table, if `grants` have this privilege only on some of its columns.
    fn held_on_columns(&self, grants: &Grants) -> Option<&TableName> {
        let Self::On(any_of, GrantLevel::Table(table)) = self else {
            return None;
        };
        (grants.on_columns(table).has_any(*any_of) && !self.is_held(grants)).then_some(table)
    }

    /// Returns a server's error for a user who lacks this privilege.
    pub fn error(&self, user: &UserName) -> ClientError {
        let global = |privilege, what: &str| PrivilegeError::GlobalPrivilegeDenied {
            privilege,
            what: what.into(),
        };
        match self {
            Self::On(any_of, level) => denied(
                user,
                any_of.iter().next().unwrap_or(Privilege::Select),
                level,
            ),
            Self::Within(privilege, table) => {
                denied(user, *privilege, &GrantLevel::Table(table.clone()))
            }
            Self::Enter(database) => denied(
                user,
                Privilege::Select,
                &GrantLevel::Database(database.clone()),
            ),
            Self::Global(privilege, what) => global(privilege.name(), what).into(),
            Self::Superuser(what) => global("ALL PRIVILEGES", what).into(),
        }
    }
}

/// Returns a server's error for a user who lacks a privilege at a level.
pub fn denied(user: &UserName, privilege: Privilege, level: &GrantLevel) -> ClientError {
    let account = user.to_string();
    let privilege = privilege.name();
    let error = match level {
        GrantLevel::Global => PrivilegeError::GlobalPrivilegeDenied {
            privilege,
            what: "this statement".into(),
        },
        GrantLevel::Database(name) => PrivilegeError::DatabaseAccessDenied {
            account,
            database: name.clone(),
        },
        GrantLevel::Pattern(pattern) => PrivilegeError::DatabaseAccessDenied {
            account,
            database: pattern.as_str().to_string(),
        },
        GrantLevel::Table(name) | GrantLevel::Column(name, _) => PrivilegeError::CommandDenied {
            privilege,
            account,
            table: name.to_string(),
        },
        GrantLevel::Routine(id) => PrivilegeError::RoutineDenied {
            privilege,
            account,
            routine: id.name.to_string(),
        },
    };
    error.into()
}

/// All privileges that a statement requires.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequiredPrivileges {
    pub(super) certain: Vec<RequiredPrivilege>,
    possible: Vec<RequiredPrivilege>,
    /// True if a privilege on any column stands for that on its table, because a shard checks the columns.
    pub(super) accepts_columns: bool,
    /// True if a session whose password has expired may run the statement.
    pub allows_expired_password: bool,
}

impl RequiredPrivileges {
    pub(super) fn require(&mut self, need: RequiredPrivilege) {
        budget::spend(self.certain.len());
        if !self.certain.contains(&need) {
            self.certain.push(need);
        }
    }

    pub(super) fn may_require(&mut self, need: RequiredPrivilege) {
        budget::spend(self.certain.len() + self.possible.len());
        if !self.possible.contains(&need) && !self.certain.contains(&need) {
            self.possible.push(need);
        }
    }

    fn all(&self) -> impl Iterator<Item = &RequiredPrivilege> {
        self.certain.iter().chain(&self.possible)
    }

    fn is_met(&self, need: &RequiredPrivilege, grants: &Grants) -> bool {
        need.is_held(grants) || self.accepts_columns && need.held_on_columns(grants).is_some()
    }

    /// The tables for which the statement may rely on column privileges, which only a shard can check.
    pub fn column_tables(&self, grants: &Grants) -> Vec<&TableName> {
        self.all()
            .filter_map(|need| need.held_on_columns(grants))
            .collect()
    }

    /// The first privilege that the statement certainly requires and `grants` lack.
    pub fn missing(&self, grants: &Grants) -> Option<&RequiredPrivilege> {
        self.certain.iter().find(|need| !self.is_met(need, grants))
    }

    /// The first privilege that the statement may require and `grants` lack.
    pub fn possibly_missing(&self, grants: &Grants) -> Option<&RequiredPrivilege> {
        self.all().find(|need| !self.is_met(need, grants))
    }

    /// The tables, if the statement certainly requires only SELECT on tables.
    pub fn only_reading(&self) -> Option<Vec<&TableName>> {
        let each = self.certain.iter().map(|need| match need {
            RequiredPrivilege::On(set, GrantLevel::Table(table))
                if *set == Privilege::Select.into() =>
            {
                Some(table)
            }
            _ => None,
        });
        each.collect()
    }

    /// True if the statement may require a privilege in another database.
    pub fn may_leave(&self, database: &str) -> bool {
        let is_inside = |need: &RequiredPrivilege| match need {
            RequiredPrivilege::On(_, level) => level.database() == Some(database),
            _ => false,
        };
        !self.all().all(is_inside)
    }

    /// The first table that the statement may write.
    pub fn written_table(&self) -> Option<&TableName> {
        let writes = PrivilegeSet::DML.without(Privilege::Select.into());
        self.all().find_map(|need| match need {
            RequiredPrivilege::On(set, GrantLevel::Table(table)) if writes.has_all(*set) => {
                Some(table)
            }
            _ => None,
        })
    }

    /// The stored routines that the statement names.
    pub fn routines(&self) -> impl Iterator<Item = &RoutineId> {
        self.all().filter_map(|need| match need {
            RequiredPrivilege::On(_, GrantLevel::Routine(id)) => Some(id),
            _ => None,
        })
    }

    /// True if the statement calls a stored routine.
    pub fn calls_routines(&self) -> bool {
        self.routines().next().is_some()
    }

    /// The privileges that a DDL statement requires if its tables turn out to be temporary.
    pub fn of_temporary_tables(&self) -> Self {
        let lesser = |need: &RequiredPrivilege| match need {
            RequiredPrivilege::On(set, GrantLevel::Table(table)) if !set.has(Privilege::Select) => {
                let database = GrantLevel::Database(table.database.clone());
                RequiredPrivilege::On(Privilege::CreateTemporaryTables.into(), database)
            }
            other => other.clone(),
        };
        Self {
            certain: self.certain.iter().map(lesser).collect(),
            ..self.clone()
        }
    }
}
