//! Logins, accounts and privileges.

pub mod admin_roles;
pub mod admin_tls;
pub mod attacks;
pub mod logins;
pub mod privilege_fuzzing;
pub mod privileges;
pub mod shard_accounts;
pub mod shared_accounts;
pub mod users;
