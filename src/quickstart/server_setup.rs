//! The data directory and the command line of one MariaDB or MySQL server.

use super::server_program::{ServerFlavor, ServerProgram, command, is_root};
use super::time_zones;
use anyhow::{Result, anyhow, bail};
use std::path::Path;
use std::process::Command;

/// An empty MySQL data directory. Initializing one takes many seconds, so all servers start as its copies.
pub(super) const TEMPLATE_DIR: &str = "mysql_template";

/// After a clone, MySQL exits with status 16 and expects its parent to start it again. With the trap, the
/// shell outlives a server that is shutting down.
const RESTART_LOOP: &str =
    r#"export MYSQLD_PARENT_PID=$$; trap exit TERM; while "$@"; [ $? = 16 ]; do :; done"#;

// Also passed at installation, because a server rewrites a redo log of a different size.
const MARIADB_REDO_LOG: &str = "--innodb-log-file-size=64M";
const MYSQL_REDO_LOG: &str = "--loose-innodb-redo-log-capacity=32M";

/// These include production settings, so that `shardctl inspect` reports no findings.
const COMMON_OPTIONS: &[&str] = &[
    "--socket=mysqld.sock",
    "--bind-address=127.0.0.1",
    "--log-bin=binlog",
    "--sync-binlog=1",
    "--innodb-buffer-pool-size=256M",
];
const MARIADB_OPTIONS: &[&str] = &[
    "--no-defaults",
    "--skip-name-resolve",
    "--character-set-server=utf8mb4",
    "--collation-server=utf8mb4_general_ci",
    "--performance-schema=OFF",
    "--log-slave-updates",
    "--binlog-format=ROW",
    "--expire-logs-days=1",
    "--plugin-load-add=disks",
    MARIADB_REDO_LOG,
];
const MYSQL_OPTIONS: &[&str] = &[
    // With --no-defaults, the server would also ignore what the cluster has stored with SET PERSIST.
    "--defaults-file=/dev/null",
    "--loose-mysqlx=OFF",
    // The default is a directory that only some packages create.
    "--secure-file-priv=NULL",
    "--gtid-mode=ON",
    "--enforce-gtid-consistency=ON",
    "--relay-log=relay",
    "--binlog-expire-logs-seconds=86400",
    "--plugin-load-add=semisync_source.so;semisync_replica.so;mysql_clone.so",
    // These threads poll, which costs an idle server most of its CPU time.
    "--innodb-log-writer-threads=OFF",
    MYSQL_REDO_LOG,
];

/// What a server is created and started from.
pub(super) struct ServerSetup<'a> {
    pub(super) program: &'a ServerProgram,
    /// The server's own directory, which contains its data directory.
    pub(super) server_dir: &'a Path,
    /// The values of `--shard-option`.
    pub(super) options: &'a [String],
}

impl ServerSetup<'_> {
    /// Returns the command that runs the server. The caller adds the port and the server id.
    pub(super) fn start_command(&self) -> Result<Command> {
        let mut start = match self.program.flavor {
            ServerFlavor::MariaDb => {
                let mut server = command(&self.program.path);
                server.args(MARIADB_OPTIONS).args(self.base_dir_option());
                server
            }
            ServerFlavor::MySql => {
                let mut shell = command("sh");
                shell.args(["-c", RESTART_LOOP, "sh"]);
                shell.arg(&self.program.path).args(MYSQL_OPTIONS);
                shell
            }
        };
        start
            .args(self.file_options(&self.server_dir.join("data"))?)
            .arg(path_option("pid-file", &self.server_dir.join("pid")))
            .args(COMMON_OPTIONS)
            .args(self.flags());
        Ok(start)
    }

    /// Creates the data directory, in which root has no password. `dir` is the quickstart's directory.
    pub(super) fn install(&self, dir: &Path) -> Result<()> {
        let time_zones = time_zones::file(dir, self.program)?;
        let data = self.server_dir.join("data");
        if self.program.flavor == ServerFlavor::MariaDb {
            return self.initialize_mariadb(&data, time_zones.as_deref());
        }
        let template = dir.join(TEMPLATE_DIR);
        if !template.is_dir() {
            self.create_atomically(&template, |new| {
                self.initialize_mysql(new, time_zones.as_deref())
            })?;
        }
        self.create_atomically(&data, |new| {
            run(command("cp").arg("-a").arg(&template).arg(new))
        })
    }

    /// Lets `create` write a directory under another name, so that an interrupted start can be repeated.
    fn create_atomically(
        &self,
        target: &Path,
        create: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        let partial = self.server_dir.join("partial");
        let _ = std::fs::remove_dir_all(&partial);
        create(&partial)?;
        std::fs::rename(&partial, target).map_err(|e| anyhow!("{}: {e}", target.display()))
    }

    fn initialize_mariadb(&self, data: &Path, time_zones: Option<&Path>) -> Result<()> {
        run(command(self.program.tool("mariadb-install-db"))
            .args([
                "--no-defaults",
                "--skip-test-db",
                "--auth-root-authentication-method=normal",
            ])
            .args(self.base_dir_option())
            .args(self.file_options(data)?)
            .arg(MARIADB_REDO_LOG)
            .args(time_zones.map(|file| path_option("extra-file", file)))
            .args(self.flags().filter(|flag| is_innodb_option(flag))))
    }

    fn initialize_mysql(&self, data: &Path, time_zones: Option<&Path>) -> Result<()> {
        // lower_case_table_names cannot be changed later.
        let flags = self
            .flags()
            .filter(|flag| is_innodb_option(flag) || flag.starts_with("--lower"));
        run(command(&self.program.path)
            .args(["--no-defaults", "--initialize-insecure", MYSQL_REDO_LOG])
            .args([
                "--innodb-log-writer-threads=OFF",
                "--innodb-flush-log-at-trx-commit=0",
            ])
            .args(self.file_options(data)?)
            .args(time_zones.map(|file| path_option("init-file", file)))
            .args(flags))?;
        // Each copy must generate its own server UUID.
        Ok(std::fs::remove_file(data.join("auto.cnf"))?)
    }

    /// Returns the options that say where the server writes, and as which user.
    fn file_options(&self, data: &Path) -> Result<Vec<String>> {
        // In a shared tmpdir, a starting server deletes the temporary tables of others.
        let tmp = self.server_dir.join("tmp");
        std::fs::create_dir_all(&tmp).map_err(|e| anyhow!("{}: {e}", tmp.display()))?;
        let mut options = vec![path_option("datadir", data), path_option("tmpdir", &tmp)];
        // A server refuses to run as root otherwise.
        options.extend(is_root().then(|| "--user=root".to_string()));
        Ok(options)
    }

    /// Unlike MySQL, MariaDB does not derive the location of its other files from that of the program.
    fn base_dir_option(&self) -> Option<String> {
        self.program
            .base_dir
            .as_deref()
            .map(|base| path_option("basedir", base))
    }

    fn flags(&self) -> impl Iterator<Item = String> {
        self.options.iter().map(|option| format!("--{option}"))
    }
}

fn is_innodb_option(flag: &str) -> bool {
    flag.starts_with("--innodb") || flag.starts_with("--loose-innodb")
}

fn path_option(name: &str, path: &Path) -> String {
    format!("--{name}={}", path.display())
}

fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command
        .output()
        .map_err(|e| anyhow!("cannot run {program}: {e}"))?;
    if !output.status.success() {
        bail!(
            "{program} failed: {}{}",
            String::from_utf8_lossy(&output.stderr),
            String::from_utf8_lossy(&output.stdout)
        );
    }
    Ok(())
}
