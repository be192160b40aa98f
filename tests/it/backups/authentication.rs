//! Changes to an encrypted repository by someone who does not have its key.

use super::fixture::{Standalone, restore};
use crate::harness::bare_server::BareServer;
use crate::harness::temp_dir::secret_file;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// A cluster with a backup in an encrypted repository.
struct Victim {
    cluster: Standalone,
    location: String,
    key: String,
}

impl Victim {
    /// Takes a backup, and returns the path of its manifest.
    fn back_up(&self) -> PathBuf {
        let create = [
            "backup",
            "create",
            "--to",
            &self.location,
            "--key-file",
            &self.key,
        ];
        let backup = self.cluster.ctl(&create);
        let name = backup["name"].as_str().unwrap();
        format!("{}/manifests/{name}.json.zst", self.location).into()
    }

    fn verify(&self, more: &[&str]) -> (i32, String) {
        self.cluster
            .try_ctl(&[&["backup", "verify", "--from", &self.location], more].concat())
    }

    /// Asserts that verifying and restoring fail while `file` has the content `forged`.
    fn assert_rejects(&self, file: &Path, forged: &[u8], why: &str) {
        let original = fs::read(file).unwrap();
        fs::write(file, forged).unwrap();
        let with_key = ["--key-file", &self.key];
        for (code, text) in [
            self.verify(&with_key),
            restore(&self.location, &[1], &with_key),
        ] {
            assert!(code == 1 && text.contains(why), "{why}: {text}");
        }
        fs::write(file, original).unwrap();
    }
}

#[test]
fn altered_manifests_and_downgrades_are_rejected() {
    let server = BareServer::start("authenticated");
    let cluster = Standalone::start(&[server.port], &[]);
    let victim = Victim {
        location: cluster.dir.join("backups").display().to_string(),
        key: secret_file(&cluster.dir, "key", &"11".repeat(32)),
        cluster,
    };
    let older = fs::read(victim.back_up()).unwrap();
    let file = victim.back_up();
    let stored = fs::read(&file).unwrap();
    let mut manifest: Value =
        serde_json::from_slice(&zstd::decode_all(&stored[..]).unwrap()).unwrap();
    for shard in manifest["points"][0]["shards"]
        .as_object_mut()
        .unwrap()
        .values_mut()
    {
        shard["base"]["files"] = json!([]);
    }
    let edited = zstd::encode_all(manifest.to_string().as_bytes(), 1).unwrap();
    let with_old_tag = [&edited[..], &stored[stored.len() - 40..]].concat();
    for forged in [edited, with_old_tag, older] {
        victim.assert_rejects(&file, &forged, "is damaged or altered");
    }

    let file = Path::new(&victim.location).join("repository.json");
    let identity: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let cluster = &identity["cluster"];
    let downgraded = json!({"format": 1, "cluster": cluster, "key": identity["key"]});
    for (forged, why) in [
        (&downgraded, "a format that this version cannot read"),
        (
            &json!({"format": 1, "cluster": cluster, "key": null}),
            "have been replaced",
        ),
        (
            &json!({"format": 2, "cluster": "other", "key": identity["key"]}),
            "was altered",
        ),
    ] {
        victim.assert_rejects(&file, forged.to_string().as_bytes(), why);
    }
    assert!(
        victim
            .verify(&["--key-file", &victim.key])
            .1
            .contains("intact")
    );
    assert!(
        victim
            .verify(&[])
            .1
            .contains("not authenticated without --key-file")
    );
}
