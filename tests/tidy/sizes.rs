//! Size limits for files, lines and functions.

use super::source::{functions, sources};

/// Maximum file length.
const FILE_LINES_MAX: usize = 900;
/// Maximum line length.
const LINE_CHARS_MAX: usize = 110;
/// Maximum function length, from `fn` to the closing brace.
const FUNCTION_LINES_MAX: usize = 100;

/// Collects all violations, so that one run reports everything.
#[test]
fn files_lines_and_functions_stay_small() {
    let mut large = Vec::new();
    for s in sources() {
        let shown = s.path.display();
        let lines = s.text.lines().count();
        if lines > FILE_LINES_MAX {
            large.push(format!("{shown} has {lines} lines"));
        }
        for (i, line) in s.text.lines().enumerate() {
            let chars = line.chars().count();
            if chars > LINE_CHARS_MAX {
                large.push(format!("{shown}:{} has {chars} characters", i + 1));
            }
        }
        for f in functions(&s.code) {
            let lines = f.last - f.first + 1;
            if lines > FUNCTION_LINES_MAX {
                large.push(format!("{shown}:{} {} has {lines} lines", f.first, f.name));
            }
        }
    }
    assert!(large.is_empty(), "too large:\n{}", large.join("\n"));
}
