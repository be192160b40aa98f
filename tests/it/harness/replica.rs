//! A MariaDB replica of a shard's server.

use crate::harness::bare_server::BareServer;
use crate::harness::cluster::connect;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// A replica server, killed when dropped.
pub struct Replica {
    pub port: u16,
    pub conn: Conn,
    _server: BareServer,
}

/// Returns the GTID position of a server's binlog.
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
        let server = BareServer::start("replica");
        let port = server.port;
        let mut conn = connect(port).await;
        let source = format!(
            "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {primary}, MASTER_USER = 'root', \
             MASTER_USE_GTID = slave_pos"
        );
        run(&mut conn, &[&source, "START SLAVE"]).await;
        Replica {
            port,
            conn,
            _server: server,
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
