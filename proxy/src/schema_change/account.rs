//! Account management: CREATE USER, GRANT and related statements. They change the users in the catalog and
//! return once every proxy has the change.

use super::context::{DdlResponse, response_of};
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::transaction::control;
use crate::session::client_state::ClientState;
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::Worker;
use catalog::routine::{RoutineId, RoutineKind};
use catalog::user::{AccountAction, AccountChange};
use catalog::{Command, GrantLevel, Verifiers};
use errors::{LoginError, PrivilegeError};
use router::plan::accounts::{AccountPlan, AccountSession, chosen_roles};
use sql::ObjectName;
use sql::account::{AccountStatement, RoleChoice, Secret};
use wire::password::PASSWORD_BYTES_MAX;

/// Commits the open transaction, then executes an account management statement.
pub(crate) async fn run(
    session: &mut Session,
    statement: &AccountStatement,
    run: Run<'_>,
) -> ExecResult {
    if let AccountStatement::SetRole(choice) = statement {
        set_role(&session.worker, &mut session.client, choice).await?;
        return Ok(DdlResponse::default().send(session, run));
    }
    if !matches!(statement, AccountStatement::Unsupported(_)) {
        control::commit_all(session).await?;
    }
    let plan = plan(&session.worker, &session.client, statement).await?;
    for change in &plan.changes {
        check(session, change).await?;
    }
    let mut response = DdlResponse::default();
    plan.notes.iter().for_each(|note| response.notes.note(note));
    for warning in &plan.warnings {
        response
            .notes
            .warn(warning.code().number, warning.to_string());
    }
    response
        .notes
        .add(change_accounts(session, plan.changes).await?);
    Ok(response.send(session, run))
}

async fn set_role(
    worker: &Worker,
    client: &mut ClientState,
    choice: &RoleChoice,
) -> Result<(), ExecError> {
    let catalog = worker.catalog();
    let account = client.user.account();
    let user = catalog
        .user(&account)
        .filter(|_| client.user.is_catalog_user());
    let roles = chosen_roles(&account, user, choice, worker.flavor.get().mariadb)?;
    client.access.set_roles(roles);
    client.account_epoch = None;
    client.refresh_account(worker).await;
    Ok(())
}

async fn plan(
    worker: &Worker,
    client: &ClientState,
    statement: &AccountStatement,
) -> Result<AccountPlan, ExecError> {
    // Hashing is expensive, so a statement must first pass with placeholders.
    if statement.secrets().next().is_some() {
        let placeholder = verifiers(&Secret::Password(String::new())).await?;
        plan_with(worker, client, statement, &|secret| match secret {
            Secret::Hash(hash) => Verifiers(vec![hash.clone()]),
            Secret::Password(_) => placeholder.clone(),
        })?;
    }
    let mut hashed = Vec::new();
    for secret in statement.secrets() {
        hashed.push((secret, verifiers(secret).await?));
    }
    plan_with(worker, client, statement, &|secret| {
        let found = hashed.iter().find(|(known, _)| *known == secret);
        found.map_or(Verifiers(Vec::new()), |(_, verifiers)| verifiers.clone())
    })
}

fn plan_with(
    worker: &Worker,
    client: &ClientState,
    statement: &AccountStatement,
    verifiers: &dyn Fn(&Secret) -> Verifiers,
) -> Result<AccountPlan, ExecError> {
    let catalog = worker.catalog();
    let account_session = AccountSession {
        user: &client.user.account(),
        privileges: &*client.privileges(&catalog)?,
        database: client.database.name(),
        mariadb: worker.flavor.get().mariadb,
        now_ms: meta_client::clock::now_ms(),
        allows_missing_objects: false,
        verifiers,
    };
    let mut plan = AccountPlan::new(&catalog);
    plan.add(&account_session, statement)?;
    Ok(plan)
}

/// Checks what the catalog does not know: the users of the configuration file, and which routines exist.
async fn check(session: &mut Session, change: &AccountChange) -> Result<(), ExecError> {
    let (user, is_drop) = match &change.action {
        AccountAction::Rename(to) => (&to.name, false),
        action => (&change.account.name, *action == AccountAction::Drop),
    };
    // A catalog user of the same name is unusable at this proxy, but may be dropped.
    if session.worker.shared.users.is_config_user(user) && !is_drop {
        return Err(PrivilegeError::ConfigFileUser { user: user.clone() }.into());
    }
    let AccountAction::Grant(GrantLevel::Routine(id), _) = &change.action else {
        return Ok(());
    };
    let shard = session
        .worker
        .catalog()
        .default_shard(Some(&id.name.database));
    let shard = shard.ok_or_else(router::plan::no_shards)?;
    if leased::ask(session, shard, async |conn| conn.has_routine(id).await).await? {
        return Ok(());
    }
    let routine = id.to_string();
    Err(PrivilegeError::GrantOnMissingRoutine { routine }.into())
}

/// After DROP PROCEDURE or DROP FUNCTION, revokes the privileges on the routine, as a server does.
pub(crate) async fn revoke_on_dropped_routine(
    session: &mut Session,
    name: &ObjectName,
    run: Run<'_>,
) {
    let mut c = run.cursor(&session.client);
    let kind = match c
        .eat("DROP")
        .then(|| c.eat_one(&["PROCEDURE", "FUNCTION"]))
        .flatten()
    {
        Some("PROCEDURE") => RoutineKind::Procedure,
        Some(_) => RoutineKind::Function,
        None => return,
    };
    let database = name
        .database
        .as_deref()
        .or(session.client.database.name())
        .unwrap_or_default();
    let level = GrantLevel::Routine(RoutineId::new(kind, database, &name.name));
    let catalog = session.worker.catalog();
    let revoke = |(key, user): (&String, &catalog::User)| {
        let held = Some(user.grants().at(&level)).filter(|held| !held.is_empty())?;
        Some(AccountChange {
            account: user.name(key),
            action: AccountAction::Revoke(level.clone(), held),
        })
    };
    let changes = catalog.users.iter().filter_map(revoke).collect();
    if change_accounts(session, changes).await.is_err() {
        tracing::warn!(%level, "cannot revoke the privileges on a dropped routine; run REVOKE");
    }
}

/// Applies changes, and waits until every proxy and the definer accounts have them. Returns the warnings.
async fn change_accounts(
    session: &mut Session,
    changes: Vec<AccountChange>,
) -> Result<Diagnostics, ExecError> {
    if changes.is_empty() {
        return Ok(Diagnostics::default());
    }
    let shared = session.worker.shared.clone();
    let mut are_definers_synced = true;
    let mut response = response_of(session, async |cx| {
        let epoch = cx.propose(Command::Accounts(changes)).await?.epoch;
        let accounts = &shared.directory.accounts;
        are_definers_synced = accounts
            .wait_definers_synced(epoch, shared.pool.wait_ms.millis())
            .await;
        cx.await_propagation(epoch).await;
        Ok(())
    })
    .await?;
    if !are_definers_synced {
        let text =
            "views and routines defined by these users may briefly keep their previous privileges";
        response.notes.add_warning(text.to_string());
    }
    Ok(response.notes)
}

/// Computes the password verifiers that the catalog stores. Hashing takes milliseconds of CPU, so it runs off
/// the worker thread.
async fn verifiers(secret: &Secret) -> Result<Verifiers, ExecError> {
    let password = match secret {
        Secret::Hash(hash) => return Ok(Verifiers(vec![hash.clone()])),
        Secret::Password(password) if password.len() > PASSWORD_BYTES_MAX => {
            let max = PASSWORD_BYTES_MAX;
            return Err(LoginError::PasswordTooLong { max }.into());
        }
        Secret::Password(password) => password.clone(),
    };
    let hashed = tokio::task::spawn_blocking(move || wire::password::verifiers(&password)).await;
    match hashed {
        Ok(Ok(verifiers)) => Ok(Verifiers(verifiers.to_vec())),
        _ => Err(LoginError::NoRandomNumbers.into()),
    }
}
