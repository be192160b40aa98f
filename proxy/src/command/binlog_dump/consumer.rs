//! The options of a dump, which a consumer sets as variables before it asks for one.

use crate::session::Session;
use crate::session::client_io::ClientIo;
use errors::ChangeStreamError;
use shard::commands::variable_literals::literal_text;
use std::time::Duration;
use stream::dump::ConsumerAbilities;

/// The value of `@mariadb_slave_capability` from which a consumer knows GTID events.
const KNOWS_GTIDS: u64 = 4;

pub(super) struct Consumer {
    pub abilities: ConsumerAbilities,
    /// The MariaDB GTIDs after which it starts.
    pub state: Option<String>,
    pub heartbeat: Duration,
    pub write_timeout: Duration,
    is_semi_sync: bool,
}

impl Consumer {
    pub(super) fn of(session: &Session) -> Result<Self, ChangeStreamError> {
        let text = |name: &str| {
            let settings = &session.client.settings.all;
            let new_name = name.replace("master", "source").replace("slave", "replica");
            literal_text(settings.get(&new_name).or(settings.get(name))?)
        };
        let number = |name: &str| text(name)?.parse::<u64>().ok().filter(|n| *n > 0);
        let refuse = |what| Err(ChangeStreamError::DumpOption { what });
        let Some(checksum) = text("@master_binlog_checksum") else {
            return refuse("consumers without checksums; set @master_binlog_checksum");
        };
        if text("@slave_until_gtid").is_some() {
            return refuse("UNTIL master_gtid_pos; stop at a file and position instead");
        }
        let write_timeout = number("net_write_timeout").map(Duration::from_secs);
        let heartbeat = number("@master_heartbeat_period").map(Duration::from_nanos);
        Ok(Self {
            abilities: ConsumerAbilities {
                checksums: checksum.eq_ignore_ascii_case("CRC32"),
                mariadb_events: number("@mariadb_slave_capability") >= Some(KNOWS_GTIDS),
            },
            state: text("@slave_connect_state"),
            heartbeat: heartbeat.unwrap_or(Duration::MAX),
            write_timeout: write_timeout.unwrap_or(session.io.write_timeout),
            is_semi_sync: number("@rpl_semi_sync_slave").is_some(),
        })
    }

    /// Queues an event. A semi-sync replica gets its header, which never asks for an acknowledgement.
    pub(super) fn put(&self, io: &mut ClientIo, event: &[u8]) {
        const SEMI_SYNC: &[u8] = &[0, 0xef, 0];
        let header = if self.is_semi_sync { SEMI_SYNC } else { &[0] };
        io.put(&[header, event].concat());
    }
}
