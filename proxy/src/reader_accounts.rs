//! Shared read-only accounts for pipelined reads. Users with different privileges have different shard
//! accounts and so cannot share a pipeline. Once a second account reads a database, plain reads of only that
//! database run under an account that may do nothing else; likewise for a table. That account has no
//! privilege that any of its users lacks, and they all share one pipeline.

use catalog::{Catalog, GrantLevel, Grants};
use shard::account::{AccountId, AccountRegistry};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

#[derive(Debug, Clone, Copy)]
enum ReadBy {
    NoAccount,
    OneAccount(AccountId),
    /// Several accounts read the database, and the shared account is being created.
    CreatingShared(AccountId),
    SharedAccount(AccountId),
}

/// The accounts that read one database or table.
#[derive(Debug)]
pub(crate) struct Readers {
    pub database: Rc<str>,
    /// What the shared account may read.
    pub level: GrantLevel,
    by: Cell<ReadBy>,
    /// Keeps the shared account from being retired.
    hold: OnceCell<Option<Arc<Grants>>>,
}

impl Readers {
    /// Records a read by a session with the account `own`. Returns the shared read-only account if several
    /// accounts read this database and it has been created.
    pub(crate) fn account(&self, own: AccountId, accounts: &AccountRegistry) -> Option<AccountId> {
        self.by.set(match self.by.get() {
            ReadBy::SharedAccount(account) => return Some(account),
            ReadBy::NoAccount => ReadBy::OneAccount(own),
            ReadBy::OneAccount(one) if one != own => {
                let shared = accounts.account_of(&Grants::reading(self.level.clone()));
                self.hold.get_or_init(|| accounts.hold(shared));
                ReadBy::CreatingShared(shared)
            }
            ReadBy::CreatingShared(account) if accounts.is_created(account) => {
                ReadBy::SharedAccount(account)
            }
            same => same,
        });
        None
    }
}

/// A worker's [`Readers`], for databases and tables in the catalog only.
#[derive(Default)]
pub(crate) struct ReadersByLevel(RefCell<BTreeMap<GrantLevel, Rc<Readers>>>);

fn exists(catalog: &Catalog, level: &GrantLevel) -> bool {
    match level {
        GrantLevel::Database(database) => catalog.databases.contains_key(database),
        // A view may need the reader's privileges on other tables.
        GrantLevel::Table(name) => catalog
            .tables
            .get(name)
            .is_some_and(|table| !table.is_view()),
        _ => false,
    }
}

impl ReadersByLevel {
    pub(crate) fn of(&self, catalog: &Catalog, level: GrantLevel) -> Option<Rc<Readers>> {
        let database = level.database().filter(|_| exists(catalog, &level))?.into();
        let mut all = self.0.borrow_mut();
        let readers = all.entry(level).or_insert_with_key(|level| {
            let level = level.clone();
            let by = Cell::new(ReadBy::NoAccount);
            Rc::new(Readers {
                database,
                level,
                by,
                hold: OnceCell::new(),
            })
        });
        Some(readers.clone())
    }

    /// Removes the entries of dropped objects, whose shared accounts are dropped after a while.
    pub(crate) fn forget_dropped(&self, catalog: &Catalog) {
        self.0
            .borrow_mut()
            .retain(|level, _| exists(catalog, level));
    }
}
