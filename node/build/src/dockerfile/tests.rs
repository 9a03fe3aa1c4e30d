//! Tests of the parser.

use super::*;

fn parse(text: &str) -> Result<Dockerfile, Error> {
    Dockerfile::parse("Dockerfile", text)
}

fn read(bytes: &[u8]) -> Result<Dockerfile, Error> {
    parse(&decode("Dockerfile", bytes)?)
}

const SAMPLE: &str = "# syntax=docker/dockerfile:1\nARG V=1\nfrom base:$V as One\nRUN a \\\n  # note\n\n  b \\  \n c\n\
    COPY --link --chown=\"a b\" <<-'A' <<B /d/\n\tä\n\tA\n# kept\nB\nCMD [\"x\"]\n";

#[test]
fn lines_are_joined_and_here_documents_are_read() {
    let file = parse(SAMPLE).unwrap();
    let stage = &file.stages[0];
    assert_eq!((file.arguments.len(), &*stage.base, file.named("ONE")), (1, "base:$V", Some(0)));
    let [run, copy, cmd] = &stage.instructions[..] else { panic!("{stage:?}") };
    assert_eq!((run.line, &*run.arguments), (4, "a   b  c"));
    assert_eq!(copy.flags, [("link", "true".to_owned()), ("chown", "\"a b\"".to_owned())]);
    let heredocs: Vec<_> = copy.heredocs.iter().map(|it| (it.content(), it.expands)).collect();
    assert_eq!(heredocs, [("ä\n".to_owned(), false), ("# kept\n".to_owned(), true)]);
    assert_eq!(cmd.line, 14);
}

#[test]
fn files_of_all_editors_mean_the_same() {
    let windows = format!("\u{feff}{}", SAMPLE.replace('\n', "\r\n"));
    let wide: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [windows.as_bytes(), &wide, SAMPLE.replace('\n', "\r").as_bytes()] {
        assert_eq!(read(bytes), parse(SAMPLE));
    }
    assert!(read(b"# caf\xe9\nFROM a").is_ok());
    let error = read(b"FROM a\nENV A=caf\xe9").unwrap_err().to_string();
    assert!(error.starts_with("Dockerfile, line 2: ") && error.contains("UTF-8"), "{error}");
    // In a here-document, a line that begins with `#` is content, so it must be valid UTF-8.
    let error = read(b"FROM a\nCOPY <<A /a\n# caf\xe9\nA").unwrap_err().to_string();
    assert!(error.starts_with("Dockerfile:2: ") && error.contains("UTF-8"), "{error}");
}

#[test]
fn a_directive_changes_the_escape_character() {
    let file = parse("# escape=`\nFROM a\nRUN c:\\ `\nd\\\nUSER u").unwrap();
    assert_eq!(file.stages[0].instructions[0].arguments, "c:\\ d\\");
    assert_eq!(parse("# note\n# escape=`\nFROM a").unwrap().escape, '\\');
}

#[test]
fn shifts_and_quoted_markers_begin_no_here_document() {
    for line in ["echo $((1 << 2))", "echo '<<A'", "cat <<<a", "[\"sh\", \"<<A\"]"] {
        assert!(parse(&format!("FROM a\nRUN {line}")).is_ok(), "{line}");
    }
    let file = parse("FROM a\nRUN cat << A >b\nx\nA").unwrap();
    assert_eq!(file.stages[0].instructions[0].with_heredocs(), "cat << A >b\nx\nA");
}

#[test]
fn mistakes_are_shown_with_their_lines() {
    for (text, expected) in [
        ("", "Dockerfile has no FROM"),
        ("RUN a", "Dockerfile:1: RUN a: only ARG"),
        ("FROM a\n\nRUM b", "Dockerfile:3: RUM b: unknown instruction"),
        ("FROM a b", "FROM IMAGE AS NAME"),
        ("FROM a AS x\nFROM b AS X", ":2: FROM b AS X: the stage in line 1"),
        ("FROM a AS 1", "must begin with a letter"),
        ("FROM a\nRUN --security=insecure b", "--security is not supported"),
        ("FROM a\nCOPY --from x a b", "--from needs a value"),
        ("FROM a\nCOPY --from=x --from=y a b", "twice"),
        ("FROM a\nRUN <<EOF\nb\n EOF", ":2: RUN <<EOF: the here-document has no end"),
        ("FROM a\nWORKDIR", "needs an argument"),
        ("FROM a\nONBUILD onbuild RUN a", "cannot follow ONBUILD"),
        ("# syntax=other/frontend\nFROM a", ":1: # syntax=other/frontend: only the syntax"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}
