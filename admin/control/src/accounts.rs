//! The proxy's accounts on each shard: its own account, created at startup and for every new incarnation, and
//! one account per privilege set, created when the first user with that set connects. Dropped accounts are
//! recreated, and the accounts of departed proxies are removed.

mod cleanup;
mod half_open;
mod maintenance;
mod own_accounts;

pub use maintenance::start;
pub use own_accounts::OwnAccounts;
