//! The syntax of the allow-list. The parser knows little on purpose: what it does not know stays a range of
//! tokens, so that no clause can be overlooked. The dialect shard validates every statement.

mod expression;
mod parser;
mod statement;
mod tree;

pub(crate) use parser::Parser;
pub use statement::{parse, simple_rows};
pub use tree::*;
