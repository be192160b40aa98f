//! Other users of the host cannot read the files that hold password hashes.

use crate::harness::cluster::Cluster;
use crate::operation::shardctl::ctl_ok;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Parts of the paths of such files: the metadata store, the catalog cache, the servers' files and backups.
const SENSITIVE: [&str; 4] = ["/meta.redb", "/catalog.cache", "/data/", "/manifests/"];

/// Lists the sensitive files that a user who is neither owner nor in the group can reach and read.
fn exposed(path: &Path) -> Vec<String> {
    let mode = path
        .metadata()
        .map_or(0, |found| found.permissions().mode());
    if path.is_dir() {
        let entries = path
            .read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .filter(|_| mode & 0o001 != 0);
        return entries.flat_map(|entry| exposed(&entry.path())).collect();
    }
    let path = path.display().to_string();
    let is_exposed = mode & 0o004 != 0 && SENSITIVE.iter().any(|part| path.contains(part));
    Vec::from_iter(is_exposed.then_some(path))
}

#[test]
fn files_with_password_hashes_are_private() {
    let options = ["--meta", "1"];
    let cluster = Cluster::start("file-modes", 1, &options);
    let location = cluster.dir.join("backups");
    // A location with other content keeps its own mode.
    std::fs::create_dir_all(location.join("lost+found")).unwrap();
    let backup = ["backup", "create", "--to", location.to_str().unwrap()];
    ctl_ok(&cluster, &backup);
    assert_eq!(exposed(&cluster.dir), [""; 0]);

    // The modes that earlier versions have left.
    let mut chmod = Command::new("chmod");
    chmod.args(["-fR", "o+rX", "meta", "shards", "backups"]);
    chmod.current_dir(&*cluster.dir).status().unwrap();
    let before = exposed(&cluster.dir).join(" ");
    assert!(
        SENSITIVE.iter().all(|part| before.contains(part)),
        "{before}"
    );
    let cluster = cluster.restart(1, &options);
    ctl_ok(&cluster, &backup);
    assert_eq!(exposed(&cluster.dir), [""; 0]);
    cluster.stop();
}
