//! SET and SET STATEMENT: what is refused by the names of its variables. Values are a server's to judge.

use super::{Local, Plan, Read, server};
use crate::Refusal;
use crate::traits::{Traits, is_word};
use errors::{PrepareError, SettingError};
use sql::ident::name_of;
use sql::set::{Set, SetTarget};
use sql::{Op, Token, TokenKind};

/// Variables that the proxy cannot let a session change, and why.
const REFUSED: [(&str, &str); 9] = [
    ("pseudo_thread_id", "it names a connection of the server"),
    (
        "pseudo_slave_mode",
        "it changes what statements mean on one shard",
    ),
    (
        "sql_log_bin",
        "rows would be missing from the binary log of a shard",
    ),
    ("server_id", "it belongs to the server"),
    ("gtid_seq_no", "it belongs to the server"),
    ("gtid_domain_id", "it belongs to the server"),
    (
        "insert_id",
        "ids of sharded tables come from the metadata service",
    ),
    ("skip_replication", "rows would be missing on replicas"),
    ("proxy_user", "it belongs to the server"),
];
/// What text means must be the same here and there.
const CHANGE_READING: [&str; 3] = ["sql_mode", "character_set_client", "collation_connection"];
/// They would stay on a connection that others use, or end transactions past the proxy.
const KEPT_BY_CONNECTIONS: [&str; 4] = [
    "optimizer_trace",
    "profiling",
    "completion_type",
    "sql_auto_is_null",
];
/// First words of statements whose effect on the session would be taken back with the variables.
const OF_SESSION: [&[u8]; 3] = [b"SET", b"USE", b"EXECUTE"];

impl Read<'_> {
    pub(super) fn set(self, set: &Set) -> Result<Plan, Refusal> {
        self.check_assignments(set)?;
        let local = match set {
            Set::Session(list) => {
                let sets = |name: &str| {
                    list.iter()
                        .any(|a| matches!(&a.target, SetTarget::Session(n) if n == name))
                };
                refuse_fixed(sets)?;
                Local::Set(list.clone())
            }
            Set::Statement(at) => {
                self.check_head(*at)?;
                Local::SetStatement(*at)
            }
            Set::Global(list) if list.is_empty() => return Err(server::set_global()),
            Set::Global(list) => Local::SetGlobal(list.clone()),
        };
        Ok(Plan::Local(Box::new(local)))
    }

    /// Values of variables that the proxy keeps, or sets elsewhere, are computed apart: what they assign is
    /// not read back.
    fn check_assignments(self, set: &Set) -> Result<(), SettingError> {
        let is_own = |n: &str| {
            n == "autocommit" || n.starts_with("session_track_") || n.starts_with("shardwright_")
        };
        let is_apart = |(i, t): (usize, &Token)| match set {
            Set::Global(_) => true,
            Set::Statement(at) => i < *at,
            Set::Session(list) => list.iter().any(|a| {
                matches!(&a.target, SetTarget::Session(name) if is_own(name))
                    && a.value.contains(&(t.start as usize))
            }),
        };
        let assigns = |(i, t): &(usize, &Token)| {
            let next = self.tokens.get(i + 1).map(|t| t.kind);
            t.kind == TokenKind::UserVar && next == Some(TokenKind::Op(Op::Assign))
        };
        match self.tokens.iter().enumerate().filter(assigns).any(is_apart) {
            true => Err(SettingError::AssignsInValue),
            false => Ok(()),
        }
    }

    /// Looks at SET STATEMENT ... FOR, behind which token `at` begins the statement.
    fn check_head(self, at: usize) -> Result<(), Refusal> {
        let head = self.tokens.get(..at).unwrap_or(self.tokens);
        let names: Vec<String> = head.iter().filter_map(|t| name_of(self.text, *t)).collect();
        let sets = |name: &str| names.iter().any(|n| n.eq_ignore_ascii_case(name));
        let begins = |word: &[u8]| {
            self.tokens
                .get(at)
                .is_some_and(|t| is_word(self.text, *t, word))
        };
        refuse_fixed(sets)?;
        // Values are computed on a connection that is not the session's.
        let of_head = Traits::of(self.text, head);
        let has_effects = of_head.named_locks || of_head.last_insert_id || of_head.last_value;
        let only = if CHANGE_READING.into_iter().any(sets) {
            "variables that do not change how a statement is read"
        } else if KEPT_BY_CONNECTIONS.into_iter().any(sets) {
            "variables that concern the statement alone"
        } else if !self.ctx.flavor.mariadb {
            "MariaDB servers"
        } else if head.iter().any(|t| t.kind == TokenKind::Param) || has_effects {
            "variables with constant values"
        } else if OF_SESSION.into_iter().any(begins) {
            "statements other than SET, USE and EXECUTE"
        } else {
            return Ok(());
        };
        Err(PrepareError::SetStatement { only }.into())
    }
}

fn refuse_fixed(sets: impl Fn(&str) -> bool) -> Result<(), Refusal> {
    let Some((name, why)) = REFUSED.iter().find(|(name, _)| sets(name)) else {
        return Ok(());
    };
    let variable = name.to_string();
    Err(SettingError::FixedVariable { variable, why }.into())
}
