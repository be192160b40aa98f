//! Sets of global transaction ids, in MariaDB's and MySQL's notation. No I/O.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use wire::binlog::{BinlogGtid, UuidRanges};

/// Where a transaction was first committed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    MariaDb { domain: u32, server: u32 },
    MySql { uuid: String, tag: String },
}

/// Sorted, disjoint and non-adjacent ranges of sequence numbers, both ends included.
type Ranges = Vec<(u64, u64)>;

/// The transactions that a server has executed or received.
///
/// A MariaDB GTID (`domain-server-sequence`) stands for itself and all that precede it. The server id counts,
/// because a promoted replica reuses the sequence numbers that it did not receive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GtidSet(BTreeMap<Origin, Ranges>);

/// The error for text that is neither a MariaDB GTID list nor a MySQL GTID set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not a valid GTID")]
pub struct ParseGtidError(String);

impl GtidSet {
    /// Returns true if the set has no transaction.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of transactions; on MariaDB, the sum of the domains' last sequence numbers.
    pub fn count(&self) -> u64 {
        let ranges = self.latest().flat_map(|(_, ranges)| ranges);
        let lengths = ranges.map(|(first, last)| last - first.saturating_sub(1));
        lengths.fold(0, u64::saturating_add)
    }

    /// Returns true if `self` has every transaction of `other`.
    pub fn contains(&self, other: &GtidSet) -> bool {
        other.minus(self).is_empty()
    }

    /// Returns the transactions that `other` lacks; on MariaDB, the last such one of each domain.
    pub fn minus(&self, other: &GtidSet) -> GtidSet {
        // A server that was restored from a backup knows only the last MariaDB GTID of each domain.
        let lacking = self.latest().filter_map(|(origin, ranges)| {
            let left = subtract(ranges, other.0.get(origin).map_or(&[], Vec::as_slice));
            (!left.is_empty()).then(|| (origin.clone(), left))
        });
        GtidSet(lacking.collect())
    }

    /// Returns the transactions that both sets have.
    pub fn intersection(&self, other: &GtidSet) -> GtidSet {
        let common = self.0.iter().filter_map(|(origin, ranges)| {
            let both = subtract(ranges, &subtract(ranges, other.0.get(origin)?));
            (!both.is_empty()).then(|| (origin.clone(), both))
        });
        GtidSet(common.collect())
    }

    /// Returns the servers that first committed the transactions, by `server_uuid` or MariaDB's `server_id`.
    pub fn servers(&self) -> impl Iterator<Item = String> {
        self.0.keys().map(|origin| match origin {
            Origin::MariaDb { server, .. } => server.to_string(),
            Origin::MySql { uuid, .. } => uuid.clone(),
        })
    }

    /// Returns true if `other` has transactions that `server` has committed first, and `self` lacks some.
    /// `server` is a `server_uuid`, or MariaDB's `server_id`.
    pub fn lacks_commits_of(&self, server: &str, other: &GtidSet) -> bool {
        other.0.iter().any(|(origin, ranges)| match *origin {
            Origin::MariaDb { domain, server: id } => {
                let latest = BinlogGtid::MariaDb {
                    domain,
                    server: id,
                    sequence: last(ranges),
                };
                id.to_string() == server && !self.has(latest)
            }
            Origin::MySql { ref uuid, .. } => {
                let known = self.0.get(origin).map_or(&[][..], Vec::as_slice);
                uuid == server && !subtract(ranges, known).is_empty()
            }
        })
    }

    /// Returns true if the set has a transaction of a binlog that leads to the set or continues from it.
    pub fn has(&self, gtid: BinlogGtid) -> bool {
        self.0.iter().any(|(origin, ranges)| match (origin, gtid) {
            (
                Origin::MariaDb { domain, .. },
                BinlogGtid::MariaDb {
                    domain: own,
                    sequence,
                    ..
                },
            ) => *domain == own && sequence <= last(ranges),
            (
                Origin::MySql { uuid, tag },
                BinlogGtid::MySql {
                    uuid: own,
                    sequence,
                },
            ) => {
                let is_listed = ranges
                    .iter()
                    .any(|(first, last)| (*first..=*last).contains(&sequence));
                is_listed && tag.is_empty() && parse_uuid(uuid) == Some(own)
            }
            _ => false,
        })
    }

    /// Adds the transactions of `other`.
    pub fn extend(&mut self, other: &GtidSet) {
        for (origin, ranges) in &other.0 {
            for &(first, last) in ranges {
                self.insert(origin.clone(), first, last);
            }
        }
    }

    /// Returns the set as a place to replicate from: on MariaDB, only the last GTID of each domain.
    pub fn position(&self) -> GtidSet {
        let latest = self.latest().map(|(o, ranges)| (o.clone(), ranges.clone()));
        GtidSet(latest.collect())
    }

    /// Returns the set without the transactions of the MySQL server that has this `server_uuid`.
    pub fn without_server(&self, server_uuid: &str) -> GtidSet {
        let is_own = |o: &Origin| matches!(o, Origin::MySql { uuid, .. } if uuid == server_uuid);
        let mut rest = self.clone();
        rest.0.retain(|origin, _| !is_own(origin));
        rest
    }

    /// Adds the next transaction of a binlog. On MariaDB it replaces the previous GTID of its domain.
    pub fn advance(&mut self, gtid: BinlogGtid) {
        match gtid {
            BinlogGtid::MariaDb {
                domain,
                server,
                sequence,
            } => {
                let in_domain =
                    |o: &Origin| matches!(o, Origin::MariaDb { domain: d, .. } if *d == domain);
                self.0.retain(|origin, _| !in_domain(origin));
                self.insert(Origin::MariaDb { domain, server }, 0, sequence);
            }
            BinlogGtid::MySql { uuid, sequence } => {
                let mut uuid = format!("{uuid:032x}");
                let tag = String::new();
                for at in [20, 16, 12, 8] {
                    uuid.insert(at, '-');
                }
                self.insert(Origin::MySql { uuid, tag }, sequence, sequence);
            }
        }
    }

    /// Returns the set for COM_BINLOG_DUMP_GTID; `None` if it has MariaDB or tagged GTIDs.
    pub(crate) fn uuid_ranges(&self) -> Option<Vec<UuidRanges<'_>>> {
        let each = self.0.iter().map(|(origin, ranges)| match origin {
            Origin::MySql { uuid, tag } if tag.is_empty() => {
                Some((parse_uuid(uuid)?, ranges.as_slice()))
            }
            _ => None,
        });
        each.collect()
    }

    fn latest(&self) -> impl Iterator<Item = (&Origin, &Ranges)> {
        self.0.iter().filter(|(origin, ranges)| {
            let Origin::MariaDb { domain, .. } = origin else {
                return true;
            };
            let in_domain =
                |o: &Origin| matches!(o, Origin::MariaDb { domain: d, .. } if d == domain);
            let mut others = self.0.iter().filter(|(other, _)| in_domain(other));
            others.all(|(_, theirs)| last(theirs) <= last(ranges))
        })
    }

    fn insert(&mut self, origin: Origin, first: u64, last: u64) {
        let ranges = self.0.entry(origin).or_default();
        ranges.push((first, last));
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1.saturating_add(1);
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
    }

    fn insert_text(&mut self, text: &str) -> Option<()> {
        let Some((uuid, intervals)) = text.split_once(':') else {
            let (domain, rest) = text.split_once('-')?;
            let (server, sequence) = rest.split_once('-')?;
            let domain = domain.parse().ok()?;
            let server = server.parse().ok()?;
            self.insert(
                Origin::MariaDb { domain, server },
                0,
                sequence.parse().ok()?,
            );
            return Some(());
        };
        // Sets are embedded in SQL, so only these characters are accepted.
        let is_plain = |s: &str| {
            s.bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
        };
        let mut tag = "";
        for part in intervals.split(':') {
            if !is_plain(uuid) || !is_plain(part) {
                return None;
            }
            if !part.starts_with(|c: char| c.is_ascii_digit()) {
                tag = part;
                continue;
            }
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let first: u64 = first.parse().ok()?;
            let last = last.parse::<u64>().ok().filter(|last| first <= *last)?;
            let uuid = uuid.to_ascii_lowercase();
            let tag = tag.to_string();
            self.insert(Origin::MySql { uuid, tag }, first, last);
        }
        Some(())
    }
}

fn parse_uuid(text: &str) -> Option<u128> {
    u128::from_str_radix(&text.replace('-', ""), 16).ok()
}

fn last(ranges: &[(u64, u64)]) -> u64 {
    ranges.last().map_or(0, |range| range.1)
}

fn subtract(ranges: &[(u64, u64)], holes: &[(u64, u64)]) -> Ranges {
    let mut left = Vec::new();
    for &(first, last) in ranges {
        let mut next = Some(first);
        for &(from, to) in holes.iter().filter(|h| h.1 >= first && h.0 <= last) {
            left.extend(next.filter(|n| *n < from).map(|n| (n, from - 1)));
            next = to.checked_add(1);
        }
        left.extend(next.filter(|n| *n <= last).map(|n| (n, last)));
    }
    left
}

impl Serialize for GtidSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for GtidSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

impl FromStr for GtidSet {
    type Err = ParseGtidError;

    fn from_str(text: &str) -> Result<Self, ParseGtidError> {
        let mut set = GtidSet::default();
        for item in text.split(',').map(str::trim).filter(|i| !i.is_empty()) {
            let inserted = set.insert_text(item);
            inserted.ok_or_else(|| ParseGtidError(item.to_string()))?;
        }
        Ok(set)
    }
}

/// Writes the server's notation. MariaDB GTIDs are ordered by sequence number, as `gtid_binlog_state` needs.
impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(origin, ranges)| match origin {
            Origin::MariaDb { domain, .. } => (*domain, last(ranges)),
            Origin::MySql { .. } => (0, 0),
        });
        for (n, (origin, ranges)) in all.into_iter().enumerate() {
            f.write_str(if n == 0 { "" } else { "," })?;
            match origin {
                Origin::MariaDb { domain, server } => {
                    write!(f, "{domain}-{server}-{}", last(ranges))?
                }
                Origin::MySql { uuid, tag } => {
                    write!(f, "{uuid}{}{tag}", if tag.is_empty() { "" } else { ":" })?;
                    ranges.iter().try_for_each(|(a, b)| write!(f, ":{a}-{b}"))?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_of_one_server_are_found_behind_later_ones() {
        let cases = [
            ("0-1-4", "1", "0-1-5,0-2-9", true),
            ("", "1", "0-1-5,0-2-9", true),
            ("0-1-5", "1", "0-1-5,0-2-9", false),
            ("0-2-6", "1", "0-1-5,0-2-9", false),
            ("0-1-4", "3", "0-1-5,0-2-9", false),
            ("0-2-9", "1", "7-1-5,0-2-9", true),
            ("aa:1-4", "aa", "aa:1-5,bb:1-9", true),
            ("aa:1-5", "aa", "aa:1-5,bb:1-9", false),
        ];
        let parse = |text: &str| {
            let uuid = |c: &str| format!("{}-0000-0000-0000-000000000000", c.repeat(4));
            text.replace("aa", &uuid("aa")).replace("bb", &uuid("bb"))
        };
        for (own, server, other, expected) in cases {
            let [own, other] = [own, other].map(|set| parse(set).parse::<GtidSet>().unwrap());
            let lacks = own.lacks_commits_of(&parse(server), &other);
            assert_eq!(lacks, expected, "{own} of {server} in {other}");
        }
    }

    #[test]
    fn difference_in_both_notations() {
        for (a, b, a_minus_b) in [
            ("0-1-100", "0-1-100,0-2-120", ""),
            ("0-1-105", "0-1-100,0-2-120", "0-1-105"),
            ("0-1-100,0-2-120", "0-2-130", ""),
            ("0-1-5,1-1-9", "0-1-5", "1-1-9"),
            ("", "0-1-5", ""),
            ("0-1-9", "0-2-30,0-1-8,", "0-1-9"),
            ("a:1-10,\nb:1-3", "A:2-4:6:9-20", "a:1-1:5-5:7-8,b:1-3"),
            ("a:1-3:4-6", "a:1-6", ""),
            ("a:1-3:t:1-2", "a:1-3", "a:t:1-2"),
        ] {
            let [a, b] = [a, b].map(|text| text.parse::<GtidSet>().unwrap());
            assert_eq!(a.minus(&b).to_string(), a_minus_b);
        }
    }

    #[test]
    fn intersection_is_where_two_servers_diverged() {
        for (a, b, common) in [
            ("0-1-105", "0-1-100,0-2-120", "0-1-100"),
            ("0-3-50,0-1-52", "0-1-20,0-3-50,0-2-60", "0-3-50"),
            ("a:1-10", "a:1-8,b:1-3", "a:1-8"),
        ] {
            let [a, b] = [a, b].map(|text| text.parse::<GtidSet>().unwrap());
            assert_eq!(a.intersection(&b).position().to_string(), common);
        }
    }

    #[test]
    fn binlog_transactions_advance_a_set() {
        let mut set: GtidSet = "0-1-9,1-1-2".parse().unwrap();
        set.advance(BinlogGtid::MariaDb {
            domain: 0,
            server: 2,
            sequence: 10,
        });
        assert_eq!(set.to_string(), "0-2-10,1-1-2");
        let mut set: GtidSet = "003dcf61-034f-11f2-8bef-02fc00000001:1-3".parse().unwrap();
        let uuid = 0x003d_cf61_034f_11f2_8bef_02fc_0000_0001;
        let sequence = 4;
        set.advance(BinlogGtid::MySql { uuid, sequence });
        assert_eq!(set.uuid_ranges().unwrap(), [(uuid, &[(1, 4)][..])]);
    }

    #[test]
    fn malformed_sets_are_refused() {
        for text in ["0-1", "a:5-1", "a':1", "0-1-x"] {
            assert!(text.parse::<GtidSet>().is_err(), "{text}");
        }
    }
}
