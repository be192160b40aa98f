//! Tracks the accounts of this proxy on each shard, and creates them with their grants.

use crate::grants::databases;
use crate::random::random_string;
use crate::{outdated_metadata, server_ownership};
use catalog::{Catalog, Grants};
use errors::number::ER_LOCK_WAIT_TIMEOUT;
use meta_client::MetaService;
use shard::Login;
use shard::account::{
    AccountId, AccountName, AccountRegistry, AccountsOnShard, ManagementConn, ObjectGrants,
    server_grants,
};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for one round of account maintenance on a shard.
pub(super) const SHARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Accounts for a privilege set that no user has had for this long are dropped. By then their sessions use
/// other accounts, and transactions that began under them have finished.
const RETIRE_AFTER: Duration = Duration::from_secs(3600);
/// One proxy incarnation's accounts on a shard. Accounts replicate, so a new primary has them too.
#[derive(Clone)]
struct ShardAccounts {
    incarnation: u64,
    /// Password of the proxy's own account.
    password: Arc<str>,
    /// Logins of the per-privilege-set accounts.
    logins: Arc<AccountsOnShard>,
    granted: BTreeMap<AccountId, Rc<AccountGrants>>,
    /// The inputs for which nothing was missing.
    complete_for: Option<Rc<GrantInputs>>,
}

/// What the wanted accounts are derived from. Deriving them takes long with many users and databases.
struct GrantInputs {
    epoch: u64,
    privilege_sets: usize,
    databases: BTreeSet<String>,
}

impl ShardAccounts {
    /// Returns true if nothing can be missing for `inputs`, because they differ at most in their epoch.
    fn is_complete_for(&self, inputs: &GrantInputs) -> bool {
        let is_same = |known: &Rc<GrantInputs>| {
            known.privilege_sets == inputs.privilege_sets && known.databases == inputs.databases
        };
        let follows_epoch = self.granted.values().any(|grants| grants.epoch.is_some());
        !follows_epoch && self.complete_for.as_ref().is_some_and(is_same)
    }
}

/// The privileges of one account.
#[derive(Clone, PartialEq)]
struct AccountGrants {
    /// Those of its users.
    of_users: Grants,
    /// Those on the server.
    on_server: Grants,
    /// The catalog epoch, if routines or columns are among them; see [`ObjectGrants`].
    epoch: Option<u64>,
}

/// The shard accounts of this proxy process.
pub struct OwnAccounts {
    pub(super) incarnation: Cell<u64>,
    /// The privilege sets that need accounts.
    pub book: Arc<AccountRegistry>,
    shards: RefCell<HashMap<Arc<str>, ShardAccounts>>,
    /// The value of `fence_after_ms` when accounts of other proxies were last seen.
    pub(super) fence_after: Cell<Option<Duration>>,
}

impl Default for OwnAccounts {
    fn default() -> Self {
        let book = AccountRegistry::default();
        // Users from the configuration file can log in immediately.
        book.account_of(&Grants::everything());
        Self {
            incarnation: Cell::default(),
            book: Arc::new(book),
            shards: RefCell::default(),
            fence_after: Cell::default(),
        }
    }
}

impl OwnAccounts {
    /// Switches to a new incarnation, which uses new accounts.
    pub fn become_incarnation(&self, incarnation: u64) {
        self.incarnation.set(incarnation);
    }

    /// Returns the login of the proxy's own account. Falls back to `manager` while there is no incarnation,
    /// which happens if the metadata service is unreachable at startup.
    pub(crate) fn login(&self, manager: &Login) -> Result<Login, String> {
        let incarnation = self.incarnation.get();
        if incarnation == 0 {
            return Ok(manager.clone());
        }
        let on_shard = self.on_shard(manager)?;
        Ok(Login {
            user: AccountName::own(incarnation).to_string().into(),
            password: on_shard.password,
            accounts: Some(on_shard.logins),
            ..manager.clone()
        })
    }

    /// Discards the account state of a shard that has left the cluster.
    pub(crate) fn forget(&self, shard: &str) {
        self.shards.borrow_mut().remove(shard);
    }

    /// Repeats the grants on a shard's new primary, with the same passwords: a restored backup may lack some.
    pub(crate) fn verify_again(&self, shard: &str) {
        if let Some(accounts) = self.shards.borrow_mut().get_mut(shard) {
            accounts.granted.clear();
            accounts.complete_for = None;
        }
    }

    /// Returns the account state for a shard; it is empty for a new incarnation.
    fn on_shard(&self, manager: &Login) -> Result<ShardAccounts, String> {
        let mut shards = self.shards.borrow_mut();
        let incarnation = self.incarnation.get();
        let is_current = |s: &&ShardAccounts| s.incarnation == incarnation;
        if let Some(known) = shards.get(&manager.shard).filter(is_current) {
            return Ok(known.clone());
        }
        let fresh = ShardAccounts {
            incarnation,
            password: random_string()?.into(),
            logins: Arc::default(),
            granted: BTreeMap::new(),
            complete_for: None,
        };
        shards.insert(manager.shard.clone(), fresh.clone());
        Ok(fresh)
    }

    /// Lists all accounts that should exist, with their privileges.
    fn wanted(&self, inputs: &GrantInputs) -> Vec<(AccountName, AccountGrants)> {
        let incarnation = self.incarnation.get();
        let entry = |name: AccountName, set: &Grants| {
            let grants = AccountGrants {
                of_users: set.clone(),
                on_server: server_grants(name.id, set, &inputs.databases),
                epoch: set.needs_objects().then_some(inputs.epoch),
            };
            (name, grants)
        };
        let mut out = vec![entry(AccountName::own(incarnation), &Grants::default())];
        for (id, set) in self.book.all() {
            let ids = [id.ddl(), id.definitions(), id].into_iter();
            let ids = ids.filter(|id| !id.is_ddl() || set.has_ddl_privilege());
            out.extend(ids.map(|id| entry(AccountName::of_set(incarnation, id, &set), &set)));
        }
        out
    }

    /// Creates missing accounts on a shard and updates their grants.
    pub(crate) async fn ensure(
        &self,
        manager: &Login,
        catalog: &Catalog,
        meta: &dyn MetaService,
    ) -> Result<(), String> {
        if self.incarnation.get() == 0 {
            return Ok(());
        }
        let shard_accounts = self.on_shard(manager)?;
        let privilege_sets = self.book.count();
        if let Some(known) = &shard_accounts.complete_for
            && known.epoch == catalog.epoch
            && known.privilege_sets == privilege_sets
        {
            return Ok(());
        }
        let inputs = GrantInputs {
            epoch: catalog.epoch,
            privilege_sets,
            databases: databases(catalog),
        };
        let mut missing = if shard_accounts.is_complete_for(&inputs) {
            Vec::new()
        } else {
            self.wanted(&inputs)
        };
        missing.retain(|(name, wanted)| {
            let granted = shard_accounts.granted.get(&name.id);
            granted.is_none_or(|granted| **granted != *wanted)
        });
        if let Some(accounts) = self.shards.borrow_mut().get_mut(&manager.shard) {
            accounts.complete_for = missing.is_empty().then(|| Rc::new(inputs));
        }
        if missing.is_empty() {
            return Ok(());
        }
        let creation = self.make(manager, &shard_accounts, missing, meta);
        let shard = &manager.shard;
        tokio::time::timeout(SHARD_TIMEOUT, creation)
            .await
            .map_err(|_| format!("shard {shard} does not respond to its management account"))?
    }

    async fn make(
        &self,
        manager: &Login,
        shard_accounts: &ShardAccounts,
        missing: Vec<(AccountName, AccountGrants)>,
        meta: &dyn MetaService,
    ) -> Result<(), String> {
        let text = |e: shard::ShardError| e.to_string();
        let mut conn = ManagementConn::connect(manager).await.map_err(text)?;
        conn.require_writable().await.map_err(text)?;
        // The lock name is stored in the system database.
        conn.prepare_system().await.map_err(text)?;
        let catalog = meta.watch().borrow().clone();
        server_ownership::check(&mut conn, &manager.shard, &catalog).await?;
        outdated_metadata::check_shard(&mut conn, &manager.shard, meta).await?;
        if !conn.lock(shard_accounts.incarnation).await.map_err(text)? {
            return Err("another process is changing this proxy's accounts".to_string());
        }
        // Check only after locking: a process that fences the incarnation kills this connection first.
        let proxies = meta.proxies().await.map_err(|e| e.to_string())?;
        if !proxies
            .iter()
            .any(|proxy| proxy.incarnation == shard_accounts.incarnation)
        {
            return Err(format!(
                "incarnation {} is fenced",
                shard_accounts.incarnation
            ));
        }
        conn.prepare_commit_role().await.map_err(text)?;
        let objects = if missing.iter().any(|(_, wanted)| wanted.epoch.is_some()) {
            conn.object_grants().await.map_err(text)?
        } else {
            ObjectGrants::default()
        };
        'accounts: for (name, privileges) in missing {
            let granted = shard_accounts.granted.get(&name.id);
            let mut new_password = None;
            if granted.is_none() {
                let password: Arc<str> = match (name.id, shard_accounts.logins.get(name.id)) {
                    (AccountId::OWN, _) => shard_accounts.password.clone(),
                    (_, Some((_, known))) => known,
                    _ => random_string()?.into(),
                };
                conn.create(name, &password).await.map_err(text)?;
                new_password = Some(password);
            }
            for (level, set) in privileges.on_server.iter() {
                let is_lost = objects.lacks(name, &level);
                if is_lost || granted.is_none_or(|granted| granted.on_server.at(&level) != set) {
                    match conn.grant(name, &level, set).await {
                        // A locked table must not delay the other accounts. The next round retries.
                        Err(shard::ShardError::Server { err, .. })
                            if err.code == ER_LOCK_WAIT_TIMEOUT =>
                        {
                            continue 'accounts;
                        }
                        other => other.map_err(text)?,
                    }
                }
            }
            let earlier = granted.map(|granted| granted.on_server.named_databases());
            for database in &privileges.on_server.named_databases() - &earlier.unwrap_or_default() {
                conn.grant_roles(name, &database, &privileges.of_users)
                    .await
                    .map_err(text)?;
            }
            // Only now: a connection would keep the partial privileges of its login.
            if let Some(password) = new_password {
                shard_accounts
                    .logins
                    .put(name.id, (name.to_string().into(), password));
            }
            if !manager.term.has_ended()
                && let Some(now) = self.shards.borrow_mut().get_mut(&manager.shard)
            {
                now.granted.insert(name.id, Rc::new(privileges));
            }
        }
        Ok(())
    }

    /// Retires the privilege sets that nothing has held and no user has had for `RETIRE_AFTER`.
    pub(super) fn retire(&self, catalog: &Catalog) {
        let of_users = catalog
            .users
            .keys()
            .map(|key| catalog.default_privileges(key));
        let sets: HashSet<Grants> = of_users
            .chain([Grants::everything()])
            .map(|g| g.for_shards())
            .collect();
        self.book.retire(RETIRE_AFTER, |set| sets.contains(set));
    }

    /// Returns this proxy's accounts whose privilege set has been retired.
    pub(super) fn unused<'a>(
        &self,
        own: impl Iterator<Item = &'a AccountName>,
    ) -> Vec<AccountName> {
        let known: HashSet<AccountId> = self.book.all().into_iter().map(|(id, _)| id).collect();
        let is_used = |n: &&AccountName| n.id == AccountId::OWN || known.contains(&n.id.rows());
        own.filter(|n| !is_used(n)).copied().collect()
    }

    /// Forgets accounts that were dropped on a shard, so that they are recreated.
    pub(super) fn forget_missing(&self, shard: &str, existing: &[AccountName]) {
        let mut shards = self.shards.borrow_mut();
        let Some(shard_accounts) = shards.get_mut(shard) else {
            return;
        };
        let incarnation = shard_accounts.incarnation;
        let own = existing.iter().filter(|n| n.incarnation == incarnation);
        let own: HashSet<AccountId> = own.map(|n| n.id).collect();
        let exists = |id| own.contains(&id);
        if !shard_accounts.granted.keys().all(|id| exists(*id)) {
            shard_accounts.complete_for = None;
        }
        shard_accounts.granted.retain(|id, _| exists(*id));
        shard_accounts.logins.retain(exists);
    }
}
