//! The binaries under test.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::SystemTime;

/// Path of the `shardwright` binary.
pub const SHARDWRIGHT: &str = env!("CARGO_BIN_EXE_shardwright");

/// Path of the `shardctl` binary. It belongs to another package, so cargo builds it for `cargo test
/// --workspace` but not for this test target alone. It is built here if it is missing or older than its
/// sources.
pub fn shardctl() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        let dir = Path::new(SHARDWRIGHT).parent().unwrap();
        let binary = dir.join("shardctl");
        if !is_fresh(&binary) {
            build(dir);
        }
        assert!(is_fresh(&binary), "{} cannot be built", binary.display());
        binary
    })
}

fn modified_at(path: impl AsRef<Path>) -> Option<SystemTime> {
    std::fs::metadata(path).ok()?.modified().ok()
}

/// Whether a binary is newer than its sources, which cargo lists in its `.d` file: `binary: source source
/// ...`.
fn is_fresh(binary: &Path) -> bool {
    let list = std::fs::read_to_string(binary.with_extension("d")).unwrap_or_default();
    let (Some((_, sources)), Some(built)) = (list.split_once(": "), modified_at(binary)) else {
        return false;
    };
    let is_older = |source: &str| modified_at(source).is_some_and(|at| at <= built);
    sources.split_whitespace().all(is_older)
}

fn build(dir: &Path) {
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        // `tests/run.sh` sets it for the harness; build scripts would see it and rebuild everything.
        .env_remove("RUSTC_BOOTSTRAP")
        .args(["build", "--quiet", "-p", "shardwright-shardctl"])
        .arg("--target-dir")
        .arg(dir.parent().unwrap());
    if dir.ends_with("release") {
        cargo.arg("--release");
    }
    let done = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).status();
    assert!(done.unwrap().success());
}
