//! Session state tracking in OK packets, compared with a server.

use super::*;

#[test]
fn session_tracking_matches_a_server() {
    let caps = CAPABILITIES | CLIENT_SESSION_TRACK;
    let texts = [
        "SET NAMES latin1",
        "SET NAMES latin1",
        "SET NAMES utf8mb4 COLLATE utf8mb4_bin",
        "SET autocommit = 0",
        "SET autocommit = 1",
        "SET time_zone = '+03:00'",
        "SET sql_mode = ''",
        "SET character_set_results = NULL",
        "SET character_set_results = latin1, character_set_client = latin2",
        "SET @x = 1",
        // MariaDB connectors send this first.
        "SET session_track_system_variables = \
         CONCAT(@@global.session_track_system_variables, ',tx_isolation')",
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        "SET tx_isolation = 3, time_zone = '+01:00', unique_checks = 0",
        "SET session_track_system_variables = 'sql_mode,unique_checks'",
        "SET sql_mode = 'ansi_quotes', unique_checks = 1, time_zone = '+02:00'",
        "SET sql_mode = DEFAULT",
        "SET session_track_system_variables = ''",
        "SET NAMES utf8mb4",
        "USE information_schema",
        "SET session_track_schema = OFF",
        "USE information_schema",
        "SET session_track_state_change = ON",
        "SET @x = 2",
        "SET NAMES latin1",
        "DO 1",
        "SET session_track_state_change = DEFAULT, session_track_system_variables = DEFAULT",
        "SET NAMES utf8mb4",
    ];
    let tracked = [shared().port, plain().shard_port].map(|port| {
        let mut r = Raw::log_in_with(port, caps, 45);
        texts.map(|text| {
            r.send(0, &query(text));
            let packets = r.read_response(Expect::Result, caps);
            let ok = OkPacket::decode(&packets[0].1).unwrap();
            // A server reports the changes in any order.
            let entries = session_state::entries(&ok.session_state).unwrap();
            let mut entries: Vec<_> = entries.iter().map(|e| format!("{e:?}")).collect();
            entries.sort();
            (ok.status, entries)
        })
    });
    for (i, text) in texts.iter().enumerate() {
        assert_eq!(tracked[0][i], tracked[1][i], "{text}");
    }
    assert_eq!(tracked[0][0].1.len(), 3);
}

#[test]
fn the_proxys_own_session_tracking_is_hidden() {
    compare(CAPABILITIES, |r, seen| {
        for text in [
            "SHOW VARIABLES LIKE 'session_track%'",
            "SET session_track_system_variables = 'sql_mode', session_track_schema = OFF",
            "SHOW SESSION VARIABLES WHERE Variable_name LIKE 'session_track_s%'",
        ] {
            r.send(0, &query(text));
            // Compare only rows; EOF packets carry the no-index-used flag.
            let packets = r
                .read_response(Expect::Result, CAPABILITIES)
                .into_iter()
                .skip(4);
            seen.push(packets.filter(|(_, p)| p[0] != 0xfe).collect());
        }
    });
}
