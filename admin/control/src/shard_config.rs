//! The `[[shards]]` configuration section: a shard's address and this process's credentials for it.

use catalog::Capability;
use serde::Deserialize;
use shard::{HealthTiming, Login, Timeouts};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// `[[shards]]`: a shard's address and the proxy's account on it.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShardConfig {
    /// Shard name, used in sharding rules and messages.
    pub name: String,
    /// Host of the primary.
    pub host: String,
    /// Port of the primary.
    #[serde(default = "mysql_port")]
    pub port: u16,
    /// Fixed account for the proxy. Alternatively, set `manager_user` to let the proxy create its own.
    #[serde(default)]
    pub user: String,
    /// Password of `user`; or use `password_file`.
    #[serde(default)]
    pub password: String,
    /// File that contains the password of `user`.
    #[serde(default)]
    pub password_file: Option<PathBuf>,
    /// Management account that can create other accounts. Each proxy start then gets its own least-privilege
    /// account, and DDL runs as the management account.
    #[serde(default)]
    pub manager_user: String,
    /// Password of `manager_user`; or use `manager_password_file`.
    #[serde(default)]
    pub manager_password: String,
    /// File that contains the password of `manager_user`.
    #[serde(default)]
    pub manager_password_file: Option<PathBuf>,
    /// PEM file with the CA certificate. Setting it makes TLS required.
    #[serde(default)]
    pub tls_ca: Option<PathBuf>,
}

impl std::fmt::Debug for ShardConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} = {}{}@{}:{}",
            self.name, self.user, self.manager_user, self.host, self.port
        )
    }
}

/// The configured accounts for MySQL and MariaDB servers.
#[derive(Debug, Clone)]
pub struct ConfiguredAccounts {
    /// The `[[shards]]` entries.
    pub named: Vec<ShardConfig>,
    /// The account for servers without an entry.
    pub new_shards: Option<ShardConfig>,
    /// The account for all external servers, if they have their own.
    pub external: Option<ShardConfig>,
}

impl ConfiguredAccounts {
    pub(crate) fn of_shard(&self, name: &str) -> Option<&ShardConfig> {
        let own = self.named.iter().find(|account| account.name == name);
        own.or(self.new_shards.as_ref())
    }

    pub(crate) fn of_external_server(&self, name: &str) -> Option<&ShardConfig> {
        self.external.as_ref().or_else(|| self.of_shard(name))
    }
}

/// `[postgres]`: the management account on all PostgreSQL shards.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PostgresConfig {
    /// The role that owns the database and creates the proxies' own roles.
    pub manager_user: String,
    /// Password of `manager_user`; or use `manager_password_file`.
    #[serde(default)]
    pub manager_password: String,
    /// File that contains the password of `manager_user`.
    #[serde(default)]
    pub manager_password_file: Option<PathBuf>,
    /// PEM file with the CA certificate. Setting it makes TLS required.
    #[serde(default)]
    pub tls_ca: Option<PathBuf>,
}

impl std::fmt::Debug for PostgresConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.manager_user)
    }
}

impl PostgresConfig {
    /// Returns the account, without a shard name or an address.
    pub fn account(&self) -> ShardConfig {
        ShardConfig {
            manager_user: self.manager_user.clone(),
            manager_password: self.manager_password.clone(),
            manager_password_file: self.manager_password_file.clone(),
            tls_ca: self.tls_ca.clone(),
            ..ShardConfig::default()
        }
    }
}

/// Connection timeouts and health check intervals for shards.
#[derive(Debug, Clone, Copy)]
pub struct ShardTiming {
    /// Timeouts for shard connections.
    pub timeouts: Timeouts,
    /// Health check intervals.
    pub health: HealthTiming,
}

fn mysql_port() -> u16 {
    3306
}

/// A file in a shard's configuration is unusable.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// The password file cannot be read.
    #[error("{0}: {1}")]
    PasswordFile(PathBuf, std::io::Error),
    /// The CA file is unusable.
    #[error(transparent)]
    Tls(#[from] tls::TlsError),
}

fn read_password(text: &str, file: Option<&Path>) -> Result<String, CredentialsError> {
    let Some(path) = file else {
        return Ok(text.to_string());
    };
    let text = std::fs::read_to_string(path)
        .map_err(|e| CredentialsError::PasswordFile(path.into(), e))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_string())
}

/// Returns the source of the management accounts for replication. `new_shards` is the account for shards that
/// `accounts` does not list. Password files are read here, once.
pub fn instance_logins(
    accounts: &[ShardConfig],
    new_shards: Option<&ShardConfig>,
    postgres: Option<&PostgresConfig>,
    meta: Arc<dyn meta_client::MetaService>,
) -> instance::LoginSource {
    let login = |config: &ShardConfig| {
        let login = config.privileged_login(Timeouts::default());
        login
            .map_err(|e| instance::NoInstanceLogin::Unusable(e.to_string()))
            .map(|login| instance::InstanceLogin {
                user: login.user.to_string(),
                password: login.password.to_string(),
                tls_ca: config.tls_ca.clone(),
            })
    };
    let by_name: HashMap<_, _> = accounts
        .iter()
        .map(|a| (a.name.clone(), login(a)))
        .collect();
    let missing = || Err(instance::NoInstanceLogin::NotConfigured);
    let default = new_shards.map_or_else(missing, login);
    let postgres = postgres.map_or_else(missing, |config| login(&config.account()));
    Arc::new(move |shard| {
        let is_native = meta
            .watch()
            .borrow()
            .shard_named(shard)
            .is_none_or(|known| known.has(Capability::NativeSql));
        if is_native {
            by_name.get(shard).unwrap_or(&default)
        } else {
            &postgres
        }
        .clone()
    })
}

impl ShardConfig {
    /// Returns the same account on another server.
    pub(crate) fn on_server(&self, name: &str, host: &str, port: u16) -> Self {
        Self {
            name: name.to_string(),
            host: host.to_string(),
            port,
            ..self.clone()
        }
    }

    /// Returns the most privileged login for the shard: the management account if configured, otherwise
    /// `user`. Fails if the password file or the CA file is unusable.
    pub fn privileged_login(&self, timeouts: Timeouts) -> Result<Login, CredentialsError> {
        let (user, password) = if self.manager_user.is_empty() {
            (
                &self.user,
                read_password(&self.password, self.password_file.as_deref())?,
            )
        } else {
            let file = self.manager_password_file.as_deref();
            let password = read_password(&self.manager_password, file)?;
            (&self.manager_user, password)
        };
        let tls = self.tls_ca.as_deref().map(tls::client_config).transpose()?;
        Ok(Login {
            shard: self.name.as_str().into(),
            host: self.host.as_str().into(),
            port: self.port,
            user: user.as_str().into(),
            password: password.into(),
            account: Default::default(),
            accounts: None,
            adapter: None,
            term: Default::default(),
            tls,
            timeouts,
        })
    }
}
