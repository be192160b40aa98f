//! Evaluates UNHEX() and UUID_TO_BIN() of literals and parameters.

use super::{Args, source_of, unhex};
use catalog::Unroutable;
use sql::cursor::Cursor;
use sql::decode_call::{ConstantArgument, DecodeCall, DecodeCallSite};

/// The positions of the hyphens in a UUID.
const HYPHENS: [usize; 4] = [8, 13, 18, 23];

impl Args<'_> {
    /// The bytes that the call returns. Fails if it returns NULL or an error.
    pub(super) fn decoded(&self, site: DecodeCallSite) -> Result<Vec<u8>, Unroutable> {
        let mut at = Cursor::new(self.text, self.tokens, self.mode).at(site.token as usize);
        let call = DecodeCall::parse(&mut at, site.params_before);
        let bytes = call.and_then(|call| self.evaluate_call(call));
        // Under EMPTY_STRING_IS_NULL, an empty argument gives NULL.
        let bytes = bytes.filter(|bytes| !bytes.is_empty());
        bytes.ok_or(Unroutable("only a server can evaluate it"))
    }

    fn evaluate_call(&self, call: DecodeCall) -> Option<Vec<u8>> {
        let string = |argument: ConstantArgument| self.string_of(source_of(argument)?);
        match call {
            DecodeCall::Unhex(text) => unhex(&string(text)?),
            DecodeCall::UnhexReplace([text, from, to]) => {
                let removes_hyphens = *string(from)? == *b"-" && string(to)?.is_empty();
                unhex(&without_hyphens(&string(text)?)).filter(|_| removes_hyphens)
            }
            // MariaDB lacks the function, so there the name means a stored function.
            DecodeCall::UuidToBin(..) if self.context.mariadb != Some(false) => None,
            DecodeCall::UuidToBin(text, swap) => {
                let b = uuid_bytes(&string(text)?)?;
                Some(match self.integer_argument(swap)? {
                    0 => b.to_vec(),
                    _ => [&b[6..8], &b[4..6], &b[..4], &b[8..]].concat(),
                })
            }
        }
    }
}

fn without_hyphens(text: &[u8]) -> Vec<u8> {
    text.iter().copied().filter(|b| *b != b'-').collect()
}

/// Parses a UUID with all its hyphens, or with none.
fn uuid_bytes(text: &[u8]) -> Option<[u8; 16]> {
    let digits = without_hyphens(text);
    let is_hyphenated = text.len() == 36 && HYPHENS.iter().all(|at| text[*at] == b'-');
    let is_valid = digits.len() == 32 && (is_hyphenated || text.len() == 32);
    unhex(&digits).filter(|_| is_valid)?.try_into().ok()
}
