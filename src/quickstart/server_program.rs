//! The MariaDB or MySQL installation that a quickstart's servers run from.

use anyhow::{Result, anyhow, bail};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// File that records the value of `--server`, for restarts and for servers that are added later.
pub(super) const SERVER_FILE: &str = "server_program";
const DEFAULT_PROGRAM: &str = "mariadbd";
/// The first version with the semi-sync plugins `semisync_source` and `semisync_replica`.
const OLDEST_MYSQL: [u32; 3] = [8, 0, 26];

/// The product that a server belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServerFlavor {
    MariaDb,
    MySql,
}

impl ServerFlavor {
    /// Returns the product's name.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::MariaDb => "MariaDB",
            Self::MySql => "MySQL",
        }
    }

    /// Parses the output of `--version`, such as `/usr/sbin/mysqld  Ver 8.4.2 for Linux on x86_64`.
    fn from_version(output: &str) -> Result<Self> {
        let (program, version) = output.split_once(" Ver ").unwrap_or_default();
        let name = program.trim().trim_end_matches("-debug");
        if !name.ends_with("mysqld") && !name.ends_with("mariadbd") {
            bail!("it is not a MySQL or MariaDB server; name the program mysqld or mariadbd");
        }
        if version.contains("MariaDB") {
            return Ok(Self::MariaDb);
        }
        let number = version.split([' ', '-']).next().unwrap_or_default();
        let parts = number
            .split('.')
            .map(|part| part.parse::<u32>().unwrap_or(0));
        if parts.lt(OLDEST_MYSQL) {
            bail!("it is MySQL {number}; the quickstart needs 8.0.26 or later");
        }
        Ok(Self::MySql)
    }

    /// Returns the flavor of the data in a quickstart's directory, if it has any.
    fn of_data(dir: &Path) -> Option<Self> {
        let data = dir.join("shards/s1/data");
        if data.join("mysql.ibd").exists() {
            return Some(Self::MySql);
        }
        data.join("mysql").is_dir().then_some(Self::MariaDb)
    }
}

/// An installed `mysqld` or `mariadbd`.
#[derive(Debug)]
pub(super) struct ServerProgram {
    pub(super) path: PathBuf,
    pub(super) flavor: ServerFlavor,
    /// The directory above the program's. `None` for the default program, whose tools are in the PATH.
    pub(super) base_dir: Option<PathBuf>,
}

impl ServerProgram {
    /// Checks the value of `--server`: a path, or a name in the PATH.
    pub(super) fn find(given: &Path) -> Result<Self> {
        Self::probe(given).map_err(|e| anyhow!("cannot use {} as --server: {e}", given.display()))
    }

    fn probe(given: &Path) -> Result<Self> {
        let is_name = given.components().count() == 1;
        let found = in_path(given).filter(|_| is_name);
        let path = std::path::absolute(found.as_deref().unwrap_or(given))?;
        if path.is_dir() {
            bail!("it is a directory; name the program mysqld or mariadbd");
        }
        let output = command(&path)
            .args(["--no-defaults", "--version"])
            .output()?;
        if !output.status.success() {
            bail!(
                "--version failed: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        let flavor = ServerFlavor::from_version(&String::from_utf8_lossy(&output.stdout))?;
        let base_dir = path
            .canonicalize()?
            .ancestors()
            .nth(2)
            .map(Path::to_path_buf);
        Ok(Self {
            path,
            flavor,
            base_dir,
        })
    }

    /// Returns the program of the quickstart in `dir`.
    pub(super) fn of(dir: &Path) -> Result<Self> {
        if let Ok(path) = std::fs::read_to_string(dir.join(SERVER_FILE)) {
            return Self::find(Path::new(&path));
        }
        if in_path(Path::new(DEFAULT_PROGRAM)).is_none() {
            bail!(
                "{DEFAULT_PROGRAM} is not installed; run apt-get install mariadb-server, or name a MySQL or \
                 MariaDB server with --server PATH"
            );
        }
        Ok(Self {
            path: DEFAULT_PROGRAM.into(),
            flavor: ServerFlavor::MariaDb,
            base_dir: None,
        })
    }

    /// Records this as the program of the quickstart in `dir`. Fails if the data there has the other flavor.
    pub(super) fn record(&self, dir: &Path) -> Result<()> {
        if let Some(other) = ServerFlavor::of_data(dir).filter(|flavor| *flavor != self.flavor) {
            bail!(
                "{} has {} shards, but {} is {}: pass another --dir, or --fresh to delete them",
                dir.display(),
                other.name(),
                self.path.display(),
                self.flavor.name()
            );
        }
        let file = dir.join(SERVER_FILE);
        std::fs::write(&file, self.path.as_os_str().as_encoded_bytes())
            .map_err(|e| anyhow!("{}: {e}", file.display()))
    }

    /// Returns the path of another program of this installation, or just `name` if it has none.
    pub(super) fn tool(&self, name: &str) -> PathBuf {
        self.base_dir
            .iter()
            .flat_map(|base| ["bin", "scripts"].map(|dir| base.join(dir).join(name)))
            .find(|path| path.is_file())
            .unwrap_or_else(|| name.into())
    }

    /// Returns the command that starts the command-line client.
    pub(super) fn client(&self) -> String {
        let name = match self.flavor {
            ServerFlavor::MariaDb => "mariadb",
            ServerFlavor::MySql => "mysql",
        };
        if in_path(Path::new(name)).is_some() {
            return name.to_string();
        }
        self.tool(name).display().to_string()
    }
}

/// Servers are installed in directories that only root has in its PATH.
fn search_path() -> String {
    let path = std::env::var("PATH").unwrap_or_default();
    format!("{path}:/usr/sbin:/usr/local/sbin")
}

fn in_path(name: &Path) -> Option<PathBuf> {
    let dirs = search_path();
    std::env::split_paths(&dirs)
        .map(|dir| dir.join(name))
        .find(|path| path.is_file())
}

/// Returns a command whose program is also searched in the system's `sbin` directories.
pub(super) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env("PATH", search_path());
    command
}

/// True if this process runs as root.
#[allow(unsafe_code)]
pub(super) fn is_root() -> bool {
    // SAFETY: geteuid has no preconditions.
    unsafe { libc::geteuid() == 0 }
}

#[cfg(test)]
mod tests {
    use super::ServerFlavor;

    #[test]
    fn flavor_follows_from_the_version_and_not_the_name() {
        let flavor = |output: &str| ServerFlavor::from_version(output).ok();
        assert_eq!(
            flavor("/usr/sbin/mysqld  Ver 8.0.39-30 for Linux"),
            Some(ServerFlavor::MySql)
        );
        assert_eq!(
            flavor("mysqld  Ver 10.11.6-MariaDB for Linux"),
            Some(ServerFlavor::MariaDb)
        );
        assert_eq!(flavor("mysqld  Ver 5.7.44 for Linux"), None);
        assert_eq!(flavor("mysql  Ver 8.4.2 for Linux"), None);
    }
}
