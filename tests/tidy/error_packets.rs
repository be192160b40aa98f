//! Client errors come from the error catalog and are converted to packets in one place.

use crate::source::sources;

/// Files that may build an ERR packet: the codec itself, and the conversion of the catalog's errors.
const ALLOWED_FILES: [&str; 2] = ["protocol/wire/src/reply.rs", "shard/src/error.rs"];

#[test]
fn err_packets_are_built_in_one_place() {
    let mut allowed = 0;
    for s in sources() {
        let path = s.path.display().to_string();
        let begin = s.tests_begin();
        let code = s.code.lines().take(begin);
        let count = code.filter(|l| l.contains("ErrPacket::new(")).count();
        if ALLOWED_FILES.contains(&path.as_str()) {
            allowed += count
        } else {
            assert_eq!(
                count, 0,
                "{path} builds an ERR packet; see protocol/errors/src/lib.rs"
            )
        }
    }
    assert_eq!(allowed, 1, "exactly one function builds ERR packets");
}
