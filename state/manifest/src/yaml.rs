//! Parses YAML and records the line of each value. Accepts anchors, aliases and merged fields (`<<`).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Span, StrInput, Tag};

use crate::tree::{DEPTH_MAX, Fault, Field, Mark, Node, Value, unique};

/// Maximum number of values in a file. Without this limit, a few lines of nested aliases could exhaust memory.
const NODES_MAX: usize = 200_000;
/// Maximum size of the copies that anchors and aliases make in a file, in MiB.
const COPIES_MAX_MIB: usize = 32;
/// What a copied value counts in addition to its text, in bytes.
const VALUE_BYTES: usize = 32;
/// The merge key. The fields of its value are merged into the enclosing object.
const MERGE: &str = "<<";
/// The prefix of the parser's error for an under-indented line within brackets.
const INDENTATION: &str = "invalid indentation";
/// The parser's error for such a line within quotes. It names the line of the opening quote.
const QUOTED: &str = "invalid indentation in quoted scalar";
/// The prefix of its error if text follows a closing quote, as when that quote was meant to open a value.
const AFTER_QUOTE: &str = "invalid trailing content";
/// Maximum number of lines in a file that are re-indented for the parser.
const INDENTED_MAX: usize = 1000;
/// The number of spaces added to a re-indented line. It has to exceed the indentation of the enclosing key.
const COLUMNS: usize = 256;

/// Parses a file with a single document.
///
/// # Errors
/// The first line that is not YAML, or a second document.
pub fn parse(text: &str) -> Result<Node, Fault> {
    let mut documents = read(text, false)?.into_iter();
    let first = documents.next().unwrap_or(Node { line: 1, value: Value::Nothing });
    match documents.next() {
        None => Ok(first),
        Some(second) => {
            let reason = "a second document begins here: write everything into one document";
            Err(Fault::new(second.line, reason))
        }
    }
}

/// Parses a file with any number of documents. Values may have the tags `!reset` and `!override`, which Compose
/// files use.
///
/// # Errors
/// The first line that is not YAML.
pub fn documents(text: &str) -> Result<Vec<Node>, Fault> {
    read(text, true)
}

/// Parses a file. Many files put the closing `]` of a list at the same indentation as the list's key. The YAML
/// specification and the parser forbid that, but other programs accept it. This function therefore indents such
/// lines. That is safe because indentation has no meaning within brackets. The same holds within quotes.
fn read(text: &str, allows_marks: bool) -> Result<Vec<Node>, Fault> {
    let (mut text, mut last) = (Cow::Borrowed(text), 0);
    let mut opened = None;
    // Each attempt reads the text from its start.
    for _ in 0..INDENTED_MAX.min((COPIES_MAX_MIB << 21) / (text.len() + 1)) {
        match read_strictly(&text, allows_marks) {
            Err(fault) if fault.reason == QUOTED => {
                last = fault.line.max(last) + 1;
                text = indented(&text, last).into();
                opened = Some(fault.line);
            }
            Err(fault)
                if fault.reason.starts_with(AFTER_QUOTE)
                    && let Some(line) = opened =>
            {
                return Err(Fault::new(line, "the quote is not closed"));
            }
            Err(fault) if fault.reason.starts_with(INDENTATION) && fault.line != last => {
                last = fault.line;
                text = indented(&text, last).into();
            }
            read => return read.map_err(|fault| explained(&text, fault)),
        }
    }
    read_strictly(&text, allows_marks)
}

/// Blames an error on a no-break space if the error's line or the previous line contains such a space. A no-break
/// space is invisible in an editor, and the parser may not fail until the next line.
fn explained(text: &str, fault: Fault) -> Fault {
    let lines = text.lines().enumerate().take(fault.line).skip(fault.line.saturating_sub(2));
    match lines.into_iter().find(|(_, line)| line.contains('\u{a0}')) {
        Some((at, _)) => {
            Fault::new(at + 1, "found a no-break space: replace it with a normal space")
        }
        None => fault,
    }
}

fn read_strictly(text: &str, allows_marks: bool) -> Result<Vec<Node>, Fault> {
    let events = Parser::new_from_str(text);
    let mut reader =
        Reader { events, anchors: BTreeMap::new(), left: NODES_MAX, copied: 0, allows_marks };
    let mut documents = Vec::new();
    loop {
        let (event, span) = reader.next()?;
        match event {
            Event::StreamEnd => return Ok(documents),
            Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd | Event::Nothing => {}
            event => documents.push(reader.node(event, span, 0)?),
        }
    }
}

/// The text with `COLUMNS` spaces inserted at the start of line number `line`.
fn indented(text: &str, line: usize) -> String {
    let start = text.split_inclusive('\n').take(line.saturating_sub(1)).map(str::len).sum();
    let (before, after) = text.split_at(start);
    [before, &" ".repeat(COLUMNS), after].concat()
}

struct Reader<'a> {
    events: Parser<'a, StrInput<'a>>,
    /// The values that have anchors. Aliases are resolved from this map.
    anchors: BTreeMap<usize, Node>,
    /// The number of values that may still be read.
    left: usize,
    /// The bytes that anchors and aliases have copied.
    copied: usize,
    /// Whether values may have the tags `!reset` and `!override`, which Compose files use.
    allows_marks: bool,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, Span), Fault> {
        let fault = |error: ScanError| Fault::new(error.marker().line(), error.info());
        let end = || Ok((Event::StreamEnd, Span::default()));
        self.events.next_event().unwrap_or_else(end).map_err(fault)
    }

    /// Reads the value that begins with `event`.
    fn node(&mut self, event: Event<'a>, span: Span, depth: usize) -> Result<Node, Fault> {
        let line = span.start.line();
        if depth > DEPTH_MAX {
            return Err(Fault::too_deep(line));
        }
        let (anchor, mark, value) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let mark = self.mark(tag.as_deref());
                let tag = tag.as_deref().filter(|_| mark.is_none());
                (anchor, mark, scalar(line, &text, style, tag)?)
            }
            Event::SequenceStart(anchor, tag) => {
                (anchor, self.mark(tag.as_deref()), self.list(depth)?)
            }
            Event::MappingStart(anchor, tag) => {
                (anchor, self.mark(tag.as_deref()), self.fields(depth)?)
            }
            Event::Alias(anchor) => {
                let node = self.anchors.get(&anchor).cloned();
                let node = node.ok_or_else(|| {
                    Fault::new(
                        line,
                        "the alias refers to a value that contains \
                    it",
                    )
                })?;
                self.copy(line, &node)?;
                let Size { values, height, .. } = size(&node);
                self.count(line, values)?;
                if depth + height > DEPTH_MAX {
                    return Err(Fault::too_deep(line));
                }
                return Ok(Node { line, ..node });
            }
            other => return Err(Fault::new(line, format!("{other:?} is not a value"))),
        };
        self.count(line, 1)?;
        let value = match mark {
            Some(mark) => Value::Marked(mark, Box::new(Node { line, value })),
            None => value,
        };
        let node = Node { line, value };
        if anchor > 0 {
            self.copy(line, &node)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    /// The [`Mark`] for the tag `!reset` or `!override`, if these tags are allowed.
    fn mark(&self, tag: Option<&Tag>) -> Option<Mark> {
        match tag.filter(|tag| self.allows_marks && tag.handle == "!")?.suffix.as_str() {
            "reset" => Some(Mark::Reset),
            "override" => Some(Mark::Override),
            _ => None,
        }
    }

    fn count(&mut self, line: usize, nodes: usize) -> Result<(), Fault> {
        let left = self.left.checked_sub(nodes);
        let reason = || Fault::new(line, format!("more than {NODES_MAX} values, with aliases"));
        self.left = left.ok_or_else(reason)?;
        Ok(())
    }

    fn copy(&mut self, line: usize, node: &Node) -> Result<(), Fault> {
        let Size { values, bytes, .. } = size(node);
        self.copied += values * VALUE_BYTES + bytes;
        if self.copied > COPIES_MAX_MIB << 20 {
            return Err(Fault::new(line, format!("more than {COPIES_MAX_MIB} MiB, with aliases")));
        }
        Ok(())
    }

    fn list(&mut self, depth: usize) -> Result<Value, Fault> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(Value::List(items)),
                (event, span) => items.push(self.node(event, span, depth + 1)?),
            }
        }
    }

    fn fields(&mut self, depth: usize) -> Result<Value, Fault> {
        let (mut fields, mut merged) = (Vec::<Field>::new(), Vec::<Field>::new());
        loop {
            let (event, span) = self.next()?;
            let line = span.start.line();
            let name = match event {
                Event::MappingEnd => break,
                event => self.node(event, span, depth + 1)?,
            };
            let name = name.text().ok_or_else(|| {
                Fault::new(
                    line,
                    "a list or an object cannot be the name of a \
                field",
                )
            });
            let name = name?.to_owned();
            let (event, span) = self.next()?;
            let node = self.node(event, span, depth + 1)?;
            if name == MERGE {
                merged.extend(objects(node)?);
            } else {
                fields.push(Field { name, line, node });
            }
        }
        let mut fields = unique(fields)?;
        if !merged.is_empty() {
            let mut names: BTreeSet<String> = fields.iter().map(|it| it.name.clone()).collect();
            fields.extend(merged.into_iter().filter(|it| names.insert(it.name.clone())));
        }
        Ok(Value::Fields(fields))
    }
}

/// The fields of a merged value, which is an object or a list of objects. Earlier objects take precedence.
fn objects(node: Node) -> Result<Vec<Field>, Fault> {
    match node.value {
        Value::Fields(fields) => Ok(fields),
        Value::List(items) => {
            let all: Result<Vec<_>, _> = items.into_iter().map(objects).collect();
            Ok(all?.into_iter().flatten().collect())
        }
        Value::Nothing | Value::Word(_) | Value::Text(_) | Value::Marked(..) => {
            Err(Fault::new(node.line, "<< needs an object, usually an alias like *common"))
        }
    }
}

fn scalar(line: usize, text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, Fault> {
    let is_text = match tag {
        None => style != ScalarStyle::Plain,
        Some(tag) if tag.is_yaml_core_schema() => tag.suffix == "str",
        Some(tag) => return Err(Fault::new(line, format!("the tag {tag} is not supported"))),
    };
    Ok(match text {
        _ if is_text => Value::Text(text.to_owned()),
        "" | "~" | "null" | "Null" | "NULL" => Value::Nothing,
        word => Value::Word(word.to_owned()),
    })
}

/// The size of a tree.
struct Size {
    /// The number of nodes, including the root.
    values: usize,
    /// The bytes of all texts and names.
    bytes: usize,
    /// The number of levels below the root.
    height: usize,
}

fn size(node: &Node) -> Size {
    let root = |bytes| Size { values: 1, bytes, height: 0 };
    let add = |all: Size, (name, node): (usize, &Node)| {
        let Size { values, bytes, height } = size(node);
        let height = all.height.max(height + 1);
        Size { values: all.values + values, bytes: all.bytes + name + bytes, height }
    };
    match &node.value {
        Value::Nothing => root(0),
        Value::Word(text) | Value::Text(text) => root(text.len()),
        Value::List(items) => items.iter().map(|item| (0, item)).fold(root(0), add),
        Value::Fields(fields) => {
            fields.iter().map(|it| (it.name.len(), &it.node)).fold(root(0), add)
        }
        Value::Marked(_, node) => add(root(0), (0, &**node)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_may_be_closed_at_the_indentation_of_their_key() {
        let strict = "a:\n  b: [x, {c: 'd e'}]\n  f: g\n";
        for loose in [
            "a:\n  b: [\n    x, {c: 'd e'}\n  ]\n  f: g\n",
            "a:\n  b: [\n  x,\n  # [\n  {\n  c: 'd\n  e'}\n  ]\n  f: g\n",
            "a:\n  b: [x, {c: 'd e'\n}\n]\n  f: g\n",
        ] {
            let lines = |text: &str| format!("{:?}", parse(text).expect(text));
            let plain = |text: &str| {
                let numbers = |c: char| c.is_ascii_digit();
                lines(text).split(numbers).collect::<String>()
            };
            assert_eq!(plain(loose), plain(strict), "{loose}");
        }
        let last = parse("a:\n  b: [\n  ]\n  f: g\n  f: h").expect_err("f occurs twice");
        assert_eq!(last.line, 5, "{last:?}");
        let copied = parse("a:\n  b:\u{a0}c\n  d: e").expect_err("has a no-break space");
        assert!(copied.line == 2 && copied.reason.contains("a no-break space"), "{copied:?}");
        assert!(parse("a: [\n").is_err() && parse("a:\n  b: c\n d: e").is_err());
    }

    /// The last document of a file, without the numbers of its lines.
    fn last_document(text: &str) -> String {
        let last = documents(text).expect(text).pop();
        format!("{last:?}").replace(|c: char| c.is_ascii_digit(), "")
    }

    #[test]
    fn files_that_the_specification_forbids_stay_readable() {
        for (loose, strict) in [
            ("a:\n  - 'x\n  y'\n", "a: ['x y']"),
            ("a: &x b\n---\nc: *x\n", "c: b"),
            ("a: [echo, >f]", "a:\n- echo\n- '>f'"),
            ("a: '\u{1b}[m'", r#"a: "\e[m""#),
        ] {
            let text = |yaml: &str| last_document(yaml).replace("Word", "Text");
            assert_eq!(text(loose), text(strict), "{loose}");
        }
    }

    #[test]
    fn quoted_text_may_continue_at_any_indentation() {
        let loose = "a:\n  b: \"w\n    x\n  y\n\nz\"\n  c: 'p\nq'\n  d: |\n    e\n";
        let strict = r#"a: {b: "w x y\nz", c: 'p q', d: "e\n"}"#;
        assert_eq!(last_document(loose), last_document(strict));
        let unclosed = parse("a:\n  b: \"x\n  c: d\n  e: \"f\"\n").expect_err("lacks a quote");
        assert_eq!(unclosed, Fault::new(2, "the quote is not closed"));
        let later = parse("a:\n  b: 'x\ny'\n  c: d\n  c: e\n").expect_err("c occurs twice");
        assert_eq!(later.line, 5, "{later:?}");
    }
}
