//! Lexing and parsing of MySQL and MariaDB SQL: tokens, digests, statement kinds and Shardwright's own
//! clauses.
//!
//! No I/O. One lexer feeds the digest, the hand-written parsers (transactions, SET, DDL, INSERT)
//! and, through [`parse`], the sqlparser crate, whose own tokenizer is not used. SQL is never printed from an
//! AST: rewrites are spliced into the original text.

pub mod account;
pub mod budget;
pub mod cursor;
pub mod ddl;
pub mod decode_call;
pub mod diagnostics;
pub mod digest;
pub mod hint;
pub mod ident;
pub mod insert;
pub mod json_document;
pub mod kill;
pub mod lexer;
pub mod literal;
pub mod load_data;
pub mod lock_tables;
pub mod mode;
pub mod name_case;
pub mod outline;
pub mod parameters;
pub mod parse;
pub mod resolve_transaction;
pub mod set;
pub mod shard_by;
pub mod show;
pub mod shown_table;
pub mod splice;
pub mod split;
pub mod statement;
pub mod status_counter;
pub mod transaction;
pub mod user_variable;

pub use ident::ObjectName;
pub use lexer::{LexError, Lexed, Op, Token, TokenKind};
pub use mode::{Flavor, LexMode, NonAscii};
pub use outline::{Outline, TokenRange};
pub use statement::{Statement, classify};
