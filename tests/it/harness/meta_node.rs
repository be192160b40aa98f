//! Standalone metadata nodes, with the token and certificates of `shardctl pki init`.

use crate::harness::binaries::{SHARDWRIGHT, shardctl};
use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::{DEADLINE, eventually};
use meta_client::http::Http;
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command};

/// Nodes with the ids 1, 2 and so on. They are killed when this is dropped.
pub struct MetaNodes {
    running: Vec<Option<Child>>,
    addresses: Vec<String>,
    has_tls: bool,
    /// Holds the data directories, and the files of `pki init`.
    pub dir: TestDir,
}

/// Runs shardctl in `dir`. Returns its exit code, and its standard output or, after a failure, its errors.
pub fn ctl_in(dir: &std::path::Path, args: &str) -> (i32, String) {
    let mut command = Command::new(shardctl());
    let out = command.args(args.split(' ')).current_dir(dir).output();
    let out = out.unwrap();
    let code = out.status.code().unwrap();
    let text = if code == 0 { out.stdout } else { out.stderr };
    (code, String::from_utf8(text).unwrap())
}

/// Like [`ctl_in`], for a command that must succeed. Returns its JSON output.
pub fn json_in(dir: &std::path::Path, args: &str) -> Value {
    let (code, text) = ctl_in(dir, &format!("{args} --output json"));
    assert_eq!(code, 0, "{args}: {text}");
    serde_json::from_str(&text).unwrap()
}

impl MetaNodes {
    /// Prepares `count` nodes without starting them.
    pub fn new(count: usize, has_tls: bool) -> Self {
        let dir = TestDir::new("nodes");
        json_in(&dir, "pki init --dir . --name node=127.0.0.1");
        // The mode of a Kubernetes Secret in a pod that does not run as root.
        let mode = PermissionsExt::from_mode(0o440);
        std::fs::set_permissions(dir.join("cluster.token"), mode).unwrap();
        let addresses = (0..count).map(|_| format!("127.0.0.1:{}", free_port()));
        Self {
            running: (0..count).map(|_| None).collect(),
            addresses: addresses.collect(),
            has_tls,
            dir,
        }
    }

    pub fn address(&self, id: usize) -> &str {
        &self.addresses[id - 1]
    }

    /// Starts a node with neither --init nor --join, and waits until it is healthy.
    pub async fn start(&mut self, id: usize) {
        let at = self.address(id);
        let mut args =
            format!("meta --id {id} --dir m{id} --listen {at} --token-file cluster.token");
        if self.has_tls {
            args += " --tls-cert node.pem --tls-key node.key --tls-ca ca.pem";
        }
        let mut command = Command::new(SHARDWRIGHT);
        let child = command.args(args.split(' ')).current_dir(&*self.dir);
        self.running[id - 1] = Some(child.spawn().unwrap());
        self.until_ok(id, "/healthz").await;
    }

    pub fn kill(&mut self, id: usize) {
        if let Some(mut child) = self.running[id - 1].take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Returns the arguments of `cluster init` for these nodes.
    pub fn init_args(&self, ids: &[usize]) -> String {
        let mut args = "cluster init --cluster-token-file cluster.token".to_string();
        if self.has_tls {
            args += " --cluster-ca ca.pem";
        }
        let node = |id: &usize| format!(" --node {id}={}", self.address(*id));
        args + &ids.iter().map(node).collect::<String>()
    }

    /// Runs `cluster init`, which must succeed, and returns its JSON output.
    pub fn init(&self, ids: &[usize]) -> Value {
        json_in(&self.dir, &format!("{} --wait 2m", self.init_args(ids)))
    }

    /// Returns a client with the cluster token, for nodes without TLS.
    pub fn http(&self) -> Http {
        let token = std::fs::read_to_string(self.dir.join("cluster.token")).unwrap();
        Http::new(token.trim(), None).unwrap()
    }

    /// Sends a GET request without a token. Returns the whole response; empty if there is none.
    pub fn get(&self, id: usize, path: &str) -> String {
        fn exchange(mut stream: impl Read + Write, path: &str) -> String {
            let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
            let mut response = Vec::new();
            let _ = stream.write_all(request.as_bytes());
            let _ = stream.read_to_end(&mut response);
            String::from_utf8(response).unwrap()
        }
        let Ok(socket) = TcpStream::connect(self.address(id)) else {
            return String::new();
        };
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        if !self.has_tls {
            return exchange(socket, path);
        }
        let config = tls::client_config(&self.dir.join("ca.pem")).unwrap();
        let tls = rustls::ClientConnection::new(config, "127.0.0.1".try_into().unwrap());
        exchange(rustls::StreamOwned::new(tls.unwrap(), socket), path)
    }

    /// Waits until a path of a node responds with status 200.
    pub async fn until_ok(&self, id: usize, path: &str) {
        let is_ok = async || self.get(id, path).starts_with("HTTP/1.1 200");
        eventually(&format!("{path} of node {id} succeeds"), is_ok).await;
    }
}

impl Drop for MetaNodes {
    fn drop(&mut self) {
        (1..=self.running.len()).for_each(|id| self.kill(id));
    }
}
