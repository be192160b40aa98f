//! The picture on the Topology page. Proxies and metadata nodes are at the top. Below them, each zone is a
//! column and each shard a row; with only one zone, several shards share a row. Coordinates are in pixels.

use super::formatting;
use admin_types::instance::InstanceView;
use admin_types::shard::ShardHealth;
use askama::Template;
use std::collections::BTreeMap;

/// Maximum number of shards in the picture. The lists below it have all of them.
const SHARDS_MAX: usize = 48;
/// Maximum number of proxies in the picture.
const PROXIES_MAX: usize = 24;
/// The width within which the shards of a single zone wrap.
const WRAP_WIDTH: usize = 1_200;
/// Proxies or metadata nodes per line.
const PER_LINE: usize = 3;
const NODE_WIDTH: usize = 176;
const NODE_HEIGHT: usize = 48;
const GAP: usize = 12;
/// Distance from one node to the next in a line.
const STEP: usize = NODE_WIDTH + GAP;
/// Height of the caption of a frame.
const CAPTION: usize = 28;
/// Position of the vertical line from the proxies to the shards.
const TRUNK_X: usize = 20;
/// Left edge of the first zone.
const ZONES_X: usize = 40;
/// Space above each row of shards, for the line from the proxies.
const ROW_GAP: usize = 24;
/// Distance from a node to the first replication arrow below it, and between further ones.
const FIRST_LANE: usize = 26;
const LANE: usize = 6;
/// Further arrows in one direction share the last lane.
const LANES_MAX: usize = 6;

/// A server, proxy or metadata node.
#[derive(Clone)]
pub(super) struct Node {
    pub(super) name: String,
    /// A short label next to the name; may be empty.
    pub(super) role: String,
    pub(super) detail: String,
    /// `good`, `warning`, `critical` or `unknown`; a CSS class.
    pub(super) health: &'static str,
}

/// A node at its position, with its texts shortened to fit.
struct PlacedNode {
    x: usize,
    y: usize,
    node: Node,
    tooltip: String,
}

/// A captioned rectangle around nodes.
struct Frame {
    x: usize,
    y: usize,
    width: usize,
    height: usize,
    caption: String,
    class: &'static str,
}

struct Arrow {
    /// The SVG path of the line.
    line: String,
    /// The position of the arrowhead.
    x: usize,
    y: usize,
    /// The direction of the arrowhead, in degrees clockwise from upwards.
    angle: usize,
    label: String,
    class: String,
}

#[derive(Default, Template)]
#[template(path = "topology_diagram.html")]
struct Diagram {
    width: usize,
    height: usize,
    /// The text alternative.
    summary: String,
    /// Says what is left out; empty if nothing is.
    omitted: String,
    frames: Vec<Frame>,
    arrows: Vec<Arrow>,
    nodes: Vec<PlacedNode>,
}

/// A shard with its instances.
struct ShardRow<'a> {
    shard: &'a ShardHealth,
    instances: Vec<&'a InstanceView>,
}

/// The column of a zone.
#[derive(Default)]
struct Column {
    /// Distance from the left edge of the first zone.
    offset: usize,
    /// The most instances that one shard has in the zone.
    slots: usize,
    is_evacuated: bool,
}

impl Column {
    fn width(&self) -> usize {
        self.slots * STEP + 3 * GAP
    }
}

fn shorten(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_string();
    }
    text.chars().take(chars_max - 1).chain(['…']).collect()
}

fn health(shard: &ShardHealth, instance: &InstanceView) -> &'static str {
    if instance.is_primary() {
        return match (&instance.change, &shard.error) {
            (Some(_), None) => "warning",
            (None, None) if instance.ready || shard.replicas == 0 => "good",
            _ => "critical",
        };
    }
    let is_transient = instance.provisioning.is_some() || instance.state == "leaving";
    if instance.ready {
        "good"
    } else if instance.replicating || is_transient {
        "warning"
    } else {
        "critical"
    }
}

fn instance_node(shard: &ShardHealth, instance: &InstanceView) -> Node {
    let health = health(shard, instance);
    let detail = match &shard.error {
        Some(error) if instance.is_primary() => error.clone(),
        _ if health == "good" => instance.address.clone(),
        _ => instance.status(),
    };
    Node {
        name: instance.name.clone(),
        role: instance.role.clone(),
        detail,
        health,
    }
}

/// Returns the label of the arrow to a replica, and its line style.
fn replication(replica: &InstanceView) -> (String, &'static str) {
    if !replica.replicating {
        return ("not replicating".to_string(), "dashed");
    }
    let lag = match replica.lag_ms {
        None => "lag unknown".to_string(),
        Some(ms) => format!("lag {}", formatting::millis(ms)),
    };
    match replica.semi_sync.as_deref() {
        Some("acknowledging") => (format!("semi-sync · {lag}"), "solid"),
        Some(_) => (format!("async · {lag}"), "dashed"),
        None => (lag, "dashed"),
    }
}

/// Groups the instances by shard. If there are too many shards, the unhealthy ones come first.
fn shard_rows<'a>(shards: &'a [ShardHealth], instances: &'a [InstanceView]) -> Vec<ShardRow<'a>> {
    let mut by_shard = BTreeMap::<&str, Vec<&InstanceView>>::new();
    for instance in instances {
        let name = instance.shard.as_str();
        by_shard.entry(name).or_default().push(instance);
    }
    let mut rows = Vec::new();
    for shard in shards {
        let instances = by_shard.remove(shard.name.as_str()).unwrap_or_default();
        rows.push(ShardRow { shard, instances });
    }
    if rows.len() > SHARDS_MAX {
        rows.sort_by_key(|row| row.instances.iter().all(|i| health(row.shard, i) == "good"));
        rows.truncate(SHARDS_MAX);
    }
    rows
}

/// Lays out the zones from left to right, by name.
fn columns(rows: &[ShardRow<'_>]) -> BTreeMap<String, Column> {
    let mut columns = BTreeMap::<String, Column>::new();
    for row in rows {
        for instance in &row.instances {
            let neighbours = row.instances.iter().filter(|i| i.zone == instance.zone);
            let column = columns.entry(instance.zone.clone()).or_default();
            column.slots = column.slots.max(neighbours.count());
            column.is_evacuated |= instance.evacuated;
        }
    }
    let mut offset = 0;
    for column in columns.values_mut() {
        column.offset = offset;
        offset += column.width() + GAP;
    }
    columns
}

impl Diagram {
    fn add_node(&mut self, left: usize, top: usize, node: &Node) {
        let name_chars = if node.role.is_empty() { 19 } else { 12 };
        self.nodes.push(PlacedNode {
            x: left,
            y: top,
            tooltip: format!("{}: {}", node.name, node.detail),
            node: Node {
                name: shorten(&node.name, name_chars),
                detail: shorten(&node.detail, 23),
                ..node.clone()
            },
        });
    }

    /// Draws a frame of nodes at the top. Returns its right and bottom edges.
    fn add_tier(&mut self, frame_left: usize, caption: &str, nodes: &[Node]) -> (usize, usize) {
        for (n, node) in nodes.iter().enumerate() {
            let left = frame_left + GAP + (n % PER_LINE) * STEP;
            let top = 1 + CAPTION + (n / PER_LINE) * (NODE_HEIGHT + GAP);
            self.add_node(left, top, node);
        }
        let width = nodes.len().clamp(1, PER_LINE) * STEP + GAP;
        let height = CAPTION + nodes.len().div_ceil(PER_LINE).max(1) * (NODE_HEIGHT + GAP);
        self.frames.push(Frame {
            x: frame_left,
            y: 1,
            width,
            height,
            caption: caption.to_string(),
            class: "tier",
        });
        (frame_left + width, 1 + height)
    }

    /// Draws the shards and their zones from `top` down. `trunk_top` is the bottom edge of the proxies.
    fn add_shards(&mut self, rows: &[ShardRow<'_>], top: usize, trunk_top: usize) {
        let columns = columns(rows);
        let Some(zones_width) = columns.values().map(|c| c.offset + c.width()).max() else {
            return;
        };
        let has_zones = columns.keys().any(|zone| !zone.is_empty());
        // A shard's frame ends inside the outer zones.
        let width = zones_width - 2 * GAP;
        let per_row = match columns.len() {
            1 => ((WRAP_WIDTH - ZONES_X) / (width + GAP)).clamp(1, rows.len()),
            _ => 1,
        };
        let replicas = rows.iter().map(|r| r.instances.len().saturating_sub(1));
        let lanes = match replicas.max().unwrap_or(0) {
            0 => 0,
            most => FIRST_LANE + (most.min(LANES_MAX) - 1) * LANE,
        };
        let height = CAPTION + NODE_HEIGHT + lanes + GAP;
        let first_row = top + if has_zones { CAPTION - 6 } else { 0 };
        let bottom = first_row + rows.len().div_ceil(per_row) * (ROW_GAP + height) + GAP;
        let wrapped = (per_row - 1) * (width + GAP);
        for (zone, column) in columns.iter().filter(|_| has_zones) {
            let name = shorten(zone, 14 * column.slots);
            let (caption, class) = match (zone.is_empty(), column.is_evacuated) {
                (true, _) => ("No zone".to_string(), "zone"),
                (false, true) => (format!("Zone {name} (evacuated)"), "zone evacuated"),
                (false, false) => (format!("Zone {name}"), "zone"),
            };
            self.frames.push(Frame {
                x: ZONES_X + column.offset,
                y: top,
                width: column.width() + wrapped,
                height: bottom - top,
                caption,
                class,
            });
        }
        for (n, row) in rows.iter().enumerate() {
            let x = ZONES_X + GAP + (n % per_row) * (width + GAP);
            let y = first_row + ROW_GAP + (n / per_row) * (ROW_GAP + height);
            self.frames.push(Frame {
                x,
                y,
                width,
                height,
                caption: format!("Shard {}", shorten(&row.shard.name, 12)),
                class: "shard",
            });
            self.add_instances(row, &columns, x, y, trunk_top);
        }
        self.width = self.width.max(ZONES_X + zones_width + wrapped + 1);
        self.height = bottom + 1;
    }

    /// Draws a shard's instances into its frame, with the arrows that lead to them.
    fn add_instances(
        &mut self,
        row: &ShardRow<'_>,
        columns: &BTreeMap<String, Column>,
        frame_left: usize,
        frame_top: usize,
        trunk_top: usize,
    ) {
        let top = frame_top + CAPTION;
        let mut lefts = Vec::new();
        for (n, instance) in row.instances.iter().enumerate() {
            let earlier = row.instances.iter().take(n);
            let slot = earlier.filter(|i| i.zone == instance.zone).count();
            let offset = columns.get(&instance.zone).map_or(0, |c| c.offset);
            let left = frame_left + GAP + offset + slot * STEP;
            self.add_node(left, top, &instance_node(row.shard, instance));
            lefts.push(left);
        }
        let Some(primary) = row.instances.iter().position(|i| i.is_primary()) else {
            return;
        };
        let from = lefts[primary];
        let bottom = top + NODE_HEIGHT;
        let entry = from + NODE_WIDTH - 20;
        let branch = frame_top - ROW_GAP / 2;
        self.arrows.push(Arrow {
            line: format!("M{TRUNK_X} {trunk_top}V{branch}H{entry}V{}", top - 4),
            x: entry,
            y: top,
            angle: 180,
            label: String::new(),
            class: "route".to_string(),
        });
        for (replica, &to) in row.instances.iter().zip(&lefts) {
            if replica.is_primary() {
                continue;
            }
            // An arrow runs below those to nearer replicas, so that arrows never cross.
            let between = from.min(to) + 1..from.max(to);
            let nearer = lefts.iter().filter(|left| between.contains(*left)).count();
            let lane = nearer.min(LANES_MAX - 1);
            let start = if to > from {
                from + NODE_WIDTH - 20 - 2 * LANE * lane
            } else {
                from + 20 + 2 * LANE * lane
            };
            let end = to + 16;
            let depth = bottom + FIRST_LANE + LANE * lane;
            let (label, style) = replication(replica);
            self.arrows.push(Arrow {
                line: format!("M{start} {bottom}V{depth}H{end}V{}", bottom + 4),
                x: end,
                y: bottom,
                angle: 0,
                label,
                class: format!("{style} {}", health(row.shard, replica)),
            });
        }
    }
}

fn lay_out(
    shards: &[ShardHealth],
    instances: &[InstanceView],
    proxies: &[Node],
    metadata: &[Node],
) -> Diagram {
    let mut diagram = Diagram::default();
    let drawn = &proxies[..proxies.len().min(PROXIES_MAX)];
    let (right, proxies_bottom) = diagram.add_tier(1, "Proxies", drawn);
    let left = right + 4 * GAP;
    let middle = 1 + CAPTION + NODE_HEIGHT / 2;
    let (width, metadata_bottom) = diagram.add_tier(left, "Metadata service", metadata);
    diagram.arrows.push(Arrow {
        line: format!("M{right} {middle}H{}", left - 4),
        x: left,
        y: middle,
        angle: 90,
        label: String::new(),
        class: "route".to_string(),
    });
    let bottom = proxies_bottom.max(metadata_bottom);
    diagram.width = width + 1;
    diagram.height = bottom + 1;
    let rows = shard_rows(shards, instances);
    diagram.add_shards(&rows, bottom + GAP, proxies_bottom);
    diagram.summary = format!(
        "Cluster topology. Proxies: {}, shards: {}, instances: {}. The lists below have the details.",
        proxies.len(),
        shards.len(),
        instances.len()
    );
    if rows.len() < shards.len() || drawn.len() < proxies.len() {
        diagram.omitted = format!(
            "The picture shows {} of {} shards and {} of {} proxies.",
            rows.len(),
            shards.len(),
            drawn.len(),
            proxies.len()
        );
    }
    diagram
}

/// Renders the picture as HTML with inline SVG.
pub(super) fn draw(
    shards: &[ShardHealth],
    instances: &[InstanceView],
    proxies: &[Node],
    metadata: &[Node],
) -> String {
    let diagram = lay_out(shards, instances, proxies, metadata);
    diagram.render().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lays out shards that have one instance in each of `zones`. The primaries are in different zones.
    fn diagram_of(count: usize, zones: &[&str]) -> Diagram {
        let mut shards = Vec::new();
        let mut instances = Vec::<InstanceView>::new();
        for s in 0..count {
            shards.push(ShardHealth {
                name: format!("s{s}"),
                address: String::new(),
                replicas: zones.len() - 1,
                disabled: false,
                version: String::new(),
                error: (s + 1 == count).then(|| "down".to_string()),
            });
            for n in 0..zones.len() {
                let role = if n == 0 { "primary" } else { "replica" };
                let name = format!("s{s}-{n}");
                let zone = zones[(s + n) % zones.len()];
                let view = serde_json::json!({
                    "name": name, "shard": shards[s].name, "address": "", "role": role, "zone": zone,
                    "evacuated": false, "state": "active", "reachable": true, "replicating": true,
                    "acknowledges": true, "confirmed": true, "ready": true, "error": "",
                    "semi_sync": "acknowledging", "lag_ms": 12,
                });
                instances.push(serde_json::from_value(view).unwrap());
            }
        }
        lay_out(&shards, &instances, &[], &[])
    }

    #[test]
    fn nodes_are_inside_the_picture_and_never_overlap() {
        let layouts: [&[&str]; 5] = [&[""], &["", ""], &["a"], &["", "a"], &["a", "a", "b", "c"]];
        for zones in layouts {
            for count in [0, 1, 2, 30] {
                let d = diagram_of(count, zones);
                assert_eq!(d.nodes.len(), count * zones.len());
                for (n, a) in d.nodes.iter().enumerate() {
                    assert!(a.x + NODE_WIDTH < d.width && a.y + NODE_HEIGHT < d.height);
                    let is_apart = |b: &PlacedNode| {
                        a.x.abs_diff(b.x) > NODE_WIDTH || a.y.abs_diff(b.y) > NODE_HEIGHT
                    };
                    assert!(d.nodes[..n].iter().all(is_apart), "{count} in {zones:?}");
                }
                let labelled = d
                    .arrows
                    .iter()
                    .filter(|a| a.label == "semi-sync · lag 12 ms");
                assert_eq!(labelled.count(), count * (zones.len() - 1));
            }
        }
    }

    #[test]
    fn a_large_cluster_shows_its_unhealthy_shards() {
        let diagram = diagram_of(1_000, &[""]);
        assert_eq!(diagram.nodes.len(), SHARDS_MAX);
        assert_eq!(diagram.nodes[0].node.health, "critical");
        assert!(diagram.omitted.contains("of 1000 shards"));
    }
}
