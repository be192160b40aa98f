//! Parses MySQL's text form of a JSON document into its values and their paths.

/// The path leg from a value's parent to the value.
#[derive(Clone, Copy)]
enum Leg<'t> {
    Root,
    /// The member key with its quotes and escapes, which is also its form in a path.
    Member(&'t str),
    Element(usize),
}

struct Node<'t> {
    parent: usize,
    leg: Leg<'t>,
    /// The value's text; for an object or array, only the opening bracket.
    text: &'t str,
}

/// All values of a document, in text order.
pub(super) struct Tree<'t>(Vec<Node<'t>>);

/// Consumes a string, number, keyword or bracket from `rest`.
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
    let (token, remainder) = text.split_at_checked(length)?;
    *rest = remainder;
    Some(token)
}

impl<'t> Tree<'t> {
    pub(super) fn of(mut rest: &'t str) -> Option<Self> {
        let mut nodes: Vec<Node<'t>> = Vec::new();
        // Open objects and arrays, with the number of values seen so far.
        let mut open: Vec<(usize, usize)> = Vec::new();
        while nodes.is_empty() || !open.is_empty() {
            let first = token(&mut rest)?;
            if matches!(first, "}" | "]") {
                open.pop()?;
                continue;
            }
            let (parent, leg, text) = match open.last_mut() {
                None => (0, Leg::Root, first),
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

    /// Returns node indexes in the order that `$**` finds them: all children of an object or array before
    /// their descendants. Each is paired with 0 for the root, 1 for a member or 2 for an element.
    pub(super) fn in_wildcard_order(&self) -> impl Iterator<Item = (usize, usize)> {
        let mut numbers = Vec::from_iter(0..self.0.len());
        numbers.sort_by_key(|n| self.0[*n].parent);
        numbers.into_iter().map(|n| match self.0[n].leg {
            Leg::Root => (n, 0),
            Leg::Member(_) => (n, 1),
            Leg::Element(_) => (n, 2),
        })
    }

    pub(super) fn text_of(&self, n: usize) -> &'t str {
        self.0[n].text
    }

    pub(super) fn path_of(&self, mut node: usize) -> String {
        let mut legs = Vec::new();
        loop {
            legs.push(match self.0[node].leg {
                Leg::Root => break,
                Leg::Member(key) => format!(".{key}"),
                Leg::Element(at) => format!("[{at}]"),
            });
            node = self.0[node].parent;
        }
        legs.push("$".to_string());
        legs.into_iter().rev().collect()
    }
}
