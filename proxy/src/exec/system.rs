//! System tables and commands that the proxy serves itself: account tables, virtual tables, table sizes and
//! KILL.

pub(crate) mod account_tables;
pub(crate) mod kill;
mod privilege_tables;
mod proxy_rows;
pub(crate) mod schema_tables;
pub(crate) mod server_tables;
pub(crate) mod stream_variables;
pub(crate) mod table_sizes;
pub(crate) mod table_substitution;
mod text_row;
pub(crate) mod virtual_tables;
