//! The part of HTTP that a probe needs: one request, and the status line of the response. The functions are pure.

use std::net::SocketAddr;

/// The longest reason phrase that is kept.
const REASON_MAX: usize = 100;

/// The result of parsing the first bytes of a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Status {
    /// The line is incomplete.
    Unfinished,
    /// A status.
    Line {
        /// Its number.
        code: u16,
        /// Number and phrase.
        text: String,
    },
    /// The response is not HTTP.
    Nonsense,
}

/// The request for `path`. `headers` replace the usual ones of the same name. An empty value removes a header.
pub(super) fn request(address: SocketAddr, path: &str, headers: &[String]) -> String {
    let name = |line: &str| line.split(':').next().map(str::to_ascii_lowercase);
    let host = format!("Host: {address}");
    let usual = [host.as_str(), "User-Agent: swarm-probe", "Accept: */*", "Connection: close"];
    let usual = usual.into_iter().filter(|it| headers.iter().all(|own| name(own) != name(it)));
    let own = headers
        .iter()
        .filter(|it| it.split_once(':').is_some_and(|(_, value)| !value.trim().is_empty()));
    let lines: Vec<&str> = usual.chain(own.map(String::as_str)).collect();
    format!("GET {path} HTTP/1.1\r\n{}\r\n\r\n", lines.join("\r\n"))
}

/// Reads the status line.
pub(super) fn status(head: &[u8]) -> Status {
    let Some(end) = head.iter().position(|byte| *byte == b'\n') else {
        return Status::Unfinished;
    };
    let line = String::from_utf8_lossy(&head[..end]);
    let Some((version, rest)) = line.trim_end().split_once(' ') else { return Status::Nonsense };
    let number = rest.split(' ').next().unwrap_or_default();
    let is_plain = number.len() == 3 && number.bytes().all(|byte| byte.is_ascii_digit());
    let code = number.parse().ok().filter(|_| is_plain);
    match code {
        Some(code) if version.starts_with("HTTP/1.") => {
            let mut text: String = rest.chars().filter(|c| !c.is_control()).collect();
            text.truncate(text.floor_char_boundary(REASON_MAX));
            Status::Line { code, text }
        }
        Some(_) | None => Status::Nonsense,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_is_read_from_the_first_line_of_http() {
        let line = |code, text: &str| Status::Line { code, text: text.to_owned() };
        let check = |head: &[u8], expect: Status| assert_eq!(status(head), expect, "{head:?}");
        check(b"", Status::Unfinished);
        check(b"HTTP/1.1 200 OK\r", Status::Unfinished);
        check(b"HTTP/1.1 200 OK\r\nServer: x", line(200, "200 OK"));
        check(b"HTTP/1.0 404\n", line(404, "404"));
        check(b"HTTP/1.1 500 \x1b[31mred\r\n", line(500, "500 [31mred"));
        check(b"HTTP/1.1 20 OK\r\n", Status::Nonsense);
        check(b"HTTP/1.1 +20 OK\r\n", Status::Nonsense);
        check(b"HTTP/2 200 OK\r\n", Status::Nonsense);
        check(b"\xff\xfe\n", Status::Nonsense);
        let long = [b"HTTP/1.1 500 ".as_slice(), &[b'x'; 999], b"\n"].concat();
        assert!(matches!(status(&long), Status::Line { text, .. } if text.len() == REASON_MAX));
    }
}
