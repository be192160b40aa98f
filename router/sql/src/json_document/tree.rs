//! The values in the text that MySQL prints of a document, with their places.

/// How a value is reached from the one around it.
#[derive(Clone, Copy)]
enum Leg<'t> {
    Whole,
    /// With its quotes and escapes, which a path has too.
    Member(&'t str),
    Element(usize),
}

struct Node<'t> {
    parent: usize,
    leg: Leg<'t>,
    /// Of an object or an array, its first sign.
    text: &'t str,
}

/// All values in the order of the text.
pub(super) struct Tree<'t>(Vec<Node<'t>>);

/// Takes a string, a number, a word or a bracket from the text.
fn token<'t>(rest: &mut &'t str) -> Option<&'t str> {
    let text = rest.trim_start_matches([' ', ',', ':']);
    let length = match text.bytes().next()? {
        b'{' | b'}' | b'[' | b']' => 1,
        b'"' => {
            let mut is_escaped = false;
            let ends = |b: u8| {
                let ends = b == b'"' && !is_escaped;
                is_escaped = b == b'\\' && !is_escaped;
                ends
            };
            text.bytes().skip(1).position(ends)? + 2
        }
        _ => text.find([',', '}', ']']).unwrap_or(text.len()),
    };
    let (token, behind) = text.split_at_checked(length)?;
    *rest = behind;
    Some(token)
}

impl<'t> Tree<'t> {
    pub(super) fn of(mut rest: &'t str) -> Option<Self> {
        let mut nodes: Vec<Node<'t>> = Vec::new();
        // Objects and arrays that have not ended, with how many values they have so far.
        let mut open: Vec<(usize, usize)> = Vec::new();
        while nodes.is_empty() || !open.is_empty() {
            let first = token(&mut rest)?;
            if matches!(first, "}" | "]") {
                open.pop()?;
                continue;
            }
            let (parent, leg, text) = match open.last_mut() {
                None => (0, Leg::Whole, first),
                Some((at, _)) if nodes[*at].text == "{" => {
                    (*at, Leg::Member(first), token(&mut rest)?)
                }
                Some((at, count)) => {
                    *count += 1;
                    (*at, Leg::Element(*count - 1), first)
                }
            };
            if matches!(text, "{" | "[") {
                open.push((nodes.len(), 0));
            }
            nodes.push(Node { parent, leg, text });
        }
        rest.is_empty().then_some(Self(nodes))
    }

    /// The numbers of the values as `$**` finds them: all of an object or an array before what is inside of
    /// these. With each, 0 for the whole, 1 for a member, 2 for an element.
    pub(super) fn as_listed(&self) -> impl Iterator<Item = (usize, usize)> {
        let mut numbers = Vec::from_iter(0..self.0.len());
        numbers.sort_by_key(|n| self.0[*n].parent);
        numbers.into_iter().map(|n| match self.0[n].leg {
            Leg::Whole => (n, 0),
            Leg::Member(_) => (n, 1),
            Leg::Element(_) => (n, 2),
        })
    }

    pub(super) fn text_of(&self, n: usize) -> &'t str {
        self.0[n].text
    }

    pub(super) fn path_of(&self, mut n: usize) -> String {
        let mut legs = Vec::new();
        loop {
            legs.push(match self.0[n].leg {
                Leg::Whole => break,
                Leg::Member(key) => format!(".{key}"),
                Leg::Element(at) => format!("[{at}]"),
            });
            n = self.0[n].parent;
        }
        legs.push("$".to_string());
        legs.into_iter().rev().collect()
    }
}
