//! A replica verifies the certificate of its primary.

use super::hosts::{Host, MANAGER, network};
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::binaries::{SHARDWRIGHT, shardctl};
use crate::harness::configured::verifiers;
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::harness::wait::eventually;
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use std::path::Path;

/// Writes a key and a self-signed certificate for `host` to `dir`, and returns the certificate.
fn certificate(dir: &Path, host: &str) -> String {
    let mut parameters = rcgen::CertificateParams::new([host.to_string()]).unwrap();
    let name = format!("server at {host}");
    parameters
        .distinguished_name
        .push(rcgen::DnType::CommonName, name);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = parameters.self_signed(&key).unwrap().pem();
    std::fs::write(dir.join("key.pem"), key.serialize_pem()).unwrap();
    std::fs::write(dir.join("cert.pem"), &certificate).unwrap();
    certificate
}

/// Restarts a server with further options, each of which names a file in its directory.
async fn restart_with_files(server: &mut Host, options: &[&str]) {
    server.connect().await;
    server.kill();
    let option = |name: &&str| format!("--ssl-{name}={}/{name}.pem", server.dir.display());
    server.command.extend(options.iter().map(option));
    server.revive();
    server.connect().await;
}

/// Returns a column of SHOW REPLICA STATUS by the end of its name; empty if there is none.
async fn replica_status(replica: &Host, suffix: &str) -> String {
    // Provisioning kills all sessions.
    let mut conn = replica.connect().await;
    let row: Option<Row> = conn.query_first("SHOW REPLICA STATUS").await.ok().flatten();
    let value = |row: Row| {
        let mut columns = row.columns_ref().iter();
        row.get(columns.position(|c| c.name_str().ends_with(suffix))?)
    };
    row.and_then(value).unwrap_or_default()
}

/// Starts a proxy whose shard is `primary`, and that trusts the certificates in `dir`/ca.pem.
async fn start_proxy(dir: &Path, primary: &Host, token: &str) -> Host {
    let mut proxy = Host::new(dir, 4);
    let (user, password) = MANAGER;
    let config = format!(
        "[proxy]\nlisten = '{address}:3306'\n[admin]\nlisten = '{address}:8080'\ntoken_file = '{token}'\n\
         [meta]\ndir = '{at}/meta'\n[[users]]\nname = '{user}'\npassword = {verifiers:?}\n\
         [[shards]]\nname = 's1'\nhost = '{primary}'\ntls_ca = '{at}/ca.pem'\n\
         manager_user = '{user}'\nmanager_password = '{password}'\n",
        address = proxy.address,
        at = dir.display(),
        verifiers = verifiers(password),
        primary = primary.address,
    );
    let file = proxy.dir.join("shardwright.toml");
    std::fs::write(&file, config).unwrap();
    proxy.run(&format!("{SHARDWRIGHT} proxy --config {}", file.display()));
    proxy.connect().await;
    proxy
}

/// Adds a replica whose CA file lacks the primary's certificate at first. The proxy trusts both servers.
pub async fn check_verification(mysql: Option<&Path>) {
    network(&["router"]);
    let dir = TestDir::new("replication-tls");
    let token = secret_file(&dir, "token", &"0123456789abcdef".repeat(4));
    let mut primary = Host::with_server(&dir, 10, mysql);
    let mut replica = Host::with_server(&dir, 11, mysql);
    let own = certificate(&replica.dir, &replica.address);
    let both = certificate(&primary.dir, &primary.address) + &own;
    for trusting in [&*dir, &*primary.dir] {
        std::fs::write(trusting.join("ca.pem"), &both).unwrap();
    }
    let replica_ca = replica.dir.join("ca.pem");
    std::fs::write(&replica_ca, &own).unwrap();
    restart_with_files(&mut primary, &["cert", "key", "ca"]).await;
    restart_with_files(&mut replica, &["cert", "key"]).await;
    let proxy = start_proxy(&dir, &primary, &token).await;
    let ctl = |command: &str| {
        let endpoint = format!("{}:8080", proxy.address);
        let mut process = std::process::Command::new(shardctl());
        process.args(["--endpoint", &endpoint, "--token-file", &token]);
        let output = process.args(command.split(' ')).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let add = format!("instance add s1 {}", replica.address);
    let refusal = ctl(&format!("{add} --dry-run"));
    restart_with_files(&mut replica, &["ca"]).await;
    println!("{}", ctl(&format!("{add} --no-wait --yes")));

    if mysql.is_some() {
        let mut jobs = String::new();
        eventually("the clone ends", async || {
            jobs = ctl("job list --output json");
            jobs.contains("cannot clone") || jobs.contains("waiting for")
        })
        .await;
        assert!(jobs.contains("certificate verify failed"), "{jobs}");
        std::fs::write(&replica_ca, &both).unwrap();
        eventually("the clone replicates", async || {
            replica.revive();
            ctl("instance list --output json").contains("\"confirmed\": true")
        })
        .await;
        std::fs::write(&replica_ca, &own).unwrap();
        // The cluster starts it again.
        let mut conn = replica.connect().await;
        conn.query_drop("STOP REPLICA IO_THREAD").await.unwrap();
    }
    let mut error = String::new();
    eventually("the replica tries to connect", async || {
        error = replica_status(&replica, "Last_IO_Error").await;
        error.contains("SSL") || replica_status(&replica, "IO_Running").await == "Yes"
    })
    .await;
    assert!(
        error.contains("SSL"),
        "the replica accepts its primary: {error}"
    );
    std::fs::write(&replica_ca, &both).unwrap();
    eventually("the replica connects", async || {
        replica_status(&replica, "IO_Running").await == "Yes"
    })
    .await;
    assert_eq!(replica_status(&replica, "Verify_Server_Cert").await, "Yes");
    assert!(refusal.contains("ssl_ca is not set"), "{refusal}");

    let change = match mysql {
        Some(_) => "CHANGE REPLICATION SOURCE TO SOURCE",
        None => "CHANGE MASTER TO MASTER",
    };
    let unverified = format!("STOP REPLICA; {change}_SSL_VERIFY_SERVER_CERT = 0; START REPLICA");
    eventually("inspect reports an unverified primary", async || {
        let _ = replica.connect().await.query_drop(&unverified).await;
        ctl("inspect").contains("does not verify")
    })
    .await;
}

#[tokio::test]
async fn replica_verifies_the_primary() {
    if enter_namespace(module_path!(), "replica_verifies_the_primary") {
        check_verification(None).await;
    }
}
