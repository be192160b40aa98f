//! Temporary directories for tests. They are in memory if there is room, because DDL on disk is several times
//! slower. Crash tests are unaffected: writes of a killed process survive in both places.

use std::fs::{File, Permissions};
use std::ops::Deref;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

const MEMORY: &str = "/dev/shm";
/// Free space required to use `MEMORY`.
const MIN_FREE_MIB: u64 = 8_000;
/// Marker file in a run's directory: a test failed, so the directory is retained until the next run.
const FAILED: &str = "failed";
/// Cleanup script. Waits for the test process to exit (closing its stdin) and for the servers to stop.
const REMOVER: &str = r#"cat >/dev/null
for _ in $(seq 120); do
  echo "=$RUN/" | grep -qsFf - /proc/[0-9]*/cmdline || break
  sleep 1
done
[ -e "$RUN/$FAILED" ] || rm -rf "$RUN""#;

/// A directory for one test. It is removed on drop unless the test failed, so that failures can be inspected.
pub struct TestDir(PathBuf);

impl TestDir {
    /// Creates a uniquely named directory under [`run_dir`].
    pub fn new(name: &str) -> TestDir {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        let n = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = run_dir().join(format!("{name}-{n}"));
        std::fs::create_dir_all(&path).unwrap();
        TestDir(path)
    }
}

/// Returns the parent of all test directories. It is named after the process id and removed when the process
/// exits.
pub fn run_dir() -> &'static Path {
    static RUN: OnceLock<(PathBuf, Child)> = OnceLock::new();
    let (path, _remover) = RUN.get_or_init(|| {
        let all = base_dir();
        sweep(&all);
        let path = all.join(std::process::id().to_string());
        std::fs::create_dir_all(&path).unwrap();
        // The remover keeps the lock, which protects the servers that are still stopping from `sweep`.
        let locked = File::open(&path).unwrap();
        locked.lock().unwrap();
        let remover = Command::new("sh")
            .args(["-c", REMOVER])
            .env("RUN", &path)
            .env("FAILED", FAILED)
            .stdin(Stdio::piped())
            .stdout(locked)
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();
        (path, remover.unwrap())
    });
    path
}

/// Returns the parent of all run directories. `SHARDWRIGHT_TEST_DIR` overrides it, for example to use a disk.
fn base_dir() -> PathBuf {
    if let Some(chosen) = std::env::var_os("SHARDWRIGHT_TEST_DIR") {
        return std::path::absolute(chosen)
            .unwrap()
            .join("shardwright-tests");
    }
    if free_mib(MEMORY).is_none_or(|free| free < MIN_FREE_MIB) {
        return env!("CARGO_TARGET_TMPDIR").into();
    }
    let user = std::fs::metadata("/proc/self").unwrap().uid();
    Path::new(MEMORY).join(format!("shardwright-tests-{user}"))
}

fn free_mib(dir: &str) -> Option<u64> {
    let mut df = Command::new("df");
    let output = df.args(["--output=avail", "-m", dir]).output().ok()?;
    let output = String::from_utf8(output.stdout).ok()?;
    output.lines().last()?.trim().parse().ok()
}

/// Removes the directories of finished runs.
fn sweep(all: &Path) {
    for entry in std::fs::read_dir(all).into_iter().flatten().flatten() {
        let pid = entry.file_name().to_string_lossy().parse::<u32>();
        let has_exited = pid.is_ok_and(|pid| !Path::new(&format!("/proc/{pid}")).exists());
        if has_exited && File::open(entry.path()).is_ok_and(|dir| dir.try_lock().is_ok()) {
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

/// Writes a file that only its owner can read, as the configuration requires for secrets. Returns its path.
pub fn secret_file(dir: &Path, name: &str, text: &str) -> String {
    let file = dir.join(name);
    std::fs::write(&file, text).unwrap();
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    file.to_str().unwrap().to_string()
}

impl Deref for TestDir {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "the files of this test are retained in {}",
                self.0.display()
            );
            let _ = std::fs::write(run_dir().join(FAILED), "");
        } else {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }
}
