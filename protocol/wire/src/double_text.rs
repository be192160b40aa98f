//! Formats floating-point numbers as a server does in the text protocol.

/// A column with at least this many `decimals` has no fixed number of them.
pub const DECIMALS_FLOATING: u8 = 31;

/// Limit for notation without an exponent: at most this many digits in an integer, and one fewer zeros
/// between the decimal point and the first significant digit.
const PLAIN_DIGITS_MAX: i32 = 15;

/// Formats a finite number for a column with `decimals` fractional digits.
pub fn text(number: f64, decimals: u8) -> String {
    let sign = if number.is_sign_negative() { "-" } else { "" };
    let (digits, point) = shortest(number.abs());
    let fraction_digits = digits.len() as i32 - point;
    if decimals >= DECIMALS_FLOATING {
        if point > -PLAIN_DIGITS_MAX && (point <= PLAIN_DIGITS_MAX || fraction_digits > 0) {
            return format!("{sign}{}", plain(&digits, point, 0));
        }
        return format!("{sign}{}e{}", plain(&digits, 1, 0), point - 1);
    }
    if fraction_digits > i32::from(decimals) {
        format!("{number:.*}", usize::from(decimals))
    } else {
        format!("{sign}{}", plain(&digits, point, decimals.into()))
    }
}

/// Returns the shortest digit string that parses back to `number`, and the position of the decimal point.
fn shortest(number: f64) -> (String, i32) {
    let parts = |text: &str| {
        let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
        (digits.replace('.', ""), exponent.parse().unwrap_or(0) + 1)
    };
    let found = parts(&format!("{number:e}"));
    // Of two equally close candidates, servers choose the even one.
    let even = format!("{number:.*e}", found.0.len().saturating_sub(1));
    if even.parse() == Ok(number) {
        parts(&even)
    } else {
        found
    }
}

/// Inserts the decimal point into `digits` and pads with zeros to at least `decimals` fractional digits.
fn plain(digits: &str, point: i32, decimals: usize) -> String {
    let places = point.unsigned_abs() as usize;
    let (whole, fraction) = match digits.split_at_checked(places) {
        _ if point <= 0 => ("0".to_string(), "0".repeat(places) + digits),
        Some((whole, fraction)) => (whole.to_string(), fraction.to_string()),
        None => (format!("{digits:0<places$}"), String::new()),
    };
    if fraction.is_empty() && decimals == 0 {
        whole
    } else {
        format!("{whole}.{fraction:0<decimals$}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_doubles_like_a_server() {
        for (number, decimals, expected) in [
            (0.0, 31, "0"),
            (-0.0, 31, "-0"),
            (1e14, 31, "100000000000000"),
            (1e15, 31, "1e15"),
            (1234567890123456.0, 31, "1.234567890123456e15"),
            (1234567890123456.0 + 0.75, 31, "1234567890123456.8"),
            (1234567890123456.0 + 0.25, 31, "1234567890123456.2"),
            (1e-15, 31, "0.000000000000001"),
            (-1.5e-16, 31, "-1.5e-16"),
            (0.25, 31, "0.25"),
            (5e-324, 31, "5e-324"),
            (0.0, 2, "0.00"),
            (14.348221895257796, 4, "14.3482"),
            (0.125, 2, "0.12"),
            (2.0, 0, "2"),
            (1.2345678901234566e17, 3, "123456789012345660.000"),
            (0.1, 20, "0.10000000000000000000"),
        ] {
            assert_eq!(text(number, decimals), expected);
        }
    }
}
