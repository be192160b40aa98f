//! Decides whether a server can be an instance of a shard. No I/O. Every message says what to change.

use super::facts::{ServerFacts, value};
use catalog::replication::FailoverMode;
use catalog::{Catalog, Shard, ShardId};
use shard::HeldPrivileges;
use shard::management_privileges::{CLONING, FAILOVER, PrivilegeShortfall};
use sql::Flavor;

/// With a shorter binlog retention, a replica that was down for a night has to be rebuilt.
const RETENTION_S_MIN: u64 = 86_400;

/// How a server becomes a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    /// The server is a copy of the shard, and keeps its data.
    Adopt,
    /// The server is empty, and receives the primary's data.
    Provision,
}

/// Decides from a server's data how it joins `shard`, or why it cannot.
pub(super) fn admission(
    catalog: &Catalog,
    shard: &Shard,
    new: &ServerFacts,
    primary: &ServerFacts,
) -> Result<Admission, String> {
    let name = &shard.name;
    let (host, port) = shard.primary().address();
    let advice = format!("use an empty server or a replica of shard {name}");
    if new
        .owner
        .as_ref()
        .is_some_and(|owner| *owner != catalog.cluster)
    {
        return Err(format!(
            "it belongs to another Shardwright cluster; {advice}"
        ));
    }
    if let Some(other) = new.shard.filter(|id| *id != shard.id.0) {
        let other = catalog.shards.get(&ShardId(other));
        let other = other.map_or("a removed shard".to_string(), |s| {
            format!("shard {}", s.name)
        });
        return Err(format!("it holds the data of {other}; {advice}"));
    }
    if new.databases.is_empty() {
        return Ok(Admission::Provision);
    }
    let follows = new.channels.iter().any(|channel| {
        value(channel, "source_host") == host && value(channel, "source_port").parse() == Ok(port)
    });
    // Proxies without a management account record no identity on their shards.
    let is_copy = new.shard.is_some() || (follows && primary.shard.is_none());
    if !is_copy {
        let databases = new.databases.join(", ");
        return Err(format!(
            "it has databases ({databases}) but is not a copy of the shard; {advice}"
        ));
    }
    let mut errant = new.executed.minus(&primary.executed);
    if follows {
        // MySQL sends a transaction before it counts it as executed.
        errant = errant.without_server(primary.setting("server_uuid"));
    }
    if errant.is_empty() || shard.replication.failover == FailoverMode::External {
        return Ok(Admission::Adopt);
    }
    Err(format!(
        "it has errant transactions that the primary lacks ({errant}); drop its databases, and add it again"
    ))
}

/// Returns the major and minor version.
fn series(server: &ServerFacts) -> Vec<u32> {
    let numbers = server.setting("version").split('.').take(2);
    numbers.map(|n| n.parse().unwrap_or(0)).collect()
}

/// Compares a replica with the other instances of its shard, of which the first is the primary.
pub(super) fn differences(
    new: &ServerFacts,
    members: &[ServerFacts],
    admission: Admission,
) -> Vec<String> {
    let Some(primary) = members.first() else {
        return Vec::new();
    };
    let mut out = Vec::new();
    let own = new.setting("version");
    let theirs = primary.setting("version");
    let is_cloned = admission == Admission::Provision && !new.mariadb;
    let advice = if new.mariadb != primary.mariadb {
        Some("use the same flavor, MariaDB or MySQL")
    } else if series(new) < series(primary) {
        Some("upgrade it: a replica must not be older than its primary")
    } else if is_cloned && series(new) != series(primary) {
        Some("use the same release series, which cloning requires")
    } else {
        None
    };
    out.extend(
        advice.map(|advice| format!("its version is {own}, the primary's {theirs}; {advice}")),
    );
    for (name, own) in &new.agreed {
        match primary.agreed.get(name).filter(|theirs| *theirs != own) {
            None => {}
            Some(_) if name == "time_zone" => {
                out.push("set time_zone to that of the primary".to_string())
            }
            Some(theirs) => out.push(format!(
                "{name} is '{own}'; set it to the primary's '{theirs}'"
            )),
        }
    }
    let trust = "log_bin_trust_function_creators";
    if primary.setting(trust) == "ON" && new.setting(trust) == "OFF" {
        out.push(format!(
            "{trust} is OFF; set it to ON, or the server refuses functions that the primary accepts"
        ));
    }
    for name in ["server_id", "server_uuid"] {
        let id = new.setting(name);
        let mut others = members.iter().filter(|other| other.name != new.name);
        if let Some(other) = others.find(|other| !id.is_empty() && other.setting(name) == id) {
            out.push(format!(
                "{name} {id} is also that of {}; make it unique, unless this is the same server",
                other.name
            ));
        }
    }
    out.iter().map(|text| new.about(text)).collect()
}

/// Lists the settings with which a server cannot be both a replica and a primary.
pub(super) fn wrong_settings(server: &ServerFacts, admission: Admission) -> Vec<String> {
    let mut out = Vec::new();
    let mut required = vec![
        ("log_bin", "ON"),
        ("binlog_format", "ROW"),
        ("log_replica_updates", "ON"),
    ];
    let mut plugins = vec![
        ("rpl_semi_sync_source_enabled", "semisync_source"),
        ("rpl_semi_sync_replica_enabled", "semisync_replica"),
    ];
    if !server.mariadb {
        required.extend([("gtid_mode", "ON"), ("enforce_gtid_consistency", "ON")]);
        if admission == Admission::Provision {
            plugins.push(("clone_buffer_size", "mysql_clone"));
        }
    }
    for (name, good) in required {
        let actual = server.setting(name);
        if actual != good {
            let name = name.replace("replica", if server.mariadb { "slave" } else { "replica" });
            out.push(format!("{name} is {actual}; set it to {good}"));
        }
    }
    for (_, plugin) in plugins
        .iter()
        .filter(|(name, _)| server.setting(name).is_empty())
    {
        out.push(format!(
            "the plugin {plugin} is not loaded; start the server with plugin-load-add={plugin}.so"
        ));
    }
    if server.setting("server_id") == "0" {
        out.push("server_id is 0; set it to a unique number".to_string());
    }
    if server.setting("rpl_status") == "IDLE_SLAVE" {
        out.push(
            "init_rpl_role is SLAVE; remove it: crash recovery would discard commits".to_string(),
        );
    }
    if server.requires_tls && server.setting("ssl_ca").is_empty() {
        out.push(
            "ssl_ca is not set; set it to the instances' CA file: a replica verifies its primary with it"
                .to_string(),
        );
    }
    out.extend(incomplete_replication(server));
    out.extend(missing_privileges(server, admission));
    out.iter().map(|text| server.about(text)).collect()
}

/// Lists the settings with which a server would break the change stream after a failover.
pub(super) fn stream_obstacles(server: &ServerFacts) -> Vec<String> {
    let mut out = Vec::new();
    for (name, value) in &server.settings {
        let obstacle = rebalance::wrong_binlog_variable(&server.name, name, value);
        out.extend(obstacle.map(|text| format!("for the change stream: {text}")));
    }
    out
}

/// Lists the settings with which a server skips, delays or mixes transactions.
fn incomplete_replication(server: &ServerFacts) -> Vec<String> {
    let mut out = Vec::new();
    let any_channel = |name: &str, default: &str| {
        let mut values = server.channels.iter().map(|channel| value(channel, name));
        values.any(|value| !value.is_empty() && value != default)
    };
    for name in ["binlog_do_db", "binlog_ignore_db"] {
        if !server.setting(name).is_empty() {
            out.push(format!(
                "{name} is set; remove it: every instance needs all data"
            ));
        }
    }
    let values = server.channels.iter().chain([&server.settings]).flatten();
    for name in ha::server::lossy_settings(values, server.mariadb) {
        out.push(format!(
            "{name} is set; restore its default: every instance needs all data"
        ));
    }
    if any_channel("sql_delay", "0") {
        out.push("its replication is delayed; set the delay to 0".to_string());
    }
    if any_channel("connection_name", "") || any_channel("channel_name", "") {
        out.push(
            "it has named replication channels; remove them with RESET REPLICA ALL".to_string(),
        );
    }
    out
}

fn missing_privileges(server: &ServerFacts, admission: Admission) -> Option<String> {
    let held = HeldPrivileges::parse(&server.grants);
    let flavor = Flavor::from_version(server.setting("version"));
    let shortfall = PrivilegeShortfall::of(&held, flavor, |feature| {
        *feature == FAILOVER || *feature == CLONING && admission == Admission::Provision
    })?;
    Some(format!("the management account {shortfall}"))
}

/// Reports a replica that was attached before it had an `ssl_ca`.
pub(super) fn unverified_source(replica: &ServerFacts) -> Option<String> {
    let mut channels = replica.channels.iter();
    let is_unverified = channels.any(|c| value(c, "source_ssl_verify_server_cert") == "No");
    let text = "it does not verify the primary's certificate; set ssl_ca on all instances, and \
        then run shardctl shard switchover, which attaches them again";
    (replica.requires_tls && is_unverified).then(|| replica.about(text))
}

/// Lists the settings that put commits or replicas at risk, but do not prevent replication.
pub(super) fn risky_settings(server: &ServerFacts) -> Vec<String> {
    let mut out = Vec::new();
    for name in ["sync_binlog", "innodb_flush_log_at_trx_commit"] {
        let actual = server.setting(name);
        if actual != "1" {
            out.push(format!(
                "{name} is {actual}; set it to 1: a power failure can lose commits"
            ));
        }
    }
    let retention = server
        .setting("binlog_expire_logs_seconds")
        .parse()
        .unwrap_or(0);
    if (1..RETENTION_S_MIN).contains(&retention) {
        out.push(format!(
            "binlog_expire_logs_seconds is {retention}; raise it: a replica that is down for longer must be \
             rebuilt"
        ));
    }
    out.iter().map(|text| server.about(text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::InstanceId;

    /// A correct MariaDB server, with `changes` to its settings.
    fn server(name: &str, changes: &str) -> ServerFacts {
        let settings = format!(
            "version=10.11.9-MariaDB server_id={name} log_bin=ON binlog_format=ROW log_replica_updates=ON \
             rpl_semi_sync_source_enabled=OFF rpl_semi_sync_replica_enabled=OFF sync_binlog=1 \
             innodb_flush_log_at_trx_commit=1 {changes}"
        );
        let pairs = settings
            .split_whitespace()
            .filter_map(|s| s.split_once('='));
        ServerFacts {
            name: name.to_string(),
            mariadb: true,
            settings: pairs.map(|(k, v)| (k.to_string(), v.to_string())).collect(),
            grants: vec!["GRANT ALL PRIVILEGES ON *.* TO `m`@`%` WITH GRANT OPTION".to_string()],
            ..ServerFacts::default()
        }
    }

    fn assert_lists(found: &[String], expected: &[&str]) {
        let matches = found
            .iter()
            .zip(expected)
            .all(|(text, part)| text.contains(part));
        assert!(matches && found.len() == expected.len(), "{found:#?}");
    }

    #[test]
    fn all_wrong_settings_are_listed() {
        assert_lists(&wrong_settings(&server("1", ""), Admission::Provision), &[]);
        let mut bad = server(
            "1",
            "log_replica_updates=OFF rpl_status=IDLE_SLAVE replicate_do_db=a",
        );
        bad.channels = vec![[("sql_delay".to_string(), "60".to_string())].into()];
        bad.grants = vec!["GRANT ALL PRIVILEGES ON *.* TO `m`@`%`".to_string()];
        let expected = [
            "log_slave_updates is OFF",
            "init_rpl_role",
            "replicate_do_db",
            "delayed",
            "lacks GRANT OPTION (for managing accounts",
        ];
        assert_lists(&wrong_settings(&bad, Admission::Adopt), &expected);
        let risky = server("1", "sync_binlog=0 binlog_expire_logs_seconds=60");
        assert_lists(&risky_settings(&risky), &["sync_binlog", "binlog_expire"]);
    }

    #[test]
    fn mysql_needs_the_clone_plugin_only_for_provisioning() {
        let mut mysql = server("1", "gtid_mode=ON enforce_gtid_consistency=ON");
        mysql.mariadb = false;
        assert_lists(&wrong_settings(&mysql, Admission::Adopt), &[]);
        assert_lists(
            &wrong_settings(&mysql, Admission::Provision),
            &["=mysql_clone.so"],
        );
    }

    #[test]
    fn a_replica_is_compared_with_the_other_instances() {
        let members = [server("1", ""), server("2", "")];
        assert_lists(
            &differences(
                &server("3", "version=11.4.2"),
                &members,
                Admission::Provision,
            ),
            &[],
        );
        let old = server("3", "version=10.6.1 server_id=2");
        assert_lists(
            &differences(&old, &members, Admission::Provision),
            &["upgrade", "also that of 2"],
        );
    }

    #[test]
    fn only_an_empty_server_or_a_clean_copy_is_admitted() {
        let catalog = Catalog::default();
        let shard = Shard::new(ShardId(1), "s1", InstanceId(1), "h", 1);
        let with_data = |shard, executed: &str| ServerFacts {
            shard,
            executed: executed.parse().unwrap(),
            databases: vec!["shop".to_string()],
            ..server("2", "")
        };
        let admit =
            |new: ServerFacts| admission(&catalog, &shard, &new, &with_data(Some(1), "0-1-9"));
        assert_eq!(admit(server("2", "")), Ok(Admission::Provision));
        assert_eq!(admit(with_data(Some(1), "0-1-5")), Ok(Admission::Adopt));
        let mut foreign = with_data(Some(1), "0-1-5");
        foreign.owner = Some("other".to_string());
        for (new, why) in [
            (with_data(Some(1), "0-2-10"), "errant"),
            (with_data(Some(2), "0-1-5"), "holds the data of"),
            (with_data(None, "0-1-5"), "not a copy"),
            (foreign, "another Shardwright cluster"),
        ] {
            assert!(admit(new).unwrap_err().contains(why), "{why}");
        }
    }
}
