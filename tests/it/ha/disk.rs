//! A file system on a loop device, which a test can fill or freeze.

use crate::harness::temp_dir::TestDir;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Unmounted on drop, and at the latest with the test's mount namespace.
pub struct Disk {
    pub path: PathBuf,
}

impl Disk {
    /// Returns false, and says so, on a machine that allows no loop devices.
    pub fn is_supported() -> bool {
        let dir = TestDir::new("disk");
        let is_supported = Disk::mount(&dir).is_some();
        if !is_supported {
            let line = b"NOT TESTED: full and hanging disks (cannot mount a loop device)\n";
            std::io::stderr().write_all(line).unwrap();
        }
        is_supported
    }

    /// Mounts a new file system under `dir`. It has room for a MySQL server and its clone.
    pub fn mount(dir: &Path) -> Option<Disk> {
        let disk = Disk {
            path: dir.join("disk"),
        };
        let script = r#"mkdir "$DISK" && truncate -s 1G "$DISK.img" && mkfs.ext4 -q -m0 "$DISK.img" &&
            mount -o loop,discard "$DISK.img" "$DISK""#;
        disk.shell(script).then_some(disk)
    }

    fn shell(&self, script: &str) -> bool {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("PATH=$PATH:/usr/sbin:/sbin; {script}")]);
        shell
            .env("DISK", &self.path)
            .output()
            .unwrap()
            .status
            .success()
    }

    /// Takes all free space.
    pub fn fill(&self) {
        // Blocks that the file system had reserved come back after the first attempts.
        self.shell(
            r#"cd "$DISK" && for n in 1 2 3 4; do
                fallocate -l 1G "ballast$n"; sync -f .; dd if=/dev/zero "of=ballast$n.end" bs=1k
            done"#,
        );
    }

    /// Makes every write hang.
    pub fn freeze(&self) {
        assert!(self.shell(r#"mountpoint "$DISK" && fsfreeze --freeze "$DISK""#));
    }

    /// Ends both faults.
    pub fn repair(&self) {
        self.shell(r#"fsfreeze --unfreeze "$DISK"; rm -f "$DISK"/ballast*"#);
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.shell(r#"umount "$DISK""#);
    }
}
