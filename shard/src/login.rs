//! Logs in to a shard: TLS, both authentication plugins, and initial session setup.

mod adapter;

pub use adapter::{Adapted, Adapter};

use crate::account::{AccountId, AccountName, AccountsOnShard};
use crate::conn::ConnClass;
use crate::error::ShardError;
use crate::net::NetStream;
use crate::open_threads::OpenThread;
use crate::primary_term::{PrimaryTerm, REPLACED};
use crate::timeouts::Timeouts;
use crate::tracked_variables;
use catalog::{Capability, Engine};
use errors::AvailabilityError;
use errors::number::{
    ER_CON_COUNT_ERROR, ER_HOST_IS_BLOCKED, ER_NOT_SUPPORTED_YET, ER_TOO_MANY_USER_CONNECTIONS,
    ER_UNKNOWN_SYSTEM_VARIABLE,
};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use tokio::net::TcpStream;
use wire::auth::{native_scramble, rsa_encrypt_password, sha2_scramble};
use wire::caps::*;
use wire::command::{change_user, query};
use wire::handshake::*;
use wire::packet::{NextPayload, next_payload, put_packet};
use wire::reply::ErrPacket;

/// Maximum packet size during login.
const LOGIN_PACKET_MAX: usize = 1 << 20;
/// utf8mb4_general_ci, the collation sent in the handshake.
const COLLATION: u16 = 45;
/// Sets the character set that `settings::Settings` assumes for a fresh connection.
const SET_NAMES: &str = "SET NAMES utf8mb4";
/// Lists every settable session variable, and the GTID of each commit. Tracking '*' would include other
/// variables that the server changes itself.
const ALL_VARIABLES: &str = "(SELECT GROUP_CONCAT(VARIABLE_NAME) FROM information_schema.SYSTEM_VARIABLES \
     WHERE VARIABLE_SCOPE <> 'GLOBAL' AND (READ_ONLY = 'NO' OR VARIABLE_NAME = 'LAST_GTID') \
     AND VARIABLE_NAME NOT IN ('IDENTITY', 'LAST_INSERT_ID') AND VARIABLE_NAME NOT LIKE 'SESSION\\_TRACK%')";
/// Variables tracked by name on MySQL, where '*' would include a per-statement id. Changes to others are
/// reported without a name.
const TRACKED_ON_MYSQL: &str = "autocommit,character_set_client,character_set_connection,\
     character_set_results,collation_connection,foreign_key_checks,sql_auto_is_null,sql_mode,time_zone,\
     transaction_isolation,transaction_read_only,unique_checks";

/// Address and credentials for connecting to a shard.
#[derive(Clone)]
pub struct Login {
    /// The shard's name, for messages.
    pub shard: Arc<str>,
    /// Host of the primary.
    pub host: Arc<str>,
    /// Port of the primary.
    pub port: u16,
    /// User name of the proxy's account.
    pub user: Arc<str>,
    /// Password of that account.
    pub password: Arc<str>,
    /// The account's id within this process.
    pub account: AccountId,
    /// Accounts for the clients' privilege sets; `None` if `user` serves all clients.
    pub accounts: Option<Arc<AccountsOnShard>>,
    /// TLS configuration. If set, TLS is required.
    pub tls: Option<Arc<rustls::ClientConfig>>,
    /// Timeouts for this shard's connections.
    pub timeouts: Timeouts,
    /// The login and its connections work until this term ends.
    pub term: PrimaryTerm,
    /// Set for a PostgreSQL shard.
    pub adapter: Option<Arc<dyn Adapter>>,
}

impl Login {
    /// Returns the same account on one instance of the shard, whether or not that is its primary.
    #[must_use]
    pub fn for_instance(&self, host: &str, port: u16) -> Login {
        Login {
            host: host.into(),
            port,
            term: PrimaryTerm::default(),
            ..self.clone()
        }
    }
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}@{}:{} ({})",
            self.user, self.host, self.port, self.shard
        )
    }
}

/// An authenticated stream.
pub struct LoggedIn {
    /// The network stream.
    pub stream: NetStream,
    /// The server's thread id, for KILL.
    pub thread_id: u32,
    /// The server's version string.
    pub version: String,
    /// The negotiated capability flags.
    pub capabilities: u64,
    /// True if session tracking reports every changed variable by name.
    pub tracks_all_variables: bool,
    /// The server's last authentication challenge.
    pub(crate) challenge: Challenge,
    pub(crate) open: OpenThread,
}

/// An authentication plugin and nonce. COM_CHANGE_USER on the same connection starts from them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Challenge {
    plugin: String,
    nonce: Vec<u8>,
}

impl Login {
    /// Returns true if the shard's engine has the capability.
    pub fn has(&self, capability: Capability) -> bool {
        self.engine().has(capability)
    }

    pub(crate) fn engine(&self) -> Engine {
        if self.adapter.is_some() {
            Engine::Postgres
        } else {
            Engine::MySql
        }
    }

    /// Returns the error for a server that cannot be connected to.
    pub fn unreachable(&self, why: impl std::fmt::Display) -> ShardError {
        let why = format!("{}:{}: {why}", self.host, self.port);
        let shard = self.shard.to_string();
        AvailabilityError::Unreachable { shard, why }.into()
    }

    fn account_refused(&self, why: String) -> ShardError {
        let shard = self.shard.to_string();
        AvailabilityError::AccountRefused { shard, why }.into()
    }

    fn refused(&self, err: &ErrPacket) -> ShardError {
        let why = format!("{} ({})", err.message, err.code);
        match err.code {
            ER_CON_COUNT_ERROR => {
                let shard = self.shard.to_string();
                AvailabilityError::ServerFull { shard }.into()
            }
            // Host blocked or max_user_connections reached: the credentials are not at fault.
            ER_HOST_IS_BLOCKED | ER_TOO_MANY_USER_CONNECTIONS => self.unreachable(why),
            _ => self.account_refused(why),
        }
    }

    /// See [`AccountName::needs_temporary_role`].
    pub(crate) fn needs_temporary_role(&self) -> bool {
        let credentials = self.accounts.as_ref().and_then(|all| all.get(self.account));
        let name = credentials.and_then(|(user, _)| AccountName::read(&user));
        name.is_some_and(AccountName::needs_temporary_role)
    }

    /// Returns a login to the same shard with another account of this process. Its credentials are looked up
    /// when connecting.
    pub fn with_account(&self, account: AccountId) -> Login {
        Login {
            account,
            ..self.clone()
        }
    }

    /// Returns the server's `host:port`, which identifies it to all proxies.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Returns false until the account has been created on this shard.
    pub fn has_account(&self, account: AccountId) -> bool {
        let accounts = self.accounts.as_ref();
        accounts.is_none_or(|all| all.get(account).is_some())
    }

    /// Returns this login with the account's user name and password filled in.
    fn with_credentials(&self) -> Result<Login, ShardError> {
        let wanted = Some(self.account).filter(|id| *id != AccountId::OWN);
        let Some((accounts, id)) = self.accounts.as_ref().zip(wanted) else {
            return Ok(self.clone());
        };
        let Some((user, password)) = accounts.get(id) else {
            return Err(self.unreachable(
                "the shard account for these privileges has not been created yet; try again",
            ));
        };
        Ok(Login {
            user,
            password,
            ..self.clone()
        })
    }

    /// Connects and logs in.
    pub async fn connect(&self, class: ConnClass) -> Result<LoggedIn, ShardError> {
        self.with_timeout(self.with_credentials()?.connect_now(class))
            .await
    }

    /// Logs in with COM_CHANGE_USER on another account's stream. The server resets the session.
    pub(crate) async fn change_account(&self, earlier: LoggedIn) -> Result<LoggedIn, ShardError> {
        self.with_timeout(self.with_credentials()?.change_account_now(earlier))
            .await
    }

    async fn with_timeout(
        &self,
        login: impl Future<Output = Result<LoggedIn, ShardError>>,
    ) -> Result<LoggedIn, ShardError> {
        if self.term.has_ended() {
            return Err(self.unreachable(REPLACED));
        }
        let limit = self.timeouts.connect;
        match tokio::time::timeout(limit, login).await {
            Ok(result) => result,
            Err(_) => Err(self.unreachable(format_args!(
                "no response within {} ms (pool.connect_timeout_ms)",
                limit.as_millis()
            ))),
        }
    }

    async fn connect_now(&self, class: ConnClass) -> Result<LoggedIn, ShardError> {
        if let Some(adapter) = &self.adapter {
            let adapted = adapter.connect(self.clone(), class).await?;
            return Ok(LoggedIn {
                stream: NetStream::Local(Box::new(adapted.stream.into())),
                thread_id: adapted.thread_id,
                version: adapted.version,
                capabilities: class.capabilities(),
                tracks_all_variables: adapted.tracks_all_variables,
                challenge: Challenge::default(),
                open: OpenThread::new(self.shard.clone(), adapted.thread_id),
            });
        }
        let tcp = TcpStream::connect((&*self.host, self.port)).await;
        let tcp = tcp.map_err(|e| self.unreachable(e))?;
        tcp.set_nodelay(true).map_err(|e| self.unreachable(e))?;
        let keepalive = self.timeouts.keepalive;
        let unacknowledged = self.timeouts.unacknowledged;
        crate::net::enable_keepalive(&tcp, keepalive, unacknowledged)
            .map_err(|e| self.unreachable(e))?;
        let mut wire = Wire {
            stream: NetStream::Tcp(tcp),
            inbuf: Vec::new(),
            seq: 0,
        };
        let first = wire.read(self).await?;
        if first.first() == Some(&0xff) {
            let err = ErrPacket::decode(&first).map_err(|e| self.unreachable(e))?;
            return Err(self.refused(&err));
        }
        let greeting = Greeting::decode(&first).map_err(|e| self.unreachable(e))?;
        // Register the thread before the server lists it under a proxy account.
        let open = OpenThread::new(self.shard.clone(), greeting.connection_id);
        let tls = if self.tls.is_some() { CLIENT_SSL } else { 0 };
        let capabilities = (class.capabilities() | tls) & greeting.capabilities;
        if self.tls.is_some() {
            self.start_tls(&mut wire, capabilities).await?;
        }
        let challenge = self.respond(&mut wire, &greeting, capabilities).await?;
        let tracks_all_variables = self
            .begin_session(&mut wire, &greeting.version, capabilities)
            .await?;
        Ok(LoggedIn {
            tracks_all_variables,
            stream: wire.stream,
            thread_id: greeting.connection_id,
            version: greeting.version,
            capabilities,
            challenge,
            open,
        })
    }

    async fn change_account_now(&self, earlier: LoggedIn) -> Result<LoggedIn, ShardError> {
        let mut wire = Wire {
            stream: earlier.stream,
            inbuf: Vec::new(),
            seq: 1,
        };
        let Challenge { plugin, nonce } = &earlier.challenge;
        let mut out = Vec::new();
        let auth = self.scramble(plugin, nonce);
        change_user::put(&mut out, &self.user, &auth, COLLATION, plugin);
        wire.send(self, &out).await?;
        let challenge = self.authenticate(&mut wire, earlier.challenge).await?;
        let tracks_all_variables = self
            .begin_session(&mut wire, &earlier.version, earlier.capabilities)
            .await?;
        Ok(LoggedIn {
            stream: wire.stream,
            tracks_all_variables,
            challenge,
            ..earlier
        })
    }

    async fn start_tls(&self, wire: &mut Wire, capabilities: u64) -> Result<(), ShardError> {
        let Some(config) = &self.tls else {
            return Ok(());
        };
        if capabilities & CLIENT_SSL == 0 {
            return Err(self.unreachable("the server does not offer TLS, which is required"));
        }
        let mut out = Vec::new();
        put_ssl_request(&mut out, capabilities, u32::MAX, COLLATION);
        wire.write(self, &out).await?;
        let NetStream::Tcp(tcp) = std::mem::replace(&mut wire.stream, NetStream::Closed) else {
            return Err(self.unreachable("TLS is already active"));
        };
        let name = rustls::pki_types::ServerName::try_from(self.host.to_string())
            .map_err(|e| self.unreachable(e))?;
        let tls = tokio_rustls::TlsConnector::from(config.clone())
            .connect(name, tcp)
            .await;
        let tls = tls.map_err(|e| self.unreachable(format_args!("TLS: {e}")))?;
        wire.stream = NetStream::Tls(Box::new(tls.into()));
        Ok(())
    }

    async fn respond(
        &self,
        wire: &mut Wire,
        greeting: &Greeting,
        capabilities: u64,
    ) -> Result<Challenge, ShardError> {
        let mut plugin = greeting.plugin.clone();
        if plugin != CACHING_SHA2 {
            plugin = NATIVE.to_string();
        }
        let nonce = greeting.nonce.to_vec();
        let response = HandshakeResponse {
            capabilities,
            max_packet: 1 << 30,
            collation: COLLATION,
            user: self.user.to_string(),
            auth: self.scramble(&plugin, &nonce),
            database: None,
            plugin: Some(plugin.clone()),
            attributes: vec![("program_name".to_string(), "shardwright".to_string())],
        };
        let mut out = Vec::new();
        response.encode(&mut out);
        wire.write(self, &out).await?;
        self.authenticate(wire, Challenge { plugin, nonce }).await
    }

    /// Runs the authentication exchange that follows the first login packet, until OK or an error.
    async fn authenticate(
        &self,
        wire: &mut Wire,
        first: Challenge,
    ) -> Result<Challenge, ShardError> {
        let Challenge {
            mut plugin,
            mut nonce,
        } = first;
        loop {
            let packet = wire.read(self).await?;
            match packet.first() {
                Some(0x00) => return Ok(Challenge { plugin, nonce }),
                Some(0xff) => {
                    let err = ErrPacket::decode(&packet).map_err(|e| self.unreachable(e))?;
                    return Err(self.refused(&err));
                }
                Some(0xfe) => {
                    let switch = AuthSwitch::decode(&packet).map_err(|e| self.unreachable(e))?;
                    if switch.plugin != NATIVE && switch.plugin != CACHING_SHA2 {
                        let why = format!("unsupported authentication plugin {}", switch.plugin);
                        return Err(self.account_refused(why));
                    }
                    plugin = switch.plugin;
                    nonce = switch.nonce;
                    let response = self.scramble(&plugin, &nonce);
                    wire.write(self, &response).await?;
                }
                Some(0x01) if packet.get(1) == Some(&3) => {}
                Some(0x01) if packet.get(1) == Some(&4) => {
                    self.full_authentication(wire, &nonce).await?
                }
                _ => return Err(self.unreachable("unexpected packet during login")),
            }
        }
    }

    /// Enables session tracking and selects the server's default utf8mb4 collation, as a client's SET NAMES
    /// would. (The handshake's collation is not the default on MySQL 8 and newer MariaDB.)
    ///
    /// Returns true if the server reports every changed variable by name.
    async fn begin_session(
        &self,
        wire: &mut Wire,
        version: &str,
        capabilities: u64,
    ) -> Result<bool, ShardError> {
        let known = tracked_variables::list_of(&self.host, self.port, version);
        let first = first_settings(version, capabilities, known.as_deref());
        let mut refused = self.set(wire, &first).await?;
        if known.is_some()
            && refused
                .as_ref()
                .is_some_and(|e| e.code == ER_UNKNOWN_SYSTEM_VARIABLE)
        {
            tracked_variables::forget(&self.host, self.port, version);
            let first = first_settings(version, capabilities, None);
            refused = self.set(wire, &first).await?;
        }
        match refused {
            None => Ok(can_track_all_variables(version, capabilities)),
            // The server is itself a proxy, which reports changes without being asked.
            Some(err) if err.code == ER_NOT_SUPPORTED_YET => match self.set(wire, SET_NAMES).await?
            {
                None => Ok(false),
                Some(err) => Err(self.refused(&err)),
            },
            Some(err) => Err(self.refused(&err)),
        }
    }

    /// Runs a SET and returns the server's error, if any.
    async fn set(&self, wire: &mut Wire, text: &str) -> Result<Option<ErrPacket>, ShardError> {
        wire.seq = 1;
        let mut out = Vec::new();
        query::put(&mut out, &[text.as_bytes()]);
        wire.send(self, &out).await?;
        let packet = wire.read(self).await?;
        match packet.first() {
            Some(0x00) => Ok(None),
            _ => ErrPacket::decode(&packet)
                .map(Some)
                .map_err(|e| self.unreachable(e)),
        }
    }

    fn scramble(&self, plugin: &str, nonce: &[u8]) -> Vec<u8> {
        match plugin {
            CACHING_SHA2 => sha2_scramble(self.password.as_bytes(), nonce),
            _ => native_scramble(self.password.as_bytes(), nonce),
        }
    }

    /// Performs caching_sha2_password full authentication: sends the password over TLS, or encrypted with the
    /// server's RSA key.
    async fn full_authentication(&self, wire: &mut Wire, nonce: &[u8]) -> Result<(), ShardError> {
        if self.tls.is_some() {
            let mut text = self.password.as_bytes().to_vec();
            text.push(0);
            return wire.write(self, &text).await;
        }
        wire.write(self, &[2]).await?;
        let packet = wire.read(self).await?;
        let pem = packet.strip_prefix(&[1]).unwrap_or(&packet);
        let key = SubjectPublicKeyInfoDer::from_pem_slice(pem)
            .map_err(|e| self.unreachable(format_args!("invalid server RSA key: {e}")))?;
        let cipher = rsa_encrypt_password(key.as_ref(), self.password.as_bytes(), nonce)
            .map_err(|e| self.unreachable(e))?;
        wire.write(self, &cipher).await
    }
}

/// Returns true if the server can track every variable by name, which requires that it can list them.
fn can_track_all_variables(version: &str, capabilities: u64) -> bool {
    let flavor = sql::Flavor::from_version(version);
    capabilities & CLIENT_SESSION_TRACK != 0 && flavor.mariadb && flavor.version >= 100_200
}

/// Builds the SET that initializes a new connection. Servers before MariaDB 10.2 and MySQL 5.7 have no
/// session tracking.
fn first_settings(version: &str, capabilities: u64, known: Option<&str>) -> String {
    if capabilities & CLIENT_SESSION_TRACK == 0 {
        return SET_NAMES.to_string();
    }
    let (head, names) = match (can_track_all_variables(version, capabilities), known) {
        (true, Some(known)) => ("", format!("'{known}'")),
        (true, None) => (
            "SET STATEMENT group_concat_max_len = 65536 FOR ",
            ALL_VARIABLES.to_string(),
        ),
        (false, _) => ("", format!("'{TRACKED_ON_MYSQL}'")),
    };
    format!(
        "{head}{SET_NAMES}, SESSION session_track_system_variables = {names}, \
         SESSION session_track_state_change = ON, SESSION session_track_transaction_info = 'OFF'"
    )
}

/// Reads and writes login packets, one at a time.
struct Wire {
    stream: NetStream,
    inbuf: Vec<u8>,
    seq: u8,
}

impl Wire {
    async fn read(&mut self, login: &Login) -> Result<Vec<u8>, ShardError> {
        loop {
            let found = next_payload(&self.inbuf, self.seq, LOGIN_PACKET_MAX);
            if let NextPayload::Whole {
                payload,
                consumed,
                seq,
            } = found.map_err(|e| login.unreachable(e))?
            {
                let out = self.inbuf[payload].to_vec();
                self.inbuf.drain(..consumed);
                self.seq = seq.wrapping_add(1);
                return Ok(out);
            }
            let mut buf = [0; 2048];
            let n = poll_fn(|cx| self.stream.poll_read(cx, &mut buf)).await;
            match n.map_err(|e| login.unreachable(e))? {
                0 => return Err(login.unreachable("the server closed the connection during login")),
                n => self.inbuf.extend_from_slice(&buf[..n]),
            }
        }
    }

    async fn write(&mut self, login: &Login, payload: &[u8]) -> Result<(), ShardError> {
        let mut out = Vec::new();
        put_packet(&mut out, &mut self.seq, payload);
        self.send(login, &out).await
    }

    /// Sends already framed packets.
    async fn send(&mut self, login: &Login, out: &[u8]) -> Result<(), ShardError> {
        let mut at = 0;
        poll_fn(|cx| {
            while at < out.len() {
                match self.stream.poll_write(cx, &out[at..]) {
                    Poll::Ready(Ok(n)) => at += n,
                    Poll::Ready(Err(e)) => return Poll::Ready(Err(e)),
                    Poll::Pending => return Poll::Pending,
                }
            }
            self.stream.poll_flush(cx)
        })
        .await
        .map_err(|e| login.unreachable(e))
    }
}
