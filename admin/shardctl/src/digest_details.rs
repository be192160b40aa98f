//! The plans, errors and tags of a digest, as text.

use crate::output::printable;
use admin_types::statistics::DigestHistory;
use stats::DigestView;

/// Returns a paragraph about the digest.
pub(crate) fn describe(digest: &DigestView, history: &DigestHistory) -> String {
    let mut lines = vec![format!("Digest {}  {}", digest.id, digest.text)];
    lines.push(digest.plan_summary());
    lines.extend(digest.details.loop_summary());
    for plan in &digest.details.plans {
        lines.push(plan.summary());
        lines.extend(plan.rows.iter().map(|row| format!("  {row}")));
        lines.extend(plan.warnings.iter().map(|w| format!("  Warning: {w}")));
    }
    let tables = history.tables.get(&digest.id.to_string());
    lines.extend(tables.into_iter().flatten().flatten().cloned());
    let errors = digest.details.errors.iter();
    lines.extend(errors.map(|e| format!("Error {} (count {}): {}", e.code, e.count, e.message)));
    let tags = digest.details.tags.iter();
    lines.extend(tags.map(|tag| format!("Tag {} (count {})", tag.decoded(), tag.statements.count)));
    Vec::from_iter(lines.iter().map(|line| printable(line))).join("\n  ") + "\n"
}
