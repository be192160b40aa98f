//! Checks the servers of a new PostgreSQL shard, or the new servers of an existing one.

use super::{Logins, inspect_hosts, writable_host};
use crate::connection::connect;
use crate::{Cluster, server_ownership};
use admin_types::shard::PostgresShardRequest;
use catalog::{Catalog, Command, Placement, PostgresServers, Shard};
use postgres_shard::check::Inspection;
use schema::exact_definition;
use shard::{Isolation, Login, ShardError};

/// Returns the command that records the servers, and notes for the user. Unless it is a dry run, a new
/// shard's server is claimed for the cluster. The error lists everything that is wrong.
pub(crate) async fn admit(
    cluster: &Cluster,
    params: PostgresShardRequest,
    dry_run: bool,
) -> Result<(Command, Vec<String>), String> {
    let catalog = cluster.catalog();
    let name = params.name.clone();
    let mut servers = PostgresServers {
        database: params.database.clone(),
        hosts: params.hosts.clone(),
        is_synchronous: false,
    };
    let (primary, found) = writable_host(
        &servers.hosts,
        inspect_hosts(cluster, &name, &servers).await,
    )?;
    servers.is_synchronous = found.is_synchronous;
    let (host, port) = &primary;
    let login = Logins::of(cluster).for_check(&name, host, *port, &servers.database)?;
    let command = Command::PutPostgresShard(catalog::PostgresShard {
        name,
        primary,
        servers,
    });
    let known = catalog.shard_named(&params.name);
    let mut problems = Vec::from_iter(
        found
            .problems
            .iter()
            .map(|(text, advice)| format!("{text}: {advice}")),
    );
    match known {
        Some(known) => check_data_loss(known, &login, params.accept_data_loss)?,
        None => {
            check_cluster(cluster, &catalog).await?;
            problems.extend(leftover(&catalog, &found));
        }
    }
    if problems.is_empty() || params.force {
        catalog.apply(&command).map_err(|e| e.to_string())?;
    }
    // The first login of the adapter creates objects, so a dry run ends before it.
    if (problems.is_empty() || params.force) && !dry_run {
        problems.extend(
            check_owner(&login, &catalog, known)
                .await
                .map_err(|e| e.to_string())?,
        );
    }
    if !problems.is_empty() && !params.force {
        return Err(format!(
            "shard {} is not ready:\n- {}",
            params.name,
            problems.join("\n- ")
        ));
    }
    if !dry_run && (known.is_none() || params.force) {
        server_ownership::claim(&login, &catalog)
            .await
            .map_err(|e| e.to_string())?;
    }
    problems.extend(isolation_note(cluster, &catalog));
    if params.hosts.len() > 1 && !found.is_synchronous {
        problems.push(
            "commits do not wait for a standby, so the proxies will not follow a failover by \
            themselves"
                .to_string(),
        );
    }
    Ok((command, problems))
}

fn check_data_loss(known: &Shard, login: &Login, is_accepted: bool) -> Result<(), String> {
    let was_synchronous = known
        .postgres
        .as_ref()
        .is_some_and(|servers| servers.is_synchronous);
    if is_accepted || was_synchronous || known.primary().address() == (&*login.host, login.port) {
        return Ok(());
    }
    Err(format!(
        "the commits of shard {} did not wait for a standby, so {}:{} may lack some: add --accept-data-loss \
         to use it",
        known.name, login.host, login.port
    ))
}

/// Checks that the dialect shard can serve a PostgreSQL shard, and that the reference tables fit there.
async fn check_cluster(cluster: &Cluster, catalog: &Catalog) -> Result<(), String> {
    let dialect = catalog
        .dialect_shard()
        .and_then(|shard| cluster.shards.shard_or_external(&shard.name));
    let manager = dialect.and_then(|handle| handle.manager);
    let manager = manager
        .ok_or("PostgreSQL shards need manager_user instead of user for the other shards")?;
    let mut conn = connect(&manager).await.map_err(|e| e.to_string())?;
    let mut unfit = Vec::new();
    for table in catalog
        .tables
        .values()
        .filter(|table| table.placement == Placement::Reference)
    {
        let create = exact_definition::definition(&mut conn, &table.name)
            .await
            .map_err(|e| e.to_string())?;
        unfit.extend(
            schema::adapted_definition(&table.name, schema::show_create::table_body(&create))
                .err()
                .map(|why| format!("{}: {why}", table.name)),
        );
    }
    if unfit.is_empty() {
        return Ok(());
    }
    Err(format!(
        "every shard holds the reference tables, and these do not fit: {}",
        unfit.join("; ")
    ))
}

fn leftover(catalog: &Catalog, found: &Inspection) -> Option<String> {
    let schema = found
        .schemas
        .iter()
        .find(|schema| catalog.databases.contains_key(*schema))?;
    Some(format!(
        "the schema {schema} already has tables: drop them, or use another database"
    ))
}

/// Returns what is wrong if the server belongs to another cluster, or lacks the data of the `known` shard.
async fn check_owner(
    login: &Login,
    catalog: &Catalog,
    known: Option<&Shard>,
) -> Result<Option<String>, ShardError> {
    let finding = match known {
        Some(known) => server_ownership::inspect_identity("", login, catalog, known.id).await?,
        None => server_ownership::inspect("", login, catalog).await?,
    };
    Ok(finding.map(|f| format!("{}: {}", f.text, f.advice)))
}

fn isolation_note(cluster: &Cluster, catalog: &Catalog) -> Option<String> {
    let dialect = cluster
        .shards
        .shard_or_external(&catalog.dialect_shard()?.name)?;
    (dialect.health.detail().defaults.isolation() != Isolation::ReadCommitted).then(|| {
        "writes to PostgreSQL need READ COMMITTED: set transaction-isolation = READ-COMMITTED on the other \
         shards, or in the application's sessions"
            .to_string()
    })
}
