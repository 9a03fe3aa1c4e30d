//! The client against a mock with a profile for each mail server's documented rules. TLS is left out.

use tokio::io::DuplexStream;
use tokio::net::TcpListener;

use super::super::destination::MAIL_PATIENCE;
use super::*;

const SENDER: &str = "site@example.org";
const PASSWORD: Login<'static> = Login::Password { user: "site", password: "right" };

#[derive(Debug, Clone, Copy)]
struct Profile {
    name: &'static str,
    mechanisms: &'static str,
    /// The reply to a greeting with an address.
    to_address: &'static str,
    /// The reply to the right password.
    to_password: &'static str,
    /// Whether a wrong token gets a challenge before the refusal.
    explains: bool,
    /// The reply to a recipient at `gone.example`.
    to_gone: &'static str,
}

const POSTFIX: Profile = Profile {
    name: "Postfix",
    mechanisms: "PLAIN LOGIN",
    to_address: "250 mail",
    to_password: "235 2.7.0 Authentication successful",
    explains: false,
    to_gone: "450 4.1.2 Recipient address rejected: Domain not found",
};
const GMAIL: Profile = Profile {
    name: "Gmail",
    mechanisms: "LOGIN PLAIN XOAUTH2",
    to_address: "421 4.7.0 Try again later, closing connection. (EHLO)",
    explains: true,
    to_gone: "550 5.1.1 The email account that you tried to reach does not exist",
    ..POSTFIX
};
const MICROSOFT: Profile = Profile {
    name: "Microsoft 365",
    mechanisms: "LOGIN XOAUTH2",
    to_password: "535 5.7.139 Authentication unsuccessful, basic authentication is disabled.",
    to_gone: "452 4.5.3 Too many recipients",
    ..POSTFIX
};
const EXCHANGE: Profile = Profile { name: "Exchange Server", mechanisms: "NTLM LOGIN", ..POSTFIX };
const PROFILES: [Profile; 4] = [POSTFIX, GMAIL, MICROSOFT, EXCHANGE];

struct Server {
    profile: Profile,
    stream: BufReader<DuplexStream>,
    /// How long its content filter takes.
    delay: Duration,
}

impl Server {
    async fn say(&mut self, text: &str) -> Option<String> {
        self.stream.write_all(format!("{text}\r\n").as_bytes()).await.ok()?;
        self.hear().await
    }

    async fn hear(&mut self) -> Option<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await.ok()?;
        line.strip_suffix("\r\n").map(str::to_owned)
    }

    async fn log_in(&mut self, arguments: &str) -> Option<&'static str> {
        let (mechanism, first) = arguments.split_once(' ').unwrap_or((arguments, ""));
        assert!(self.profile.mechanisms.contains(mechanism), "{}", self.profile.name);
        let plain = |text: &str| String::from_utf8(STANDARD.decode(text).unwrap()).unwrap();
        let given = match mechanism {
            "PLAIN" => plain(first),
            "LOGIN" => {
                let user = plain(&self.say("334 VXNlcm5hbWU6").await?);
                format!("\0{user}\0{}", plain(&self.say("334 UGFzc3dvcmQ6").await?))
            }
            _ => plain(&self.say("334 ").await?),
        };
        if given == format!("user={SENDER}\x01auth=Bearer right\x01\x01") {
            return Some(POSTFIX.to_password);
        }
        if mechanism == "XOAUTH2" && self.profile.explains {
            assert_eq!(self.say("334 e30=").await?, "");
        }
        Some(if given == "\0site\0right" { self.profile.to_password } else { "535 5.7.8 wrong" })
    }

    /// Adds the recipients of each stored message to `stored`.
    async fn run(mut self, stored: &mut Vec<String>) -> Option<()> {
        let (mut line, mut recipients) = (self.hear().await?, Vec::new());
        let offers = format!("250-mail\r\n250 AUTH {}", self.profile.mechanisms);
        loop {
            let reply = match line.split_once(' ').unwrap_or((&line, "")) {
                ("EHLO", name) if name.starts_with('[') => self.profile.to_address,
                ("EHLO", _) => &offers,
                ("AUTH", arguments) => self.log_in(arguments).await?,
                ("RCPT", to) if to.contains("@gone.example") => self.profile.to_gone,
                ("RCPT", to) => {
                    recipients.push(to.to_owned());
                    "250 ok"
                }
                ("DATA", _) => {
                    assert_eq!(self.say("354 go on").await?, ".");
                    stored.append(&mut recipients);
                    tokio::time::sleep(self.delay).await;
                    "250 queued"
                }
                _ => "250 ok",
            };
            line = self.say(reply).await?;
        }
    }
}

struct Attempt {
    name: &'static str,
    login: Option<Login<'static>>,
    to: &'static [&'static str],
    delay: Duration,
}

const USUAL: Attempt =
    Attempt { name: "site.example", login: None, to: &["ops@example.org"], delay: Duration::ZERO };

/// The number of recipients who got the message, and the debug form of the result.
async fn attempt(profile: Profile, Attempt { name, login, to, delay }: Attempt) -> (usize, String) {
    let ((near, far), mut stored) = (tokio::io::duplex(1024), Vec::new());
    let client = async {
        let mut session = Session(BufReader::new(Box::new(near)));
        let offers = session.greet(name).await?;
        if let Some(login) = &login {
            session.log_in(&offers, login).await?;
        }
        let to = Vec::from_iter(to.iter().map(|it| (*it).to_owned()));
        let (addresses, (mut served, mut deferred)) =
            (Addresses::parse(SENDER, &to)?, Default::default());
        session.send(&addresses, (&mut served, &mut deferred), ".", MAIL_PATIENCE).await
    };
    let server = Server { profile, stream: BufReader::new(far), delay };
    let (result, _closed) = tokio::join!(client, server.run(&mut stored));
    (stored.len(), format!("{result:?}"))
}

#[track_caller]
fn expect(profile: Profile, (count, result): (usize, String), wanted: usize, text: &str) {
    assert!(count == wanted && result.contains(text), "{}: {count}, {result}", profile.name);
}

#[test(paused)]
async fn one_recipient_keeps_the_message_from_no_other() {
    for profile in PROFILES {
        for to in [&["a@gone.example", "b@example.org"], &["b@example.org", "a@gone.example"]] {
            let result = attempt(profile, Attempt { to, ..USUAL }).await;
            let is_final = profile.to_gone.starts_with('5');
            expect(profile, result, 1, if is_final { "Refused" } else { "Deferred(\"1 of 2" });
        }
        let result = attempt(profile, Attempt { to: &["a@gone.example"], ..USUAL }).await;
        expect(profile, result, 0, "Deferred");
    }
}

#[test(paused)]
async fn a_slow_content_filter_gets_ten_minutes() {
    for (minutes, text) in [(9, "Ok"), (11, "no answer")] {
        let delay = Duration::from_secs(60 * minutes);
        expect(POSTFIX, attempt(POSTFIX, Attempt { delay, ..USUAL }).await, 1, text);
    }
}

#[test(paused)]
async fn each_server_accepts_a_login_or_the_refusal_names_the_option() {
    let with = |login| Attempt { login: Some(login), ..USUAL };
    let token = |token: &str| Login::Token { mailbox: SENDER, token: token.to_owned() };
    for profile in [POSTFIX, GMAIL, EXCHANGE] {
        expect(profile, attempt(profile, with(PASSWORD)).await, 1, "Ok");
    }
    expect(MICROSOFT, attempt(MICROSOFT, with(PASSWORD)).await, 0, "token-url");
    for profile in [GMAIL, MICROSOFT] {
        expect(profile, attempt(profile, with(token("right"))).await, 1, "Ok");
        expect(profile, attempt(profile, with(token("wrong"))).await, 0, "the login: 535");
    }
    expect(GMAIL, attempt(GMAIL, Attempt { name: "[10.0.0.1]", ..USUAL }).await, 0, "helo=");
}

#[test]
async fn a_client_and_its_secret_yield_a_token() {
    const FORM: &str = "grant_type=client_credentials&client_id=app&client_secret=a%26b\
        &scope=https%3A%2F%2Foutlook.office365.com%2F.default";
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    let refusal = "cannot get a token: the token-url answered 401 invalid_client";
    for (status, body, expected) in [
        (200, r#"{"token_type":"Bearer","access_token":"t"}"#, Ok("t")),
        (401, r#"{"error":"invalid_client"}"#, Err(refusal)),
    ] {
        let server = async {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
            while !request.ends_with(b".default") {
                request.push(stream.read_u8().await.unwrap());
            }
            assert!(request.ends_with(FORM.as_bytes()));
            let answer = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        };
        let web = Web::new("");
        let (got, ()) = tokio::join!(token(&web, &url, "app", "a&b"), server);
        assert_eq!(got.as_deref().map_err(String::as_str), expected);
    }
}
