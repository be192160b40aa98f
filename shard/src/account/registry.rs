//! Registry of this process's shard accounts: which privilege sets have one, and its credentials on each
//! shard.
//!
//! A session is assigned an account at login and when its user's privileges change, never per statement. The
//! registry wakes the task that creates accounts on the shards, which reports its progress here.

use super::AccountId;
use catalog::Grants;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// Maps privilege sets to accounts, both existing and still to be created.
#[derive(Debug, Default)]
pub struct AccountRegistry {
    known: Mutex<Inner>,
    requested: Notify,
    created: watch::Sender<usize>,
    synced_epoch: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Inner {
    ids: HashMap<Grants, AccountId>,
    /// Privilege sets by number; numbers are never reused.
    sets: BTreeMap<usize, Entry>,
    next: usize,
}

#[derive(Debug)]
struct Entry {
    set: Arc<Grants>,
    /// When this privilege set was last in use.
    used: Instant,
}

impl AccountRegistry {
    fn known(&self) -> MutexGuard<'_, Inner> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the account for a user's privileges. It may not exist on the shards yet.
    pub fn account_of(&self, grants: &Grants) -> AccountId {
        let set = &grants.for_shards();
        let mut known = self.known();
        if let Some(id) = known.ids.get(set) {
            return *id;
        }
        let n = known.next;
        known.next += 1;
        let id = AccountId::of_set(n);
        let set = Arc::new(set.clone());
        known.ids.insert((*set).clone(), id);
        let used = Instant::now();
        known.sets.insert(n, Entry { set, used });
        self.requested.notify_one();
        id
    }

    /// Returns a handle that keeps an account from being retired.
    pub fn hold(&self, id: AccountId) -> Option<Arc<Grants>> {
        let known = self.known();
        let mut sets = known.sets.iter();
        sets.find(|(n, _)| AccountId::of_set(**n) == id)
            .map(|(_, entry)| entry.set.clone())
    }

    /// Returns all known privilege sets, each with its DML account.
    pub fn all(&self) -> Vec<(AccountId, Arc<Grants>)> {
        let known = self.known();
        let sets = known.sets.iter();
        sets.map(|(n, entry)| (AccountId::of_set(*n), entry.set.clone()))
            .collect()
    }

    /// Returns the number of privilege sets ever registered.
    pub fn count(&self) -> usize {
        self.known().next
    }

    /// Removes privilege sets that have been unused for `after`; `is_used` reports current use. A set that is
    /// requested again later gets a new account.
    pub fn retire(&self, after: Duration, is_used: impl Fn(&Grants) -> bool) {
        let mut known = self.known();
        let Inner { ids, sets, .. } = &mut *known;
        sets.retain(|_, entry| {
            if is_used(&entry.set) || Arc::strong_count(&entry.set) > 1 {
                entry.used = Instant::now();
            }
            let stays = entry.used.elapsed() < after;
            if !stays {
                ids.remove(&*entry.set);
            }
            stays
        });
    }

    /// Waits until the account exists on every reachable shard. Returns false on timeout.
    pub async fn wait_created(&self, id: AccountId, within: Duration) -> bool {
        let mut created = self.created.subscribe();
        let done = created.wait_for(|n| id < AccountId::of_set(*n));
        matches!(tokio::time::timeout(within, done).await, Ok(Ok(_)))
    }

    /// Returns true if the account has been created on every reachable shard.
    pub fn is_created(&self, id: AccountId) -> bool {
        id < AccountId::of_set(*self.created.borrow())
    }

    /// Records that the first `sets` privilege sets have accounts on every reachable shard.
    pub fn mark_created(&self, sets: usize) {
        self.created.send_if_modified(|n| {
            let more = sets > *n;
            *n = sets.max(*n);
            more
        });
    }

    /// Waits until the definer accounts on every reachable shard have the users' privileges as of catalog
    /// `epoch`. Returns false on timeout.
    pub async fn wait_definers_synced(&self, epoch: u64, within: Duration) -> bool {
        self.requested.notify_one();
        let mut synced_epoch = self.synced_epoch.subscribe();
        let done = synced_epoch.wait_for(|e| *e >= epoch);
        matches!(tokio::time::timeout(within, done).await, Ok(Ok(_)))
    }

    /// Records that the definer accounts are in sync with catalog `epoch`.
    pub fn mark_definers_synced(&self, epoch: u64) {
        self.synced_epoch.send_replace(epoch);
    }

    /// Waits until a new account or a definer sync is requested.
    pub async fn wait_requested(&self) {
        self.requested.notified().await;
    }
}

/// User name and password of an account.
pub type Credentials = (Arc<str>, Arc<str>);

/// Credentials of the accounts that one incarnation has created on one shard.
#[derive(Debug)]
pub struct AccountsOnShard {
    all: RwLock<HashMap<AccountId, Credentials>>,
    origin: Instant,
    /// Microseconds from `origin` to the creation of the latest account.
    added_us: AtomicU64,
}

impl Default for AccountsOnShard {
    fn default() -> Self {
        Self {
            all: RwLock::default(),
            origin: Instant::now(),
            added_us: AtomicU64::new(0),
        }
    }
}

impl AccountsOnShard {
    /// Returns when the latest account was created. A replica that is further behind may lack its privileges.
    pub fn last_added(&self) -> Instant {
        self.origin + Duration::from_micros(self.added_us.load(Ordering::Acquire))
    }

    /// Returns the credentials of an account, if it has been created.
    pub fn get(&self, id: AccountId) -> Option<Credentials> {
        let all = self.all.read().unwrap_or_else(PoisonError::into_inner);
        all.get(&id).cloned()
    }

    /// Records a newly created account.
    pub fn put(&self, id: AccountId, credentials: Credentials) {
        let mut all = self.all.write().unwrap_or_else(PoisonError::into_inner);
        if all.get(&id) != Some(&credentials) {
            let now_us = self.origin.elapsed().as_micros() as u64;
            self.added_us.store(now_us, Ordering::Release);
        }
        all.insert(id, credentials);
    }

    /// Removes accounts that no longer exist on the shard, so that the map does not grow forever.
    pub fn retain(&self, is_there: impl Fn(AccountId) -> bool) {
        let mut all = self.all.write().unwrap_or_else(PoisonError::into_inner);
        all.retain(|id, _| is_there(*id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn equal_sets_share_an_account_and_wait_for_its_creation() {
        let book = AccountRegistry::default();
        let all = book.account_of(&Grants::everything());
        let none = book.account_of(&Grants::default());
        assert_eq!(book.account_of(&Grants::everything()), all);
        assert_ne!(all, none);
        assert_ne!(all, AccountId::OWN);
        let soon = Duration::from_millis(10);
        assert!(!book.wait_created(all, soon).await);
        book.mark_created(1);
        assert!(book.wait_created(all, soon).await);
        assert!(!book.wait_created(none, soon).await);
        book.mark_created(2);
        book.mark_created(1);
        assert!(book.wait_created(none, soon).await);
    }

    #[test]
    fn credentials_of_dropped_accounts_are_removed() {
        let logins = AccountsOnShard::default();
        let id = AccountId::of_set;
        for n in 0..3 {
            logins.put(id(n), ("u".into(), "p".into()));
        }
        logins.retain(|there| there != id(1));
        let left = [0, 1, 2].map(|n| logins.get(id(n)).is_some());
        assert_eq!(left, [true, false, true]);
    }

    #[test]
    fn unused_sets_are_retired_and_ids_not_reused() {
        let book = AccountRegistry::default();
        let all = Grants::everything();
        let none = Grants::default();
        let old_all = book.account_of(&all);
        let old_none = book.account_of(&none);
        book.retire(Duration::from_secs(60), |_| false);
        assert_eq!(book.all().len(), 2);
        book.retire(Duration::ZERO, |set| *set == all.for_shards());
        assert_eq!(book.all().len(), 0, "a zero retention expires every set");
        assert!(book.account_of(&none) != old_none && book.account_of(&all) != old_all);
        assert_eq!(book.count(), 4);
    }
}
