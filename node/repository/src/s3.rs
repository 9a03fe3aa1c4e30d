//! A bucket of S3 as the place for repositories: four requests, signed with Signature Version 4.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use ring::hmac;
use swarm_web::{Web, WebAnswer, WebUrl};
use tokio::runtime::Handle;

use crate::backend::{Backend, Entry, READ_MAX, join};
use crate::control::{Control, now};
use crate::crypto::{Id, hex};
use crate::error::Error;

/// The time limit of a request without data.
const PATIENCE: Duration = Duration::from_secs(20);
/// A request that moves fewer bytes in a second fails.
const SLOWEST: u64 = 8 << 10;
const CANCEL_WITHIN: Duration = Duration::from_millis(100);
/// The most pages of a listing, each with up to 1,000 entries.
const PAGES_MAX: usize = 1000;
const FIRST_REGION: &str = "us-east-1";
/// A server may correct the style of the address, and then the region.
const CORRECTIONS_MAX: usize = 2;

/// The address of a bucket, and its key.
#[derive(Clone, Default)]
pub struct S3Settings {
    /// The server's URL; empty for Amazon's.
    pub endpoint: String,
    /// The region in signatures; empty for `us-east-1`.
    pub region: String,
    /// The bucket, which must exist.
    pub bucket: String,
    /// A path in the bucket; may be empty.
    pub prefix: String,
    /// The id of the key.
    pub access_key: String,
    /// The key.
    pub secret_key: String,
}

impl fmt::Debug for S3Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.prefix)
    }
}

/// A [`Backend`] on S3.
#[derive(Debug)]
pub struct S3 {
    settings: S3Settings,
    route: Mutex<Route>,
    web: Web,
    runtime: Handle,
    control: Control,
}

/// How requests reach the bucket. It begins as the settings say, and follows the corrections of the server.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Route {
    endpoint: String,
    region: String,
    /// Whether the bucket is named in the host, and not in the path.
    is_virtual: bool,
}

fn amazon(region: &str) -> String {
    format!("https://s3.{region}.amazonaws.com")
}

/// Whether `text` can be a part of a host name.
fn is_label(text: &str) -> bool {
    (1..64).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-')
}

impl Route {
    /// The origin and the path of the object `key`.
    fn locate(&self, bucket: &str, key: &str) -> (String, String) {
        let (origin, path) = match self.is_virtual {
            true => (self.endpoint.replacen("://", &format!("://{bucket}."), 1), key.to_owned()),
            false => (self.endpoint.clone(), join(bucket, key)),
        };
        (origin, format!("/{}", encode(&path).replace("%2F", "/")))
    }

    /// The other route that the refusal `xml` asks for. No answer can lead to another provider.
    fn corrected(&self, bucket: &str, xml: &str) -> Option<Self> {
        let (mut new, is_amazon) = (self.clone(), self.endpoint == amazon(&self.region));
        match text(xml, "Code").as_str() {
            "AuthorizationHeaderMalformed" => new.region = text(xml, "Region"),
            "PermanentRedirect" if is_amazon => {
                // The host ends with `s3.REGION`, `s3-REGION` or `s3`.
                let host = text(xml, "Endpoint");
                let last = host.strip_suffix(".amazonaws.com")?.rsplit('.').next()?;
                let region = if last == "s3" { FIRST_REGION } else { last };
                new.region = region.trim_start_matches("s3-").to_owned();
            }
            // Alibaba and Tencent.
            "SecondLevelDomainForbidden" | "PathStyleDomainForbidden" => {
                new.is_virtual = is_label(bucket);
            }
            _ => return None,
        }
        if is_amazon {
            new.endpoint = amazon(&new.region);
        }
        (is_label(&new.region) && new != *self).then_some(new)
    }
}

fn encode(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes()
        .map(|it| if is_plain(it) { char::from(it).into() } else { format!("%{it:02X}") })
        .collect()
}

/// The contents of the elements `name`.
fn elements<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&start).skip(1).filter_map(|it| Some(it.split_once(&end)?.0)).collect()
}

/// The text of the first element `name`.
pub(crate) fn text(xml: &str, name: &str) -> String {
    let raw = elements(xml, name).first().copied().unwrap_or_default().to_owned();
    let entities = [
        ("lt", "<"),
        ("gt", ">"),
        ("quot", "\""),
        ("#34", "\""),
        ("apos", "'"),
        ("#39", "'"),
        ("amp", "&"),
    ];
    entities.iter().fold(raw, |text, (name, plain)| text.replace(&format!("&{name};"), plain))
}

impl S3 {
    /// A client whose requests run on `runtime`. It must not be called from async code.
    ///
    /// # Errors
    /// When the endpoint is not a URL.
    pub fn new(mut settings: S3Settings, runtime: Handle, control: Control) -> Result<Self, Error> {
        if settings.region.is_empty() {
            settings.region = FIRST_REGION.to_owned();
        }
        if settings.endpoint.is_empty() {
            settings.endpoint = amazon(&settings.region);
        }
        let mut url = WebUrl::parse(&settings.endpoint).map_err(Error::Unavailable)?;
        if url.path != "/" || url.login.is_some() {
            return Err(Error::Unavailable(
                "the URL of the S3 server must have no path and no login".to_owned(),
            ));
        }
        // The signature covers the header `Host`, which has no default port.
        url.port.take_if(|it| *it == if url.scheme == "https" { 443 } else { 80 });
        settings.endpoint = url.origin().to_ascii_lowercase();
        let (endpoint, region) = (settings.endpoint.clone(), settings.region.clone());
        let route = Mutex::new(Route { endpoint, region, is_virtual: false });
        Ok(Self { settings, route, web: Web::new(""), runtime, control })
    }

    fn sign(
        &self,
        (endpoint, region): (&str, &str),
        method: &str,
        (path, query): (&str, &str),
        body: &[u8],
    ) -> Vec<(String, String)> {
        let mut signed = "host;x-amz-content-sha256;x-amz-date".to_owned();
        let S3Settings { access_key, secret_key, .. } = &self.settings;
        let (host, hash, now) =
            (endpoint.rsplit('/').next().unwrap_or_default(), Id::of(body), now());
        let day = format!("{:04}{:02}{:02}", now.year(), u8::from(now.month()), now.day());
        let time = format!("{day}T{:02}{:02}{:02}Z", now.hour(), now.minute(), now.second());
        let mut headers = format!("host:{host}\nx-amz-content-sha256:{hash}\nx-amz-date:{time}\n");
        // Object Lock requires this header. No security depends on it.
        let checksum = (method == "PUT").then(|| STANDARD.encode(Md5::digest(body)));
        if let Some(checksum) = &checksum {
            signed.insert_str(0, "content-md5;");
            headers = format!("content-md5:{checksum}\n{headers}");
        }
        let request =
            Id::of(format!("{method}\n{path}\n{query}\n{headers}\n{signed}\n{hash}").as_bytes());
        let scope = format!("{day}/{region}/s3/aws4_request");
        let message = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request}");
        let mut key = format!("AWS4{secret_key}").into_bytes();
        for part in scope.split('/').chain([message.as_str()]) {
            key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes())
                .as_ref()
                .to_vec();
        }
        let proof = format!(
            "Credential={access_key}/{scope}, SignedHeaders={signed}, Signature={}",
            hex(&key)
        );
        let mut all = vec![
            ("authorization".to_owned(), format!("AWS4-HMAC-SHA256 {proof}")),
            ("x-amz-content-sha256".to_owned(), hash.to_string()),
            ("x-amz-date".to_owned(), time),
        ];
        all.extend(checksum.map(|it| ("content-md5".to_owned(), it)));
        all
    }

    /// Sends a request about the object `key`, or about the bucket. `query` is sorted.
    fn request(
        &self,
        method: &str,
        (key, query): (&str, &str),
        range: Option<(u64, usize)>,
        body: Bytes,
    ) -> io::Result<Bytes> {
        let S3Settings { endpoint, bucket, .. } = &self.settings;
        let known = || self.route.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut route, mut corrections) = (known().clone(), 0..CORRECTIONS_MAX);
        let answer = loop {
            let answer = self.send(&route, method, (key, query), range, body.clone())?;
            let refusal = (300..500).contains(&answer.status).then_some(&answer.body);
            let other =
                refusal.and_then(|it| route.corrected(bucket, &String::from_utf8_lossy(it)));
            match other.zip(corrections.next()) {
                Some((other, _)) => route = other,
                None => break answer,
            }
            known().clone_from(&route);
        };
        match answer.status {
            200 if range.is_some_and(|(offset, _)| offset > 0) => {
                Err(io::Error::other(format!("{endpoint} does not serve parts of objects")))
            }
            200..300 => Ok(answer.body),
            416 if range.is_some() => Ok(Bytes::new()),
            _ => Err(self.refusal(&answer)),
        }
    }

    fn send(
        &self,
        route: &Route,
        method: &str,
        (key, query): (&str, &str),
        range: Option<(u64, usize)>,
        body: Bytes,
    ) -> io::Result<WebAnswer> {
        let (endpoint, path) = route.locate(&self.settings.bucket, key);
        let mut headers = self.sign((&endpoint, &route.region), method, (&path, query), &body);
        if let Some((offset, length)) = range {
            headers.push((
                "range".to_owned(),
                format!("bytes={offset}-{}", offset + length.max(1) as u64 - 1),
            ));
        }
        let url = format!("{endpoint}{path}{}{query}", if query.is_empty() { "" } else { "?" });
        let length = range.map_or(body.len(), |(_, length)| length);
        let within = PATIENCE + Duration::from_secs(length as u64 / SLOWEST);
        let answer = self.runtime.block_on(async {
            let mut sent = self.web.send(method, &url, &headers, body, (within, READ_MAX));
            loop {
                if let Ok(answer) = tokio::time::timeout(CANCEL_WITHIN, &mut sent).await {
                    return answer;
                }
                self.control.check().map_err(io::Error::other)?;
            }
        });
        answer.map_err(|why| io::Error::other(format!("{endpoint}: {why}")))
    }

    fn refusal(&self, WebAnswer { status, body, .. }: &WebAnswer) -> io::Error {
        let xml = String::from_utf8_lossy(body);
        let (code, message) = (text(&xml, "Code"), text(&xml, "Message"));
        // Garage and Backblaze answer 403, and name the limit only in the message.
        let names_limit =
            ["quota", "storage cap"].iter().any(|it| message.to_lowercase().contains(*it));
        let kind = match status {
            403 if names_limit => ErrorKind::StorageFull,
            404 if code == "NoSuchKey" => ErrorKind::NotFound,
            _ if *status == 507 || code.contains("Quota") => ErrorKind::StorageFull,
            _ if code == "RequestTimeout" => ErrorKind::Other,
            408 | 429 | 500.. => ErrorKind::Other,
            _ => ErrorKind::PermissionDenied,
        };
        let said: String =
            format!("{code} {message}").chars().filter(|it| !it.is_control()).take(300).collect();
        let S3Settings { endpoint, bucket, .. } = &self.settings;
        io::Error::new(
            kind,
            format!("bucket {bucket} at {endpoint}: status {status} {said}").trim_end(),
        )
    }

    fn key(&self, path: &str) -> String {
        join(&self.settings.prefix, path)
    }

    fn entries(&self, dir: &str, delimiter: &str) -> io::Result<Vec<Entry>> {
        let prefix = format!("{}/", self.key(dir));
        let (prefix, mut all, mut next) =
            (prefix.trim_start_matches('/'), Vec::new(), String::new());
        // An entry that is overlooked would make a prune remove its data.
        let invalid = || {
            io::Error::other(format!("{} sends no valid list of objects", self.settings.endpoint))
        };
        for _ in 0..PAGES_MAX {
            let query = format!("{next}{delimiter}list-type=2&prefix={}", encode(prefix));
            let body = self.request("GET", ("", &query), None, Bytes::new())?;
            let xml = String::from_utf8_lossy(&body);
            let mut found = Vec::new();
            for file in elements(&xml, "Contents") {
                found.push((
                    text(file, "Key"),
                    Some(text(file, "Size").parse().ok().ok_or_else(invalid)?),
                ));
            }
            found.extend(
                elements(&xml, "CommonPrefixes").into_iter().map(|it| (text(it, "Prefix"), None)),
            );
            if found.len() > 10_000 || !xml.contains("</ListBucketResult>") {
                break;
            }
            for (key, size) in found {
                let name =
                    key.strip_prefix(prefix).ok_or_else(invalid)?.trim_end_matches('/').to_owned();
                all.extend((1..256).contains(&name.len()).then_some(Entry { name, size }));
            }
            if text(&xml, "IsTruncated") != "true" {
                return Ok(all);
            }
            next = format!("continuation-token={}&", encode(&text(&xml, "NextContinuationToken")));
        }
        Err(invalid())
    }
}

impl Backend for S3 {
    fn list(&self, dir: &str) -> io::Result<Vec<Entry>> {
        self.entries(dir, "delimiter=%2F&")
    }

    fn list_below(&self, dir: &str) -> io::Result<Vec<Entry>> {
        self.entries(dir, "")
    }

    fn read(&self, path: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes =
            self.request("GET", (&self.key(path), ""), Some((offset, length)), Bytes::new())?;
        bytes.truncate(length);
        Ok(bytes.into())
    }

    fn write(&self, path: &str, bytes: Bytes) -> io::Result<()> {
        self.request("PUT", (&self.key(path), ""), None, bytes).map(drop)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        match self.request("DELETE", (&self.key(path), ""), None, Bytes::new()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    fn refusal(code: &str, element: &str, value: &str) -> String {
        format!("<Error><Code>{code}</Code><{element}>{value}</{element}></Error>")
    }

    #[test]
    fn a_refusal_corrects_the_address_but_leads_to_no_other_provider() {
        let check = |endpoint: &str, xml: String, expect: Option<&str>| {
            let (endpoint, region) = (endpoint.to_owned(), "eu-west-3".to_owned());
            let new = Route { endpoint, region, is_virtual: false }.corrected("b", &xml);
            let url = new.map(|it| it.locate("b", "a/k")).map(|(origin, path)| origin + &path);
            assert_eq!(url.as_deref(), expect, "{xml}");
        };
        let (aws, other) = (&amazon("eu-west-3"), "https://store.example");
        let moved = |host| refusal("PermanentRedirect", "Endpoint", host);
        let ireland = Some("https://s3.eu-west-1.amazonaws.com/b/a/k");
        check(aws, moved("b.s3.eu-west-1.amazonaws.com"), ireland);
        check(aws, moved("b.s3-eu-west-1.amazonaws.com"), ireland);
        check(aws, moved("s3.amazonaws.com"), Some("https://s3.us-east-1.amazonaws.com/b/a/k"));
        check(aws, moved("b.store.example"), None);
        check(other, moved("b.s3.eu-west-1.amazonaws.com"), None);
        check(aws, refusal("AuthorizationHeaderMalformed", "Region", "eu-west-1"), ireland);
        check(aws, refusal("AuthorizationHeaderMalformed", "Region", "store.example/"), None);
        for code in ["SecondLevelDomainForbidden", "PathStyleDomainForbidden"] {
            check(other, refusal(code, "Message", ""), Some("https://b.store.example/a/k"));
        }
    }

    #[test]
    fn the_region_is_learnt_once_from_the_server() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let serve = move || {
            let answer = |stream: io::Result<std::net::TcpStream>| {
                let stream = stream.unwrap();
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let head: String = lines.take_while(|it| !it.is_empty()).collect();
                let (status, body) = match head.contains("/garage/s3/aws4_request") {
                    true => (200, "data".to_owned()),
                    false => (400, refusal("AuthorizationHeaderMalformed", "Region", "garage")),
                };
                let head = format!("connection: close\r\ncontent-length: {}", body.len());
                write!(&stream, "HTTP/1.1 {status} X\r\n{head}\r\n\r\n{body}").unwrap();
                status
            };
            listener.incoming().take(3).map(answer).collect::<Vec<_>>()
        };
        let (server, runtime) =
            (std::thread::spawn(serve), tokio::runtime::Runtime::new().unwrap());
        let settings = S3Settings { endpoint, bucket: "b".to_owned(), ..S3Settings::default() };
        let bucket = S3::new(settings, runtime.handle().clone(), Control::default()).unwrap();
        for _twice in 0..2 {
            assert_eq!(bucket.read("config", 0, 9).unwrap(), b"data");
        }
        assert_eq!(server.join().unwrap(), [400, 200, 200]);
    }
}
