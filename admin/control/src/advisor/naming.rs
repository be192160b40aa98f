//! What the names of tables and columns suggest. All names are in lower case.

/// Singular nouns that end the names of tables with a short, fixed list of values.
const LOOKUP_NOUNS: &str = "category config country currency kind language locale migration nation \
    permission region role setting state status type";
/// Nouns for the customers of a multi-tenant application.
const TENANT_NOUNS: &str = "company org organisation organization realm site tenant workspace";

/// Returns `user` for `user_id`, `userid`, `user_id_` and `userkey`.
pub(super) fn stem(column: &str) -> Option<&str> {
    let column = column.trim_end_matches('_');
    let key = column.strip_suffix("key").filter(|s| !s.ends_with('_'));
    let stem = column.strip_suffix("id").or(key)?;
    // Words such as `paid`, `uuid` and `valid` are not ids.
    let joined = Some(stem).filter(|s| s.len() >= 4);
    stem.strip_suffix('_').or(joined)
}

/// Returns `a_b_c`, `b_c` and `c` for `a_b_c`.
pub(super) fn suffixes(name: &str) -> impl Iterator<Item = &str> {
    let tails = name.match_indices('_').map(move |(at, _)| &name[at + 1..]);
    std::iter::once(name).chain(tails)
}

/// True if `name` is the singular or plural of `noun`.
pub(super) fn is_form_of(name: &str, noun: &str) -> bool {
    let is_ies = |root| name.strip_suffix("ies") == Some(root);
    matches!(name.strip_prefix(noun), Some("" | "s" | "es"))
        || noun.strip_suffix('y').is_some_and(is_ies)
}

/// True for names such as `countries` and `payment_type_id`.
pub(super) fn is_lookup_name(name: &str) -> bool {
    ends_with_noun(name, LOOKUP_NOUNS)
}

/// True for names such as `tenants` and `org_id`.
pub(super) fn is_tenant_name(name: &str) -> bool {
    ends_with_noun(name, TENANT_NOUNS)
}

/// True for columns such as `created_by`, which tell who changed a row, and not what it belongs to.
pub(super) fn is_audit_column(name: &str) -> bool {
    let name = stem(name).unwrap_or(name);
    name.ends_with("_by") || name.ends_with("edby")
}

fn ends_with_noun(name: &str, nouns: &str) -> bool {
    let name = stem(name).unwrap_or(name);
    let last = name.rsplit('_').next().unwrap_or(name);
    nouns.split(' ').any(|noun| is_form_of(last, noun))
}
