//! Who reads which database in pipelines. Users with different rights have different accounts, and so could
//! share no pipeline. Once a second account reads a database, plain reads of it alone run on an account that
//! may do nothing else: fewer rights than any of its users has, and one pipeline for all of them.

use catalog::{Catalog, RightsSet};
use shard::account::{AccountBook, AccountId};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

#[derive(Debug, Clone, Copy)]
enum ReadBy {
    NoAccount,
    OneAccount(AccountId),
    /// Several, and the account for all of them is being made.
    SeveralApart(AccountId),
    SeveralTogether(AccountId),
}

/// The accounts that read one database.
#[derive(Debug)]
pub(crate) struct Readers {
    pub database: Rc<str>,
    by: Cell<ReadBy>,
}

impl Readers {
    /// Notes a read by a session with the account `own`. The account that only reads this database, if
    /// several do and it is there.
    pub(crate) fn account(&self, own: AccountId, book: &AccountBook) -> Option<AccountId> {
        self.by.set(match self.by.get() {
            ReadBy::SeveralTogether(account) => return Some(account),
            ReadBy::NoAccount => ReadBy::OneAccount(own),
            ReadBy::OneAccount(one) if one != own => {
                ReadBy::SeveralApart(book.account_of(&RightsSet::reading(&self.database)))
            }
            ReadBy::SeveralApart(account) if book.is_made(account) => {
                ReadBy::SeveralTogether(account)
            }
            same => same,
        });
        None
    }
}

/// Those of a worker, for databases of the catalog alone.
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

    /// The account of a database that is dropped is ended after a while.
    pub(crate) fn forget_dropped(&self, catalog: &Catalog) {
        let mut all = self.0.borrow_mut();
        all.retain(|database, _| catalog.databases.contains_key(&**database));
    }
}
