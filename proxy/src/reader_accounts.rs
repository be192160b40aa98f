//! Shared read-only accounts for pipelined reads. Users with different privileges have different shard
//! accounts and so cannot share a pipeline. Once a second account reads a database, plain reads of only that
//! database run under an account that may do nothing else. That account has no privilege that any of its
//! users lacks, and they all share one pipeline.

use catalog::{Catalog, EffectivePrivileges};
use shard::account::{AccountId, AccountRegistry};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

#[derive(Debug, Clone, Copy)]
enum ReadBy {
    NoAccount,
    OneAccount(AccountId),
    /// Several accounts read the database, and the shared account is being created.
    CreatingShared(AccountId),
    SharedAccount(AccountId),
}

/// The accounts that read one database.
#[derive(Debug)]
pub(crate) struct Readers {
    pub database: Rc<str>,
    by: Cell<ReadBy>,
}

impl Readers {
    /// Records a read by a session with the account `own`. Returns the shared read-only account if several
    /// accounts read this database and it has been created.
    pub(crate) fn account(&self, own: AccountId, accounts: &AccountRegistry) -> Option<AccountId> {
        self.by.set(match self.by.get() {
            ReadBy::SharedAccount(account) => return Some(account),
            ReadBy::NoAccount => ReadBy::OneAccount(own),
            ReadBy::OneAccount(one) if one != own => ReadBy::CreatingShared(
                accounts.account_of(&EffectivePrivileges::reading(&self.database)),
            ),
            ReadBy::CreatingShared(account) if accounts.is_created(account) => {
                ReadBy::SharedAccount(account)
            }
            same => same,
        });
        None
    }
}

/// A worker's [`Readers`], for databases in the catalog only.
#[derive(Default)]
pub(crate) struct ReadersByDatabase(RefCell<HashMap<Rc<str>, Rc<Readers>>>);

impl ReadersByDatabase {
    pub(crate) fn of(&self, catalog: &Catalog, database: &str) -> Option<Rc<Readers>> {
        catalog.databases.get(database)?;
        let mut all = self.0.borrow_mut();
        let readers = all.entry(database.into()).or_insert_with_key(|database| {
            Rc::new(Readers {
                database: database.clone(),
                by: Cell::new(ReadBy::NoAccount),
            })
        });
        Some(readers.clone())
    }

    /// Removes the entries of dropped databases, whose shared accounts are dropped after a while.
    pub(crate) fn forget_dropped(&self, catalog: &Catalog) {
        let mut all = self.0.borrow_mut();
        all.retain(|database, _| catalog.databases.contains_key(&**database));
    }
}
