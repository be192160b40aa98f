//! Logins, accounts and privileges.

pub mod admin_roles;
pub mod admin_tls;
pub mod administrators;
pub mod attacks;
pub mod column_grants;
pub mod dml_audit;
mod file_modes;
mod floods;
pub mod internal_privileges;
pub mod login_options;
pub mod logins;
pub mod passwords;
pub mod privilege_fuzzing;
mod privilege_lists;
pub mod privileges;
pub mod random_grants;
mod reviewed_accounts;
pub mod revoke_in_session;
mod rotation;
pub mod shard_accounts;
pub mod shared_accounts;
pub mod users;
