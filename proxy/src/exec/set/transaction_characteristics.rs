//! Transaction characteristics. SET SESSION TRANSACTION, `tx_isolation` and similar settings apply to later
//! transactions; an open transaction keeps its own, even on shards that it has not used yet.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::settings::{READ_ONLY, is_on};
use crate::session::{ExecError, Session};
use errors::SettingError;
use shard::Settings;
use sql::set::{Assignment, SetTarget};

const ISOLATION: [&str; 2] = ["tx_isolation", "transaction_isolation"];

/// Returns the variable's name if the assignment sets a transaction characteristic.
fn characteristic(a: &Assignment) -> Option<&str> {
    let SetTarget::Session(name) = &a.target else {
        return None;
    };
    Some(name.as_str()).filter(|n| ISOLATION.contains(n) || READ_ONLY.contains(n))
}

/// Moves values meant for the next transaction only out of the new settings. A session-level value overrides
/// an earlier one for the next transaction.
pub(super) fn take_next(
    client: &ClientState,
    branches: &mut Branches,
    list: &[Assignment],
    after: &mut Settings,
) -> Result<(), ExecError> {
    if branches.in_transaction() {
        let is_for_next = |a: &Assignment| a.is_unscoped && characteristic(a).is_some();
        return if list.iter().any(is_for_next) {
            Err(SettingError::InTransaction.into())
        } else {
            Ok(())
        };
    }
    let mut next = branches.next.take().unwrap_or_default();
    let set = after.clone();
    for a in list {
        if let SetTarget::Transaction {
            isolation,
            read_only,
            ..
        } = &a.target
        {
            next.isolation = next.isolation.filter(|_| isolation.is_none());
            next.read_only = next.read_only.filter(|_| read_only.is_none());
        }
        let Some(name) = characteristic(a) else {
            continue;
        };
        let value = set.get(name).filter(|_| a.is_unscoped);
        if ISOLATION.contains(&name) {
            next.isolation = value.map(level_of)
        } else {
            next.read_only = value.map(is_on)
        }
        if a.is_unscoped {
            after.restore(name, &client.settings.all);
        }
    }
    branches.next = Some(next).filter(|next| *next != Default::default());
    Ok(())
}

/// Converts an isolation level to SET TRANSACTION syntax.
fn level_of(value: &str) -> String {
    value.trim_matches('\'').replace('-', " ")
}

/// Records the open transaction's characteristics before the session's settings change.
pub(super) async fn preserve(
    session: &mut Session,
    after: &Settings,
    run: Run<'_>,
) -> Result<(), ExecError> {
    if !session.branches.in_transaction() {
        return Ok(());
    }
    let before = session.client.settings.all.clone();
    let changed = |names: [&'static str; 2]| {
        let mut names = names.into_iter();
        names.find(|n| before.get(n) != after.get(n))
    };
    let mut next = session.branches.next.clone().unwrap_or_default();
    if let Some(name) = changed(ISOLATION).filter(|_| next.isolation.is_none()) {
        let level = match before.get(name) {
            Some(level) => level.to_string(),
            None => global_value(session, name, run).await?,
        };
        next.isolation = Some(level_of(&level));
    }
    if let Some(name) = changed(READ_ONLY).filter(|_| next.read_only.is_none()) {
        next.read_only = Some(before.get(name).is_some_and(is_on));
    }
    if next != Default::default() {
        session.branches.next = Some(next);
    }
    Ok(())
}

/// Reads a variable's global value, which new sessions start with.
async fn global_value(
    session: &mut Session,
    name: &str,
    run: Run<'_>,
) -> Result<String, ExecError> {
    let shard = super::read_back::connected_shard(session, run.catalog)?;
    leased::ask(session, shard, async |conn| {
        conn.global_variable(name).await
    })
    .await
}
