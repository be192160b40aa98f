//! The binary DECIMAL format of row events: big-endian groups of nine digits in four bytes, leftover digits
//! in as few bytes as possible. The first bit is set for non-negative numbers; negative numbers have all bits
//! inverted.

use crate::read::Malformed;

const BYTES_OF_DIGITS: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

/// A DECIMAL column value in binary format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decimal<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) form: DecimalForm,
}

/// Number of digits before and after the decimal point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DecimalForm {
    whole: u8,
    scale: u8,
}

fn bytes_of(digits: u8) -> usize {
    let digits = usize::from(digits);
    digits / 9 * 4 + BYTES_OF_DIGITS[digits % 9]
}

impl DecimalForm {
    pub(super) fn new(precision: u8, scale: u8) -> Result<Self, Malformed> {
        let whole = precision.checked_sub(scale);
        let whole = whole.ok_or(Malformed("DECIMAL metadata"))?;
        Ok(Self { whole, scale })
    }

    /// Length of each value, in bytes.
    pub(super) fn len(self) -> usize {
        bytes_of(self.whole) + bytes_of(self.scale)
    }

    /// Number of digits in each group. Partial groups are furthest from the decimal point.
    fn groups(self) -> impl Iterator<Item = u8> {
        let full = |digits: u8| std::iter::repeat_n(9, usize::from(digits / 9));
        let whole = std::iter::once(self.whole % 9).chain(full(self.whole));
        whole.chain(full(self.scale)).chain([self.scale % 9])
    }
}

impl Decimal<'_> {
    /// Formats the value as an SQL literal.
    pub fn text(self) -> String {
        let is_negative = self.bytes.first().is_some_and(|b| b & 0x80 == 0);
        let invert = if is_negative { 0xff } else { 0 };
        let mut bytes = self.bytes.iter().enumerate().map(|(i, b)| {
            let sign = if i == 0 { 0x80 } else { 0 };
            b ^ sign ^ invert
        });
        let mut digits = String::new();
        for group in self.form.groups().filter(|n| *n > 0) {
            let bytes = bytes.by_ref().take(bytes_of(group));
            let value = bytes.fold(0u32, |n, b| n << 8 | u32::from(b));
            digits += &format!("{value:0width$}", width = usize::from(group));
        }
        let scale = usize::from(self.form.scale);
        if scale > 0 {
            digits.insert(digits.len().saturating_sub(scale), '.');
        }
        let sign = if is_negative { "-" } else { "" };
        format!("{sign}{digits}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_integer_and_fraction_digits() {
        // The example from the MySQL source comments.
        let form = DecimalForm::new(14, 4).unwrap();
        let positive = [0x81, 0x0d, 0xfb, 0x38, 0xd2, 0x04, 0xd2];
        assert_eq!(form.len(), positive.len());
        let text = |bytes: &[u8]| Decimal { bytes, form }.text();
        assert_eq!(text(&positive), "1234567890.1234");
        let negative = positive.map(|b: u8| !b);
        assert_eq!(text(&negative), "-1234567890.1234");
        let form = DecimalForm::new(3, 0).unwrap();
        let seven = Decimal {
            bytes: &[0x80, 7],
            form,
        };
        assert_eq!(seven.text(), "007");
    }
}
