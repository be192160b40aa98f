//! Chooses the account that a stored object runs as after the move. It may do no more with the moving
//! tables than the old one, and objects that use other tables do not move.

use super::cluster_rules::managed_definer;
use super::statements::quote_account;
use crate::ReshardError;
use catalog::object_move::{ObjectDefinition, ObjectMoves};
use catalog::{Catalog, GrantLevel, PrivilegeSet, UserName};
use schema::routine::is_superuser;
use shard::account::Definer;
use shard::{HeldPrivileges, ServerConn, ShardError};
use std::collections::BTreeSet;

/// MySQL's limit for user names.
const USER_CHARS_MAX: usize = 32;

/// The new definer, or why there is none.
pub(super) type DefinerChoice = Result<UserName, String>;

/// Returns the locked account that defines the superusers' objects of a database on an external server.
pub(super) fn database_owner(database: &str) -> UserName {
    let name = String::from_iter(format!("definer_{database}").chars().take(USER_CHARS_MAX));
    UserName::new(&name, Some("localhost"))
}

/// Chooses the definer on an external server, which gets the users with the keys `copied`.
pub(super) async fn on_external(
    source: &mut ServerConn,
    catalog: &Catalog,
    copied: &BTreeSet<String>,
    object: &ObjectDefinition,
) -> Result<DefinerChoice, ReshardError> {
    let old = &object.definer;
    let definer = match managed_definer(object) {
        Some(definer) => definer,
        None => Definer {
            user: old.key(),
            from_config: is_superuser(source, &old.name, &old.host).await?,
        },
    };
    let user = &definer.user;
    Ok(
        if definer.from_config || catalog.default_privileges(user).is_superuser() {
            Ok(database_owner(&object.name.database))
        } else if copied.contains(user) {
            Ok(catalog.user_name(user))
        } else {
            Err(format!(
                "its definer {user} is not copied to the external server"
            ))
        },
    )
}

/// Chooses the definer account on the shards.
pub(super) async fn on_shards(
    source: &mut ServerConn,
    catalog: &Catalog,
    moves: &ObjectMoves,
    old: &UserName,
) -> Result<DefinerChoice, ReshardError> {
    let account =
        |user, from_config| catalog.user_name(&Definer { user, from_config }.account_name());
    if is_superuser(source, &old.name, &old.host).await? {
        return Ok(Ok(account(old.name.clone(), true)));
    }
    let Some(user) = catalog.user(old) else {
        return Ok(Err(format!(
            "its definer {old} is not a user of the cluster (run shardctl database import with --users)"
        )));
    };
    let mut show = format!("SHOW GRANTS FOR {}", quote_account(old));
    // MariaDB does not activate the roles of a definer.
    if !user.default_roles.is_empty() && !source.version.contains("MariaDB") {
        let roles = user
            .default_roles
            .iter()
            .map(|role| quote_account(&catalog.user_name(role)));
        show = format!("{show} USING {}", Vec::from_iter(roles).join(", "));
    }
    let held = match source.rows_of(&show).await {
        Err(ShardError::Server { err, .. }) => {
            return Ok(Err(format!(
                "the privileges of its definer {old} are unknown ({})",
                err.message
            )));
        }
        rows => HeldPrivileges::parse(&rows?.concat()),
    };
    let grants = catalog.default_privileges(&old.key());
    for name in catalog
        .tables
        .keys()
        .filter(|name| moves.databases.contains(&name.database))
    {
        let granted = grants
            .on(&GrantLevel::Table(name.clone()))
            .only(PrivilegeSet::DML);
        for privilege in granted.iter().map(|privilege| privilege.name()) {
            if !held.has_on(privilege, &name.database, Some(&name.table)) {
                return Ok(Err(format!(
                    "its definer {old} would gain {privilege} on {name} (revoke that in the cluster)"
                )));
            }
        }
    }
    Ok(Ok(account(old.key(), false)))
}
