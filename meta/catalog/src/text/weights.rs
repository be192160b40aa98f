//! Routes strings under a case-insensitive collation by the weights that a server reports for them.
//!
//! Equal strings have equal weights. The weight of an ASCII character is encoded as that character, so that
//! 'é' is routed like 'e' if the collation treats them as equal. Any other weight is encoded as its bytes.
//! The weights of a named collation never change, so the routing is stable.

/// Printable ASCII, whose weights are fetched to calibrate a collation.
pub const PRINTABLE: std::ops::Range<u8> = 0x20..0x7f;
/// Prefix for a weight that no ASCII character has. It sorts after ASCII, as those weights do.
const OTHER: u8 = 0xff;
/// Prefix for a weight below that of a space, such as a tab's.
const BELOW_SPACE: u8 = 0;

/// The weights of ASCII characters under a collation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Weights {
    /// Length of one weight, in bytes.
    unit: usize,
    /// The concatenated weights of the characters in [`PRINTABLE`].
    ascii: Vec<u8>,
}

impl Weights {
    /// Parses the weight string of all of [`PRINTABLE`]. Returns `None` unless each character has one weight,
    /// letters are equal regardless of case, and all other characters are distinct.
    pub fn new(ascii: Vec<u8>) -> Option<Weights> {
        let unit = ascii.len() / PRINTABLE.len();
        let whole = unit > 0 && ascii.len() == unit * PRINTABLE.len();
        let out = whole.then_some(Weights { unit, ascii })?;
        let is_itself = |c: u8| {
            let weight = out.of_ascii(c)?;
            (out.character(weight)? == c.to_ascii_uppercase()).then_some(())
        };
        PRINTABLE.map(is_itself).collect::<Option<()>>()?;
        Some(out)
    }

    fn of_ascii(&self, c: u8) -> Option<&[u8]> {
        let at = usize::from(c - PRINTABLE.start) * self.unit;
        self.ascii.get(at..at + self.unit)
    }

    /// Returns the first ASCII character with this weight, which for letters is the uppercase one.
    fn character(&self, weight: &[u8]) -> Option<u8> {
        PRINTABLE
            .into_iter()
            .find(|c| self.of_ascii(*c) == Some(weight))
    }

    /// Returns the canonical form of a string with this weight string.
    pub fn canonical(&self, weights: &[u8], pad_space: bool) -> Result<Vec<u8>, &'static str> {
        let odd = "the server returned collation weights for it in an unknown format";
        let space = self.of_ascii(b' ').ok_or(odd)?;
        if !weights.len().is_multiple_of(self.unit) {
            return Err(odd);
        }
        let mut out = Vec::with_capacity(weights.len());
        for weight in weights.chunks(self.unit) {
            match self.character(weight) {
                Some(c) => out.push(c),
                None => {
                    out.push(if weight < space { BELOW_SPACE } else { OTHER });
                    out.extend_from_slice(weight);
                }
            }
        }
        if pad_space {
            let len = out.iter().rposition(|b| *b != b' ').map_or(0, |i| i + 1);
            out.truncate(len);
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the weights of utf8mb4_general_ci: the code of the uppercase letter.
    fn general() -> Weights {
        let upper = PRINTABLE.map(|c| [0, c.to_ascii_uppercase()]);
        Weights::new(upper.collect::<Vec<_>>().concat()).unwrap()
    }

    #[test]
    fn equal_weights_give_equal_canonical_forms() {
        let w = general();
        assert_eq!(w.canonical(&[0, b'E', 0, b' '], true).unwrap(), b"E");
        assert_eq!(w.canonical(&[0, b'E', 0, b' '], false).unwrap(), b"E ");
        assert_eq!(
            w.canonical(&[0, b'A', 4, 0x16], true).unwrap(),
            b"A\xff\x04\x16"
        );
        assert_eq!(w.canonical(&[0, 9, 0, b' '], true).unwrap(), [0, 0, 9]);
        assert!(w.canonical(&[0], true).is_err());
    }

    #[test]
    fn collations_with_other_ascii_weights_are_rejected() {
        let cased: Vec<u8> = PRINTABLE.collect();
        assert_eq!(Weights::new(cased), None);
        assert_eq!(Weights::new(Vec::new()), None);
        assert_eq!(Weights::new(vec![0; 95]), None);
    }
}
