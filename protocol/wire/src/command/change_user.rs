//! COM_CHANGE_USER: authenticates again on the same connection.

use super::ClientCommand;
use crate::caps::{CLIENT_CONNECT_ATTRS, CLIENT_PLUGIN_AUTH};
use crate::handshake::{HandshakeResponse, decode_attributes, text};
use crate::read::{Malformed, Reader};

/// Appends the command, without a database and without attributes. `auth` has at most 255 bytes.
pub fn put(out: &mut Vec<u8>, user: &str, auth: &[u8], collation: u16, plugin: &str) {
    let length = [auth.len() as u8];
    let collation = collation.to_le_bytes();
    let user = user.as_bytes();
    let plugin = plugin.as_bytes();
    let parts = [user, &[0], &length, auth, &[0], &collation, plugin, &[0, 0]];
    ClientCommand::ChangeUser.put(out, &parts);
}

/// Decodes a body. The client's capabilities determine which fields follow the database name.
pub fn decode(body: &[u8], capabilities: u64) -> Result<HandshakeResponse, Malformed> {
    let mut r = Reader::new(body);
    let user = text(r.null_bytes("user name")?, "user name is not utf-8")?;
    let n = r.u8("auth response length")?;
    let auth = r.bytes(n.into(), "auth response")?.to_vec();
    let database = text(r.null_bytes("database")?, "database name is not utf-8")?;
    let mut out = HandshakeResponse {
        capabilities,
        user,
        auth,
        database: Some(database).filter(|d| !d.is_empty()),
        ..Default::default()
    };
    if !r.is_empty() {
        out.collation = r.u16("collation")?;
    }
    if capabilities & CLIENT_PLUGIN_AUTH != 0 && !r.is_empty() {
        out.plugin = Some(text(r.null_bytes("plugin")?, "plugin name is not utf-8")?);
    }
    if capabilities & CLIENT_CONNECT_ATTRS != 0 && !r.is_empty() {
        out.attributes = decode_attributes(&mut r)?;
    }
    Ok(out)
}
