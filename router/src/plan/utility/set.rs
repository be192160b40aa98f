//! Plans SET and SET STATEMENT. Variables are refused by name only; a server validates the values.

use crate::Refusal;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::is_word;
use crate::plan::{Local, Plan, Planner};
use errors::{AdminError, PrepareError, SettingError};
use sql::ident::name_of;
use sql::set::{Set, SetTarget};
use sql::{Op, Token, TokenKind};

/// Variables that a session may not set, each with the reason.
const REFUSED: [(&str, &str); 9] = [
    ("pseudo_thread_id", "it identifies a server connection"),
    (
        "pseudo_slave_mode",
        "it changes the meaning of statements on one shard",
    ),
    (
        "sql_log_bin",
        "rows would be missing from the binary log of a shard",
    ),
    ("server_id", "it is specific to each server"),
    ("gtid_seq_no", "it is specific to each server"),
    ("gtid_domain_id", "it is specific to each server"),
    (
        "insert_id",
        "ids of sharded tables come from the metadata service",
    ),
    ("skip_replication", "rows would be missing on replicas"),
    ("proxy_user", "it is specific to each server"),
];
/// Variables that affect parsing. The proxy and the shard must read a statement in the same way.
const AFFECT_PARSING: [&str; 3] = ["sql_mode", "character_set_client", "collation_connection"];
/// Variables whose effects would remain on a shared connection, or end transactions without the proxy
/// knowing.
const AFFECT_CONNECTION: [&str; 4] = [
    "optimizer_trace",
    "profiling",
    "completion_type",
    "sql_auto_is_null",
];
/// First keywords of statements whose effect on the session would be reverted with the variables.
const SESSION_STATEMENTS: [&[u8]; 3] = [b"SET", b"USE", b"EXECUTE"];

impl Planner<'_> {
    pub(crate) fn set(self, set: &Set) -> Result<Plan, Refusal> {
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
            Set::Global(list) if list.is_empty() => return Err(AdminError::SetGlobal.into()),
            Set::Global(list) => Local::SetGlobal(list.clone()),
        };
        Ok(Plan::Local(Box::new(local)))
    }

    /// Refuses `@x := ...` in the value of a variable that the proxy maintains or sets elsewhere. Such values
    /// are evaluated separately, and their assignments are not read back.
    fn check_assignments(self, set: &Set) -> Result<(), SettingError> {
        let is_proxy_variable = |n: &str| {
            n == "autocommit" || n.starts_with("session_track_") || n.starts_with("shardwright_")
        };
        let is_evaluated_separately = |(i, t): (usize, &Token)| match set {
            Set::Global(_) => true,
            Set::Statement(at) => i < *at,
            Set::Session(list) => list.iter().any(|a| {
                matches!(&a.target, SetTarget::Session(name) if is_proxy_variable(name))
                    && a.value.contains(&(t.start as usize))
            }),
        };
        let assigns = |(i, t): &(usize, &Token)| {
            let next = self.tokens.get(i + 1).map(|t| t.kind);
            t.kind == TokenKind::UserVar && next == Some(TokenKind::Op(Op::Assign))
        };
        if self
            .tokens
            .iter()
            .enumerate()
            .filter(assigns)
            .any(is_evaluated_separately)
        {
            Err(SettingError::NestedAssignment)
        } else {
            Ok(())
        }
    }

    /// True if the statement at token `at` is `SET TRANSACTION`, or `SET SESSION` without the variables for
    /// which `is_reverted` holds. MariaDB's JDBC driver puts its timeout before these too.
    fn sets_other_variable(self, at: usize, is_reverted: impl Fn(&str) -> bool) -> bool {
        let mut inner = self.cursor().at(at);
        let rest = self.tokens.iter().skip(at + 1);
        let mut names = rest.filter_map(|t| name_of(self.text, *t));
        inner.eat("SET")
            && inner.is_any(&["SESSION", "TRANSACTION"])
            && !self.tokens.iter().any(|t| t.kind == TokenKind::SysVar)
            && !names.any(|name| is_reverted(&name))
    }

    /// Checks the variable list of SET STATEMENT ... FOR. The inner statement starts at token `at`.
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
        // The values are evaluated on a connection other than the session's.
        let head_flags = StatementFlags::of(self.text, head);
        let has_effects =
            head_flags.named_locks || head_flags.last_insert_id || head_flags.last_value;
        let only = if AFFECT_PARSING.into_iter().any(sets) {
            "variables that do not affect how a statement is parsed"
        } else if AFFECT_CONNECTION.into_iter().any(sets) {
            "variables that affect only that statement"
        } else if !self.ctx.flavor.mariadb {
            "MariaDB servers"
        } else if head.iter().any(|t| t.kind == TokenKind::Param) || has_effects {
            "variables with constant values"
        } else if SESSION_STATEMENTS.into_iter().any(begins) && !self.sets_other_variable(at, sets)
        {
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
