//! Authentication and authorization of clients.

mod account;
pub(crate) mod handshake;
pub(crate) mod privileges;
