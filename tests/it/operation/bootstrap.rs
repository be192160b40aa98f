//! Setting up a cluster: `shardctl pki init`, `shardctl cluster init`, the probes of metadata nodes, and
//! certificate expiry.

use crate::harness::cluster::Cluster;
use crate::harness::meta_node::{MetaNodes, ctl_in, json_in};
use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::operation::shardctl::json as ctl_json;
use serde_json::json;
use std::os::unix::fs::PermissionsExt;

#[track_caller]
fn assert_refused(nodes: &MetaNodes, args: &str, why: &str) {
    let (code, text) = ctl_in(&nodes.dir, args);
    assert!(code == 1 && text.contains(why), "{args}: {code}: {text}");
}

#[tokio::test]
async fn cluster_init_bootstraps_once_and_adds_missing_nodes() {
    let mut nodes = MetaNodes::new(3, true);
    nodes.start(1).await;
    nodes.start(2).await;
    let all = format!("{} --wait 0s", nodes.init_args(&[1, 2, 3]));
    assert_refused(&nodes, &all, "node 3 at");
    let plan = json_in(&nodes.dir, &(nodes.init_args(&[2, 1]) + " --dry-run"));
    assert_eq!(plan["bootstrapped"], 1);
    let waiting = nodes.get(1, "/readyz");
    assert!(waiting.starts_with("HTTP/1.1 503"), "{waiting}");
    assert!(waiting.contains("not a member"), "{waiting}");
    assert!(nodes.get(1, "/v1/state").starts_with("HTTP/1.1 401"));

    assert_eq!(nodes.init(&[1, 2])["changed"], true);
    let again = nodes.init_args(&[1, 2]);
    let with_tls_ca = again.replace("--cluster-ca", "--tls-ca");
    assert_eq!(json_in(&nodes.dir, &with_tls_ca)["changed"], false);
    let without_ca = again.replace("--cluster-ca ca.pem", "--wait 0s");
    assert_refused(&nodes, &without_ca, "if it uses TLS, pass --cluster-ca");
    nodes.start(3).await;
    let grown = nodes.init(&[1, 2, 3]);
    assert_eq!(grown["bootstrapped"], json!(null));
    assert_eq!(grown["added"], json!([3]));
    let info = &grown["cluster"]["members"][2]["info"];
    assert!(info["certificate_expires_ms"].is_u64(), "{info}");
    for id in 1..=3 {
        nodes.until_ok(id, "/readyz").await;
    }
    let metrics = nodes.get(1, "/metrics");
    assert!(metrics.contains("shardwright_meta_voters 3\n"), "{metrics}");

    // A member that is down is not missing.
    nodes.kill(1);
    assert_eq!(nodes.init(&[1, 2, 3])["changed"], false);
    nodes.kill(2);
    let is_not_ready = async || nodes.get(3, "/readyz").starts_with("HTTP/1.1 503");
    eventually("a node without a majority is not ready", is_not_ready).await;
    assert_refused(&nodes, &all, "has no leader");
    // The first node loses its disk while the others are down.
    nodes.kill(3);
    std::fs::remove_dir_all(nodes.dir.join("m1")).unwrap();
    nodes.start(1).await;
    assert_refused(&nodes, &all, "only if all nodes respond");
    assert!(nodes.get(1, "/readyz").contains("not a member"));
}

#[tokio::test]
async fn cluster_init_refuses_wrong_input() {
    let mut nodes = MetaNodes::new(2, false);
    for id in [1, 2] {
        nodes.start(id).await;
        nodes.init(&[id]);
    }
    let both = nodes.init_args(&[1, 2]);
    assert_refused(&nodes, &both, "belongs to another metadata service");
    let one = nodes.init_args(&[1]);
    assert_refused(&nodes, &one.replace("1=", "5="), "has the id 1, not 5");
    let wrong_token = one.replace("cluster.token", "admin.token");
    assert_refused(&nodes, &wrong_token, "refused the token");
    let remote = one.replace("127.0.0.1", "192.0.2.1");
    assert_refused(&nodes, &remote, "--cluster-ca");
    assert_eq!(ctl_in(&nodes.dir, &nodes.init_args(&[1, 1])).0, 2);
}

#[test]
fn pki_init_writes_only_what_is_missing_or_outdated() {
    let dir = TestDir::new("pki");
    let init = |args: &str| json_in(&dir, &format!("pki init --dir pki {args}"));
    let names = "--name a --name b=*.Example.com,10.0.0.7,::1";
    let plan = init(&format!("{names} --dry-run"));
    assert!(!dir.join("pki").exists());
    let first = init(names);
    assert_eq!(first["written"], plan["written"]);
    assert_eq!(first["written"].as_array().unwrap().len(), 8);
    for secret in ["ca.key", "a.key", "cluster.token", "admin.token"] {
        let file = std::fs::metadata(dir.join("pki").join(secret)).unwrap();
        assert_eq!(file.permissions().mode() & 0o777, 0o600, "{secret}");
    }
    assert_eq!(init(names)["changed"], false);
    assert_eq!(init("--name a b=b.example")["written"], json!(["b.pem"]));
    assert_eq!(init("--name b --renew")["written"], json!(["b.pem"]));
    for same_names in ["--name b=b.example", "--name b"] {
        assert_eq!(init(same_names)["changed"], false, "{same_names}");
    }
    // A lost CA certificate is rebuilt from its key, and the certificates stay valid.
    std::fs::remove_file(dir.join("pki/ca.pem")).unwrap();
    assert_eq!(init("--name a")["written"], json!(["ca.pem"]));
    std::fs::copy(dir.join("pki/a.key"), dir.join("pki/ca.key")).unwrap();
    let (code, text) = ctl_in(&dir, "pki init --dir pki --name c");
    assert!(
        code == 1 && text.contains("did not create the CA"),
        "{text}"
    );
    for name in ["../a", "ca", "a=", "a=b..c"] {
        let (code, _) = ctl_in(&dir, &format!("pki init --dir pki --name {name}"));
        assert_eq!(code, 2, "{name}");
    }
}

#[test]
fn inspect_warns_of_an_expiring_certificate_through_any_endpoint() {
    let dir = TestDir::new("expiring");
    json_in(&dir, "pki init --dir . --name localhost --days 20");
    let [cert, key] = ["pem", "key"].map(|kind| format!("{}/localhost.{kind}", dir.display()));
    let cluster = Cluster::start("expiring", 1, &["--tls-cert", &cert, "--tls-key", &key]);
    let report = ctl_json(&cluster, &["inspect"]);
    let mut findings = report["findings"].as_array().unwrap().iter();
    let expiry = findings.find(|f| f["text"].as_str().unwrap().contains(&cert));
    assert_eq!(expiry.unwrap()["severity"], "warning", "{report}");

    let down = free_port();
    let up = cluster.admin;
    let endpoints = format!("--endpoint 127.0.0.1:{down},127.0.0.1:{up}");
    json_in(&dir, &format!("{endpoints} settings set lease_ms 4000"));
    let version = json_in(&dir, &format!("{endpoints} version"));
    assert!(version["catalog_format"].as_u64() >= Some(1), "{version}");
    cluster.stop();
}
