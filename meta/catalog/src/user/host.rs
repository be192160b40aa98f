//! Account names, and the clients that their host part matches. Host names are never resolved, as on a server
//! with `skip_name_resolve`.

use super::pattern::is_like;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};

/// The host part that matches every client.
pub const ANY_HOST: &str = "%";

/// The name of a user or role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UserName {
    /// The name that clients log in with.
    pub name: String,
    /// The host part, in lower case.
    pub host: String,
}

impl UserName {
    /// Builds a name. A missing or empty host is `%`.
    pub fn new(name: &str, host: Option<&str>) -> Self {
        let host = host.filter(|host| !host.is_empty()).unwrap_or(ANY_HOST);
        Self {
            name: name.to_string(),
            host: host.to_lowercase(),
        }
    }

    /// Returns the key in [`crate::Catalog::users`]: `name@host`, or only the name for the host `%`.
    pub fn key(&self) -> String {
        if self.host == ANY_HOST {
            return self.name.clone();
        }
        format!("{}@{}", self.name, self.host)
    }

    /// Returns true if the host part is a host name, which matches no client.
    pub fn has_host_name(&self) -> bool {
        let is_numeric = |c: char| c.is_ascii_digit() || "./%_".contains(c);
        self.host != "localhost" && !self.host.contains(':') && !self.host.chars().all(is_numeric)
    }
}

/// Formats the name as in error messages: `'app'@'%'`.
impl std::fmt::Display for UserName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "'{}'@'{}'", self.name, self.host)
    }
}

/// Returns how specifically a host part matches a client, higher being more specific; `None` if it does not.
pub(super) fn specificity(host: &str, client: IpAddr) -> Option<(u8, usize)> {
    let client = client.to_canonical();
    if let Some((network, mask)) = host.split_once('/') {
        let (IpAddr::V4(client), Ok(network)) = (client, network.parse::<Ipv4Addr>()) else {
            return None;
        };
        let mask = match mask.parse::<u32>() {
            Ok(bits) => u32::MAX.checked_shl(32u32.checked_sub(bits)?).unwrap_or(0),
            Err(_) => mask.parse::<Ipv4Addr>().ok()?.to_bits(),
        };
        return (client.to_bits() & mask == network.to_bits())
            .then_some((1, mask.count_ones() as usize));
    }
    if host == "localhost" {
        return client.is_loopback().then_some((2, 0));
    }
    let rank = host.find(['%', '_']).map_or((3, 0), |literal| {
        (0, literal + usize::from(host != ANY_HOST))
    });
    is_like(host, &client.to_string()).then_some(rank)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_match_in_order_of_specificity() {
        let client = "::ffff:10.1.2.3".parse().unwrap();
        let matching = [
            "%",
            "%.3",
            "10.%",
            "10.1._.%",
            "10.0.0.0/8",
            "10.1.0.0/255.255.0.0",
            "10.1.2.3",
        ];
        let ranks = matching.map(|host| specificity(host, client).unwrap());
        assert!(ranks.is_sorted_by(|a, b| a < b), "{ranks:?}");
        for host in [
            "localhost",
            "10.1.2",
            "10.2.%",
            "10.1.2.3_",
            "10.2.0.0/16",
            "10.0.0.0/33",
            "db.example",
        ] {
            assert_eq!(specificity(host, client), None, "{host}");
        }
        assert!(specificity("localhost", "::1".parse().unwrap()).is_some());
    }
}
