//! Runs the `sh` and `sql` blocks of the README and of docs/getting-started.md against a real quickstart, and
//! checks the output that a page shows in `text` blocks.

use crate::harness::binaries::{SHARDWRIGHT, shardctl};
use crate::harness::cluster::cached_install_env;
use crate::harness::ports::{free_block, free_port};
use crate::harness::temp_dir::TestDir;
use crate::operation::admin_api::get;
use std::process::Command;

const README: &str = include_str!("../../../README.md");
const GETTING_STARTED: &str = include_str!("../../../docs/getting-started.md");

/// Precedes every script. Replaces `make quickstart ARGS=...` with the built binary, in the background and on
/// private ports. `make test` is what runs this test.
const PRELUDE: &str = r#"set -euo pipefail
make() {
  [ "$1" != test ] || return 0
  [ "$1" = quickstart ]
  local options=${2:-}
  options=${options#ARGS=}
  target/quickstart/shardwright quickstart ${options/--detach/} --detach --mysql-port "$PROXY_PORT" \
    --admin-port "$ADMIN_PORT" --server-ports-from "$SERVER_PORTS" --shard-option innodb-log-file-size=16M
}
"#;

/// A private directory that stands for the reader's checkout. Its quickstart is stopped on drop.
struct Checkout {
    dir: TestDir,
    proxy_port: u16,
    admin_port: u16,
    server_ports: u16,
}

impl Checkout {
    fn new() -> Checkout {
        let dir = TestDir::new("tutorial");
        let binaries = shardctl().parent().unwrap();
        std::fs::create_dir(dir.join("target")).unwrap();
        std::os::unix::fs::symlink(binaries, dir.join("target/quickstart")).unwrap();
        Checkout {
            dir,
            proxy_port: free_port(),
            admin_port: free_port(),
            server_ports: free_block(),
        }
    }

    /// Runs a shell script that must succeed, and returns its standard output.
    fn run(&self, script: &str) -> String {
        let script = script.replace("--port 3307", "--port $PROXY_PORT");
        let endpoint = format!("127.0.0.1:{}", self.admin_port);
        let output = Command::new("bash")
            .arg("-c")
            .arg(format!("{PRELUDE}{script}"))
            .current_dir(&*self.dir)
            .envs(cached_install_env())
            .env("PROXY_PORT", self.proxy_port.to_string())
            .env("ADMIN_PORT", self.admin_port.to_string())
            .env("SERVER_PORTS", self.server_ports.to_string())
            .env("SHARDWRIGHT_ENDPOINT", endpoint)
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{script}\n{stdout}\n{stderr}");
        stdout
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        let _ = Command::new(SHARDWRIGHT)
            .args(["quickstart", "--stop"])
            .current_dir(&*self.dir)
            .output();
    }
}

/// Returns the page's fenced code blocks as (language, content).
fn code_blocks(page: &str) -> Vec<(&str, &str)> {
    let fenced = page.split("```").skip(1).step_by(2);
    fenced.map(|b| b.split_once('\n').unwrap()).collect()
}

/// Returns the rows of printed tables as words, without padding and horizontal borders.
fn table_rows(text: &str) -> Vec<Vec<&str>> {
    let rows = text.lines().filter(|line| !line.starts_with("+-"));
    rows.map(|row| row.split_whitespace().collect()).collect()
}

/// Runs a page's blocks in order, and returns how many results it has checked.
fn follow(page: &str) -> usize {
    let checkout = Checkout::new();
    let mut client = None;
    let mut printed = String::new();
    let mut checked = 0;
    for (language, content) in code_blocks(page) {
        match language {
            "sh" => {
                printed = checkout.run(content);
                if content.starts_with("make quickstart") {
                    let dashboard = get(checkout.admin_port, "/");
                    assert!(dashboard.starts_with("HTTP/1.1 200"), "{dashboard}");
                }
                if content.starts_with("mariadb ") {
                    client = Some(content.trim_end());
                }
            }
            // Each block gets a new session of the page's own client command, which stops at the first error.
            "sql" => {
                let client = client.expect("the page connects before its first SQL block");
                printed = checkout.run(&format!("{client} --table <<'SQL'\n{content}SQL\n"));
            }
            "text" => {
                assert_eq!(table_rows(&printed), table_rows(content), "{printed}");
                checked += 1;
            }
            other => panic!("cannot run a code block in language {other:?}"),
        }
    }
    checked
}

#[test]
fn the_tutorial_runs_and_prints_what_it_shows() {
    let checked = follow(GETTING_STARTED);
    assert!(checked >= 5, "only {checked} results were checked");
}

/// The soak part `ansible` runs the commands of the later sections.
#[test]
fn the_readme_runs_and_prints_what_it_shows() {
    let (_, from_try_it) = README.split_once("\n## Try it\n").unwrap();
    let (try_it, _) = from_try_it.split_once("\n## ").unwrap();
    assert_eq!(follow(try_it), 1);
}
