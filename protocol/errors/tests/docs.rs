//! Checks that docs/reference/errors.md matches the error catalogue.
//!
//! `UPDATE_DOCS=1 cargo test -p shardwright-errors` regenerates the page.
#![allow(clippy::unwrap_used, clippy::panic)]

#[test]
fn error_reference_is_up_to_date() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/errors.md"
    );
    let page = errors::docs::markdown();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let on_disk = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        on_disk == page,
        "docs/reference/errors.md is stale: UPDATE_DOCS=1 cargo test -p shardwright-errors"
    );
}
