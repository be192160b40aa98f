//! A MariaDB replica of a shard's server.

use crate::cluster::{connect, servers_are_copies, try_connect};
use crate::folder::Folder;
use crate::objects::run;
use crate::ports::free_port;
use crate::wait::eventually;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::process::{Child, Command, Stdio};

/// Killed when dropped.
pub struct Replica {
    pub port: u16,
    pub conn: Conn,
    server: Child,
    _dir: Folder,
}

/// The GTID position of a server's binlog.
pub async fn position(server: &mut Conn) -> String {
    server
        .query_first("SELECT @@gtid_binlog_pos")
        .await
        .unwrap()
        .unwrap()
}

impl Replica {
    /// Starts an empty server that replicates the whole binlog of the server at port `primary`.
    pub async fn of(primary: u16) -> Replica {
        let (dir, port) = (Folder::new("replica"), free_port());
        let command = |program| {
            let mut command = Command::new(program);
            let at = dir.display();
            command
                .envs(servers_are_copies())
                .args(["--no-defaults", "--innodb-log-file-size=16M"])
                .args([format!("--datadir={at}/data"), format!("--tmpdir={at}")])
                .stdout(Stdio::null())
                .stderr(std::fs::File::create(dir.join("log")).unwrap());
            command
        };
        let install = command("mariadb-install-db")
            .args(["--skip-test-db", "--auth-root-authentication-method=normal"])
            .status();
        assert!(install.unwrap().success());
        let server = command("mariadbd")
            .args([format!("--port={port}"), format!("--server-id={port}")])
            .args(["--bind-address=127.0.0.1", "--socket=s", "--user=root"])
            .args([
                "--log-bin=binlog",
                "--binlog-format=ROW",
                "--skip-name-resolve",
            ])
            .spawn()
            .unwrap();
        eventually("the replica runs", async || {
            try_connect(port, "root", "").await.is_ok()
        })
        .await;
        let mut conn = connect(port).await;
        let source = format!(
            "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {primary}, MASTER_USER = 'root', \
             MASTER_USE_GTID = slave_pos"
        );
        run(&mut conn, &[&source, "START SLAVE"]).await;
        Replica {
            port,
            conn,
            server,
            _dir: dir,
        }
    }

    /// Waits until the replica has applied all that the primary has logged; returns that position.
    pub async fn catch_up(&mut self, primary: &mut Conn) -> String {
        let position = position(primary).await;
        let wait = format!("SELECT MASTER_GTID_WAIT('{position}', 120)");
        assert_eq!(self.conn.query_first(wait).await.unwrap(), Some(0));
        position
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}
