//! Creates the users and roles of a leaving database on the external server, with their password hashes and
//! their privileges in that database.

use super::definers::database_owner;
use super::statements::quote_account;
use crate::ReshardError;
use crate::server::connections::Servers;
use catalog::object_move::{MoveDirection, ObjectMove, ObjectMoves};
use catalog::{Catalog, GrantLevel, Grants, PrivilegeSet, User, UserName};
use router::plan::accounts::show_grants::create_user_with_password;
use schema::routine::is_superuser;
use shard::ServerConn;
use shard::account::ManagementConn;
use sql::literal::quote_string;
use std::collections::{BTreeMap, BTreeSet};

/// The users and roles that have privileges in a leaving database.
#[derive(Default)]
pub(super) struct AccountExport {
    /// The keys of those that the external server gets, or has with the same password.
    pub copied: BTreeSet<String>,
    /// Describes each of the others, with the remedy.
    pub skipped: Vec<String>,
    /// Why the owner account of a database cannot be used, for those that somebody else can act as.
    pub unsafe_owners: BTreeMap<UserName, String>,
    /// The statements that create the missing ones. They contain password hashes.
    creates: Vec<String>,
}

/// Returns the name of a user or role on a server.
fn server_name(catalog: &Catalog, key: &str, mariadb: bool) -> UserName {
    let mut name = catalog.user_name(key);
    if mariadb && catalog.users.get(key).is_some_and(|user| user.is_role) {
        name.host.clear();
    }
    name
}

async fn is_locked(conn: &mut ServerConn, name: &UserName) -> Result<bool, ReshardError> {
    let show = format!("SHOW CREATE USER {}", quote_account(name));
    let shown = conn.rows_of(&show).await?.concat().concat();
    Ok(shown.contains(" ACCOUNT LOCK"))
}

/// Returns who would gain the privileges of an account by having it as a role on the server.
async fn members(conn: &mut ServerConn, role: &UserName) -> Result<Vec<UserName>, ReshardError> {
    let name = quote_string(&role.name);
    let host = quote_string(&role.host);
    let sql = if conn.version.contains("MariaDB") {
        // MariaDB gives every role to its creator.
        format!(
            "SELECT User, Host FROM mysql.roles_mapping WHERE Role = {name} AND {host} = '' \
             AND CONCAT(User, '@', Host) <> CURRENT_USER()"
        )
    } else {
        let mandatory = conn
            .rows_of("SELECT @@mandatory_roles")
            .await?
            .concat()
            .concat();
        let mut words = mandatory.split([',', '@']);
        if words.any(|word| word.trim_matches([' ', '`', '\'', '"']) == role.name) {
            return Ok(vec![UserName::new("PUBLIC", None)]);
        }
        format!(
            "SELECT TO_USER, TO_HOST FROM mysql.role_edges WHERE FROM_USER = {name} AND FROM_HOST = {host}"
        )
    };
    let mut members = Vec::new();
    for row in conn.rows_of(&sql).await? {
        if let [name, host] = &row[..]
            && (host.is_empty() || !is_superuser(conn, name, host).await?)
        {
            members.push(UserName {
                name: name.clone(),
                host: host.clone(),
            });
        }
    }
    Ok(members)
}

/// Returns true if an account exists, and somebody can log in as it or has it as a role.
async fn is_in_use(conn: &mut ServerConn, name: &UserName) -> Result<bool, ReshardError> {
    let sql = format!(
        "SELECT 1 FROM mysql.user WHERE User = {} AND Host = {}",
        quote_string(&name.name),
        quote_string(&name.host)
    );
    let exists = !conn.rows_of(&sql).await?.is_empty();
    Ok(exists && (!is_locked(conn, name).await? || !members(conn, name).await?.is_empty()))
}

impl AccountExport {
    /// Compares the cluster's accounts with those of the external server.
    pub(super) async fn read(
        conn: &mut ServerConn,
        catalog: &Catalog,
        moves: &ObjectMoves,
    ) -> Result<Self, ReshardError> {
        let mut export = Self::default();
        if moves.direction != MoveDirection::Leaving {
            return Ok(export);
        }
        let sql = "SELECT 1 FROM information_schema.PLUGINS WHERE PLUGIN_NAME = 'mysql_native_password' \
                   AND PLUGIN_STATUS = 'ACTIVE'";
        let has_native_plugin = !conn.rows_of(sql).await?.is_empty();
        for (key, user) in catalog.users.iter() {
            let grants = catalog.privileges_of(user, &user.roles.keys().cloned().collect());
            if !moves
                .databases
                .iter()
                .any(|database| grants.may_use(database))
            {
                continue;
            }
            let name = server_name(catalog, key, conn.version.contains("MariaDB"));
            match export.add(conn, &name, user, has_native_plugin).await? {
                Some(why) => export
                    .skipped
                    .push(format!("{name}: NOT copied: {} {why}", conn.shard)),
                None => export.copied.extend([key.clone()]),
            }
        }
        while export.skip_shared_role(conn, catalog).await? {}
        for database in &moves.databases {
            let owner = database_owner(database);
            if is_in_use(conn, &owner).await? {
                let why = format!(
                    "the definer {owner} exists on {}, and is unlocked or granted as a role (drop it there)",
                    conn.shard
                );
                export.unsafe_owners.insert(owner, why);
            }
        }
        Ok(export)
    }

    /// Skips one role that has a member on the server who is not a copy of a member in the cluster. Returns
    /// false if there is none.
    async fn skip_shared_role(
        &mut self,
        conn: &mut ServerConn,
        catalog: &Catalog,
    ) -> Result<bool, ReshardError> {
        let mariadb = conn.version.contains("MariaDB");
        for role in self.copied.clone() {
            let name = server_name(catalog, &role, mariadb);
            let mut strangers = members(conn, &name).await?;
            for (key, user) in catalog.users.iter() {
                if self.copied.contains(key) && user.roles.contains_key(&role) {
                    strangers.retain(|member| *member != server_name(catalog, key, mariadb));
                }
            }
            if let Some(stranger) = strangers.first() {
                self.skipped.push(format!(
                    "{name}: NOT copied: {} has such a role, whose member {stranger} would gain access; \
                     revoke it there, or grant the privileges yourself",
                    conn.shard
                ));
                self.copied.remove(&role);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Plans the creation of one account. Returns what prevents it, as a phrase about the server.
    async fn add(
        &mut self,
        conn: &mut ServerConn,
        name: &UserName,
        user: &User,
        has_native_plugin: bool,
    ) -> Result<Option<&'static str>, ReshardError> {
        let mariadb = conn.version.contains("MariaDB");
        let create = if user.is_role {
            format!("CREATE ROLE {}", quote_account(name))
        } else {
            create_user_with_password(name, user, mariadb)
        };
        let role_column = if mariadb { "is_role" } else { "account_locked" };
        let sql = format!(
            "SELECT {role_column}, IF(authentication_string LIKE '*%', authentication_string, \
             HEX(authentication_string)) FROM mysql.user WHERE User = {} AND Host = {}",
            quote_string(&name.name),
            quote_string(&name.host)
        );
        if let [is_role, hash] = &conn.rows_of(&sql).await?.concat()[..] {
            let is_same = if hash.is_empty() {
                is_role == "Y" && (user.is_role || user.policy.is_locked)
            } else {
                create.to_uppercase().contains(hash.as_str())
            };
            if is_same && user.policy.is_locked && !user.is_role {
                let why =
                    "has such an account, which unlike the cluster's is not locked; lock it there";
                return Ok((!is_locked(conn, name).await?).then_some(why));
            }
            let why = "has such an account, whose password may differ; drop it there, or grant the \
                       privileges yourself";
            return Ok((!is_same).then_some(why));
        }
        let has_hash = create.contains(" IDENTIFIED ")
            && (has_native_plugin || !create.contains("mysql_native_password"));
        if !has_hash && !user.is_role {
            return Ok(Some(
                "cannot use its password hash; set the password again with ALTER USER through a proxy",
            ));
        }
        self.creates.push(create);
        Ok(None)
    }
}

/// Creates the accounts on the external server, and grants their privileges on the objects that exist.
pub(super) async fn copy(
    servers: &Servers,
    catalog: &Catalog,
    moves: &ObjectMoves,
    conn: &mut ServerConn,
) -> Result<(), ReshardError> {
    let mariadb = conn.version.contains("MariaDB");
    let export = AccountExport::read(conn, catalog, moves).await?;
    for create in &export.creates {
        conn.run(create).await?;
    }
    let quoted = |key: &String| quote_account(&server_name(catalog, key, mariadb));
    let is_copied = |key: &&String| export.copied.contains(*key);
    let mut grantees = Vec::new();
    for (key, user) in catalog.users.iter().filter(|(key, _)| is_copied(key)) {
        let account = quoted(key);
        for (role, is_admin) in user.roles.iter().filter(|(role, _)| is_copied(role)) {
            let option = if *is_admin { " WITH ADMIN OPTION" } else { "" };
            conn.run(&format!("GRANT {} TO {account}{option}", quoted(role)))
                .await?;
        }
        let roles =
            Vec::from_iter(user.default_roles.iter().filter(is_copied).map(quoted)).join(", ");
        if !roles.is_empty() {
            let preposition = if mariadb { "FOR" } else { "TO" };
            conn.run(&format!("SET DEFAULT ROLE {roles} {preposition} {account}"))
                .await?;
        }
        for database in &moves.databases {
            grantees.push((account.clone(), within(&user.grants(), database)));
        }
    }
    for database in &moves.databases {
        let owner = database_owner(database);
        if moves
            .objects
            .iter()
            .filter_map(ObjectMove::moved)
            .any(|object| object.definer == owner)
        {
            if let Some(why) = export.unsafe_owners.get(&owner) {
                return Err(ReshardError::new(why.clone()));
            }
            let account = quote_account(&owner);
            conn.run(&format!("CREATE USER IF NOT EXISTS {account} ACCOUNT LOCK"))
                .await?;
            grantees.push((account, within(&Grants::everything(), database)));
        }
    }
    let mut manager = ManagementConn::connect(&servers.login(moves.external)?).await?;
    for (account, grants) in grantees {
        for (level, privileges) in grants.iter() {
            manager
                .grant_to(&account, &level, privileges.known_to(mariadb))
                .await?;
        }
    }
    Ok(())
}

/// Restricts grants to one database: the server's other databases are not the cluster's.
fn within(grants: &Grants, database: &str) -> Grants {
    let whole = GrantLevel::Database(database.to_string());
    let inside = grants
        .iter()
        .filter(|(level, _)| level.database() == Some(database));
    let all = inside.chain([(whole, grants.on_database(database))]);
    all.map(|(level, privileges)| (level, privileges.only(PrivilegeSet::OF_DATABASES)))
        .collect()
}
