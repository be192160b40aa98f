//! Exact decimal arithmetic that matches the server's DECIMAL rules.

use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, RoundingMode};
use smallvec::SmallVec;
use std::cmp::Ordering;

/// Digits per word in the server's internal decimal format.
const WORD_DIGITS: usize = 9;

/// An arbitrary-precision decimal number with a scale, which is never negative.
#[derive(Debug, Clone)]
pub(crate) struct Decimal(BigDecimal);

/// Equal numbers print alike: 1.5 differs from 1.50. [`Decimal::compare`] ignores the scale.
impl PartialEq for Decimal {
    fn eq(&self, other: &Self) -> bool {
        self.scale() == other.scale() && self.compare(other).is_eq()
    }
}

impl From<i128> for Decimal {
    fn from(number: i128) -> Self {
        Self(number.into())
    }
}

impl Decimal {
    /// Parses a number as a server prints it. Returns `None` for any other text.
    pub(in crate::exec) fn parse(text: &[u8]) -> Option<Self> {
        // `BigDecimal::from_str` would also accept exponents, underscores and a plus sign.
        let (sign, rest) = match text {
            [b'-', rest @ ..] => (Sign::Minus, rest),
            rest => (Sign::Plus, rest),
        };
        let mut parts = rest.splitn(2, |b| *b == b'.');
        let whole = parts.next()?;
        let fraction = parts.next().unwrap_or_default();
        let digits = whole.iter().chain(fraction).map(|b| b.wrapping_sub(b'0'));
        let digits: SmallVec<[u8; 96]> = digits.collect();
        if digits.is_empty() || digits.iter().any(|d| *d > 9) {
            return None;
        }
        let unscaled = BigInt::from_radix_be(sign, &digits, 10)?;
        Some(Self(BigDecimal::new(unscaled, fraction.len() as i64)))
    }

    fn scale(&self) -> usize {
        self.0.fractional_digit_count() as usize
    }

    /// Returns the number times ten to the power of `scale`, which is at least the number's own scale.
    fn unscaled(&self, scale: usize) -> BigInt {
        self.0.with_scale(scale as i64).into_bigint_and_scale().0
    }

    /// Returns the sum of two numbers, with the larger of their scales.
    pub(in crate::exec) fn plus(&self, other: &Self) -> Self {
        // The `+` of `BigDecimal` may drop the scale of an operand that is zero.
        let scale = self.scale().max(other.scale());
        let sum = self.unscaled(scale) + other.unscaled(scale);
        Self(BigDecimal::new(sum, scale as i64))
    }

    /// Divides by a row count, giving `scale` fractional digits. Truncates where a server does, then rounds
    /// half away from zero.
    pub(in crate::exec) fn average(&self, count: u64, scale: usize) -> Self {
        let up = |n: usize| n.div_ceil(WORD_DIGITS) * WORD_DIGITS;
        let own = up(self.scale());
        let more = scale.saturating_sub(self.scale());
        let cut = up(own + more.saturating_sub(own - self.scale()));
        // Integer division truncates; the `/` of `BigDecimal` would round.
        let quotient = BigDecimal::new(self.unscaled(cut) / count.max(1), cut as i64);
        Self(quotient.with_scale_round(scale as i64, RoundingMode::HalfUp))
    }

    /// Compares two numbers by value, ignoring trailing fractional zeros.
    pub(in crate::exec) fn compare(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }

    /// Returns the total number of digits, without leading zeros before the decimal point.
    pub(in crate::exec) fn precision(&self) -> usize {
        match self.0.sign() {
            Sign::NoSign => self.scale(),
            _ => self.scale().max(self.0.digits() as usize),
        }
    }

    /// Formats the number as a server prints it.
    pub(in crate::exec) fn text(&self) -> Vec<u8> {
        self.0.to_plain_string().into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn d(text: &str) -> Decimal {
        Decimal::parse(text.as_bytes()).unwrap()
    }

    fn shown(d: &Decimal) -> String {
        String::from_utf8(d.text()).unwrap()
    }

    #[test]
    fn sums() {
        for (a, b, sum) in [
            ("1.50", "2.75", "4.25"),
            ("-1.50", "1.50", "0.00"),
            ("0.00", "-0.01", "-0.01"),
            ("999", "1", "1000"),
            ("-10", "3", "-7"),
            ("10", "-30.5", "-20.5"),
            ("0.00000000000000000000", "1", "1.00000000000000000000"),
            ("0", "-0.00000000000000000001", "-0.00000000000000000001"),
            (
                "99999999999999999999999999999999999999999999999999",
                "1",
                "100000000000000000000000000000000000000000000000000",
            ),
        ] {
            assert_eq!(shown(&d(a).plus(&d(b))), sum, "{a} + {b}");
            assert_eq!(shown(&d(b).plus(&d(a))), sum, "{b} + {a}");
        }
        assert!(Decimal::parse(b"1e5").is_none() && Decimal::parse(b"").is_none());
    }

    #[test]
    fn parsing_keeps_the_scale() {
        for (text, printed, precision) in [
            ("0", "0", 0),
            ("-0.00", "0.00", 2),
            ("007.50", "7.50", 3),
            (".05", "0.05", 2),
            ("-1000.", "-1000", 4),
        ] {
            assert_eq!(shown(&d(text)), printed);
            assert_eq!(d(text).precision(), precision, "{text}");
        }
        assert_eq!(d(&"9".repeat(65)).precision(), 65);
        assert_eq!(d(&"9".repeat(65)).plus(&d("1")).precision(), 66);
        assert_ne!(d("1.50"), d("1.5"));
        for text in ["-", ".", "+1", "--1", "1_0", "1.2.3", " 1"] {
            assert!(Decimal::parse(text.as_bytes()).is_none(), "{text}");
        }
    }

    #[test]
    fn averages_are_truncated_then_rounded() {
        for (sum, count, scale, average) in [
            ("10", 3, 4, "3.3333"),
            ("20", 3, 4, "6.6667"),
            ("-20", 3, 4, "-6.6667"),
            ("1.00", 8, 6, "0.125000"),
            ("0.00", 5, 6, "0.000000"),
            ("0.01", 3, 6, "0.003333"),
            ("1", 20_000, 4, "0.0001"),
            ("-1", 20_000, 4, "-0.0001"),
            ("-1", 20_001, 4, "0.0000"),
            ("-1", u64::MAX, 4, "0.0000"),
            ("199999", 20_000, 4, "10.0000"),
            // Nine digits fill one word, so no digit is left to round by.
            ("2.00000", 3, 9, "0.666666666"),
            ("2.0000", 3, 8, "0.66666667"),
        ] {
            assert_eq!(
                shown(&d(sum).average(count, scale)),
                average,
                "{sum} / {count}"
            );
        }
    }

    #[test]
    fn order() {
        let list = [
            "-100",
            "-2.5",
            "-2",
            "0",
            "0.001",
            "0.01",
            "1",
            "1.5",
            "10",
            "9999999999999999999999",
        ];
        for (i, a) in list.iter().enumerate() {
            for (j, b) in list.iter().enumerate() {
                assert_eq!(d(a).compare(&d(b)), i.cmp(&j), "{a} {b}");
            }
        }
        assert!(d("-0.00") == d("0.00") && d("1.50").compare(&d("1.5")).is_eq());
    }
}
