//! Communication with shards: requests, leased and pipelined connections, and relaying of responses.

pub(crate) mod bound_statement;
pub(crate) mod clock;
pub(crate) mod collation_weights;
pub(crate) mod cursor;
pub(crate) mod insert_id;
pub(crate) mod leased;
mod logged_change;
pub(crate) mod pipelined;
pub(crate) mod relay;
pub(crate) mod request;
pub(crate) mod row_numbers;
pub(crate) mod row_streams;
pub(crate) mod side_connections;
