//! SET of the proxy's `shardwright_*` variables, which no server knows.

use crate::exec::Run;
use crate::session::client_state::ConsistentRead;
use crate::session::ddl_state::OnlineDdlMode;
use crate::session::read_planning::PlanMode;
use crate::session::{ExecError, Session};
use catalog::ReadPreference;
use errors::{SettingError, TransactionError};
use sql::set::{Assignment, SetTarget, SetValueKind};
use txn::TransactionMode;

/// The name prefix of proxy variables.
const PREFIX: &str = "shardwright_";
const MODE: &str = "shardwright_transaction_mode";
const CONSISTENT: &str = "shardwright_consistent_read";
const ONLINE_DDL: &str = "shardwright_online_ddl";
const PLAN: &str = "shardwright_query_plan";
const READS: &str = "shardwright_reads";

fn proxy_variable(a: &Assignment) -> Option<&str> {
    match &a.target {
        SetTarget::Session(name) if name.starts_with(PREFIX) => Some(name),
        _ => None,
    }
}

/// Returns true if the statement assigns a proxy variable.
pub(super) fn sets_proxy_variable(list: &[Assignment]) -> bool {
    list.iter().any(|a| proxy_variable(a).is_some())
}

/// Sets a proxy variable. It must be the only assignment, since a server might refuse the others.
pub(super) fn run(
    session: &mut Session,
    list: &[Assignment],
    run: Run<'_>,
) -> Result<(), ExecError> {
    let name = list.iter().find_map(proxy_variable).unwrap_or_default();
    let variable = name.to_string();
    let [only] = list else {
        return Err(SettingError::MixedProxyVariable { variable }.into());
    };
    if session.branches.in_transaction() && name != PLAN {
        return Err(SettingError::InTransaction.into());
    }
    let text = run.text.get(only.value.clone()).unwrap_or_default();
    let value = String::from_utf8_lossy(text);
    let value = value.trim().trim_matches(['\'', '"', '`']).to_string();
    let is_default = only.kind == SetValueKind::Default;
    let invalid = |allowed| SettingError::InvalidProxyValue {
        variable: name.to_string(),
        value: value.clone(),
        allowed,
    };
    match name {
        MODE if is_default => session.client.transactions.mode = None,
        MODE => {
            let mode = TransactionMode::named(&value);
            let mode = mode.ok_or_else(|| invalid("auto, xa, compensating or single"))?;
            if mode == TransactionMode::Xa
                && let Some(shard) = session.worker.shared.xa_risk()
            {
                return Err(TransactionError::XaUnsafe { shard }.into());
            }
            session.client.transactions.mode = Some(mode);
        }
        READS if is_default => session.client.reads.of_session = None,
        READS => {
            let chosen = ReadPreference::named(value.as_bytes())
                .ok_or_else(|| invalid("primary, replica or any"))?;
            session.client.reads.of_session = Some(chosen);
        }
        PLAN if is_default => session.client.plan_mode = PlanMode::default(),
        PLAN => {
            let mode = PlanMode::named(&value)
                .ok_or_else(|| invalid("auto, gather, broadcast or repartition"))?;
            session.client.plan_mode = mode;
        }
        ONLINE_DDL => {
            session.client.online_ddl = match &*value.to_lowercase() {
                "auto" | "default" => OnlineDdlMode::Auto,
                "postpone" => OnlineDdlMode::Postpone,
                _ => return Err(invalid("auto or postpone").into()),
            }
        }
        CONSISTENT if is_default => session.client.transactions.consistent_read = None,
        CONSISTENT => {
            let chosen = ConsistentRead::named(&value).ok_or_else(|| invalid("AUTO, ON or OFF"))?;
            session.client.transactions.consistent_read = Some(chosen);
        }
        _ => return Err(SettingError::UnknownProxyVariable { variable }.into()),
    }
    Ok(())
}
