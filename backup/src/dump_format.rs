//! The file format of a logical base copy: SQL statements, each after a comment with its length and object.

/// Appends a statement. `object` names what it restores.
pub(crate) fn put(out: &mut Vec<u8>, object: &str, statement: &[u8]) {
    let header = format!("-- {} {}\n", statement.len(), object.replace('\n', " "));
    out.extend_from_slice(header.as_bytes());
    out.extend_from_slice(statement);
    out.extend_from_slice(b";\n");
}

/// Removes the first statement from `file`, and returns its object and text; `None` if there is none.
pub(crate) fn take<'f>(file: &mut &'f [u8]) -> Option<(&'f str, &'f [u8])> {
    let (header, rest) = file.split_at(file.iter().position(|byte| *byte == b'\n')? + 1);
    let header = std::str::from_utf8(header).ok()?.strip_prefix("-- ")?;
    let (length, object) = header.trim_end_matches('\n').split_once(' ')?;
    let (statement, rest) = rest.split_at_checked(length.parse().ok()?)?;
    *file = rest.strip_prefix(b";\n")?;
    Some((object, statement))
}
