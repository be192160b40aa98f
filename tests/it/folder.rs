//! Folders of the tests: in memory where there is room, since DDL on a disk takes several times as long.
//! No test loses by it: what a killed process has written stays in both places.

use std::fs::Permissions;
use std::ops::Deref;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

const MEMORY: &str = "/dev/shm";
/// What has to be free there.
const ROOM_MIB: u64 = 8_000;
/// In the folder of a run, says that a test failed: the folder then stays until the next run.
const FAILED: &str = "failed";
/// Waits for the end of the tests, which closes its input, and of the servers that end with them.
const REMOVER: &str = r#"cat >/dev/null
for _ in $(seq 120); do
  echo "=$RUN/" | grep -qsFf - /proc/[0-9]*/cmdline || break
  sleep 1
done
[ -e "$RUN/$FAILED" ] || rm -rf "$RUN""#;

/// A folder for one test. It is removed when dropped, unless the test failed: then it shows why.
pub struct Folder(PathBuf);

impl Folder {
    /// Makes one.
    pub fn new(name: &str) -> Folder {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        let n = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = of_this_run().join(format!("{name}-{n}"));
        std::fs::create_dir_all(&path).unwrap();
        Folder(path)
    }
}

/// The folder that all others are in. It bears the id of the process, and goes with it.
pub fn of_this_run() -> &'static Path {
    static RUN: OnceLock<(PathBuf, Child)> = OnceLock::new();
    let (path, _remover) = RUN.get_or_init(|| {
        let all = of_all_runs();
        sweep(&all);
        let path = all.join(std::process::id().to_string());
        std::fs::create_dir_all(&path).unwrap();
        let remover = Command::new("sh")
            .args(["-c", REMOVER])
            .env("RUN", &path)
            .env("FAILED", FAILED)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();
        (path, remover.unwrap())
    });
    path
}

/// SHARDWRIGHT_TEST_DIR chooses another place, such as a disk.
fn of_all_runs() -> PathBuf {
    if let Some(chosen) = std::env::var_os("SHARDWRIGHT_TEST_DIR") {
        return std::path::absolute(chosen)
            .unwrap()
            .join("shardwright-tests");
    }
    if free_mib(MEMORY).is_none_or(|free| free < ROOM_MIB) {
        return env!("CARGO_TARGET_TMPDIR").into();
    }
    let user = std::fs::metadata("/proc/self").unwrap().uid();
    Path::new(MEMORY).join(format!("shardwright-tests-{user}"))
}

fn free_mib(folder: &str) -> Option<u64> {
    let mut df = Command::new("df");
    let said = df.args(["--output=avail", "-m", folder]).output().ok()?;
    let said = String::from_utf8(said.stdout).ok()?;
    said.lines().last()?.trim().parse().ok()
}

/// Removes the folders of runs that have ended.
fn sweep(all: &Path) {
    for entry in std::fs::read_dir(all).into_iter().flatten().flatten() {
        let pid = entry.file_name().to_string_lossy().parse::<u32>();
        if pid.is_ok_and(|pid| !Path::new(&format!("/proc/{pid}")).exists()) {
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

/// A file that only its owner reads, as the configuration wants it for secrets; gives its path.
pub fn secret_file(dir: &Path, name: &str, text: &str) -> String {
    let file = dir.join(name);
    std::fs::write(&file, text).unwrap();
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    file.to_str().unwrap().to_string()
}

impl Deref for Folder {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the files of this test stay in {}", self.0.display());
            let _ = std::fs::write(of_this_run().join(FAILED), "");
        } else {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }
}
