//! Compares webhooks with those of a real Alertmanager, and sends mail to a real aiosmtpd.
//!
//! `.ci/run alerts` installs the outside programs, and runs the tests that need them.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarm_chaos::real::{Cluster, spec, wait_until};
use swarm_model::units::Timestamp;
use swarm_testing::Need;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::receiver::{QUICK, Receiver, shell};
use crate::support::{LONG, create};

const TOOLS: Need = Need::Installed("alerts");

/// Listens with STARTTLS on 2587, without TLS on 2525, and with TLS and only AUTH LOGIN on 2465.
const MAIL_SERVER: &str = r#"
import email, email.policy, signal, ssl, sys
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult
class Store:
    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.strict)
        with open("mail", "a", encoding="utf-8") as file:
            print(*envelope.rcpt_tos, mail["Subject"], mail.get_content(), file=file)
        return "250 OK"
def check(server, session, envelope, mechanism, login):
    return AuthResult(success=tuple(login) == (b"site", b"p@ss"), handled=False)
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain("tls.pem", "tls.key")
def listen(port, **options):
    Controller(Store(), sys.argv[1], port, server_hostname="mail", ready_timeout=60, **options).start()
login = dict(authenticator=check, auth_required=True)
listen(2587, tls_context=tls, require_starttls=True, **login)
listen(2465, ssl_context=tls, auth_require_tls=False, auth_exclude_mechanism=["PLAIN"], **login)
listen(2525)
signal.pause()
"#;

async fn start(cluster: &Cluster, command: &mut Command, port: u16) -> Result<Child> {
    let child =
        command.current_dir(cluster.scratch()).stderr(Stdio::null()).kill_on_drop(true).spawn()?;
    let address = (cluster.nodes()[0].addr.ip(), port);
    wait_until("the server listens", LONG, async || TcpStream::connect(address).await.ok()).await?;
    Ok(child)
}

async fn mail_server(cluster: &Cluster, tools: &Path) -> Result<Child> {
    let (dir, ip) = (cluster.scratch().display(), cluster.nodes()[0].addr.ip());
    let certificate = format!(
        "cd {dir}; openssl req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.pem -subj /CN=mail \
         -addext subjectAltName=IP:{ip} -addext basicConstraints=critical,CA:FALSE"
    );
    shell(cluster, 0, &certificate).await?;
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", tools.join("usr/lib/python3/dist-packages"));
    let server = start(cluster, python.args(["-c", MAIL_SERVER, &ip.to_string()]), 2525).await?;
    for (name, url, expected) in [
        ("starttls", "smtp://site:p%40ss@IP:2587 --ca tls.pem", "has accepted"),
        ("tls", "smtps://site:p%40ss@IP:2465 --ca tls.pem", "has accepted"),
        ("plain", "smtp+insecure://IP:2525", "has accepted"),
        ("wrong", "smtp://site:wrong@IP:2587 --ca tls.pem", "refused the login: 535"),
        ("untrusted", "smtp://site:p%40ss@IP:2587", "certificate"),
        ("downgraded", "smtp://site:p%40ss@IP:2525", "refused STARTTLS"),
    ] {
        let url = url.replace("IP", &ip.to_string());
        let script = format!(
            "cd {dir}; swarm alert channel add {name} email {url} --from site@example.org --to {name}@example.org
            swarm alert channel test {name} || swarm alert channel rm {name}"
        );
        let said = shell(cluster, 0, &script).await?;
        ensure!(said.contains(expected), "{said}");
    }
    Ok(server)
}

/// Go leaves out trailing zeros of a time.
fn normal(mut body: Value) -> Value {
    for alert in body["alerts"].as_array_mut().into_iter().flatten() {
        for field in ["startsAt", "endsAt"] {
            if let Some(Ok(time)) = alert[field].as_str().map(Timestamp::parse_rfc3339) {
                alert[field] = json!(time);
            }
        }
    }
    body
}

#[test(needs(LONG, SITE, TOOLS, CURL, OPENSSL, Program("python3")))]
async fn webhooks_equal_those_of_alertmanager_and_mail_arrives() -> Result<()> {
    let tools = TOOLS.path();
    let cluster = Cluster::start(1, 0).await?;
    let (receiver, _mail) =
        (Receiver::start(&cluster).await?, mail_server(&cluster, &tools).await?);
    let (url, dir, ip) = (&receiver.url, cluster.scratch(), cluster.nodes()[0].addr.ip());
    let config = json!({
        "route": { "receiver": "hook", "group_by": ["cluster"], "group_wait": "0s", "group_interval": "1s" },
        "receivers": [{ "name": "hook", "webhook_configs": [{ "url": format!("{url}/original") }] }],
    });
    fs::write(dir.join("config.yml"), config.to_string())?;
    let options = format!(
        "--config.file=config.yml --storage.path=data --cluster.listen-address= \
         --web.listen-address={ip}:9093 --web.external-url=https://site.example"
    );
    // Debian's build reads its templates from a fixed path.
    let script =
        r#"mount --bind "$0/share" /usr/share && exec "$0/bin/prometheus-alertmanager" "$@""#;
    let mut original = Command::new("unshare");
    original.args(["--mount", "sh", "-c", script]).arg(tools.join("usr"));
    let _original = start(&cluster, original.args(options.split(' ')), 9093).await?;
    let script = format!("{QUICK}; swarm alert settings --url https://site.example");
    shell(&cluster, 0, &format!("{script}; swarm alert channel add hook webhook {url}/own"))
        .await?;
    let crash = r"printf 'FATAL <b>Größe\rBcc: x\n' >&2; exit 3";
    create(&cluster, &spec::service("web", 1, &["sh", "-c", crash])?).await?;
    for number in 0..2 {
        let own = receiver.got("/own", 200, number + 1).await?[number].json();
        fs::write(dir.join("alerts.json"), own["alerts"].to_string())?;
        let post = format!(
            "curl -fsS --json @{}/alerts.json http://{ip}:9093/api/v2/alerts",
            dir.display()
        );
        shell(&cluster, 0, &format!("{post}; swarm service scale web=0")).await?;
        let original = normal(receiver.got("/original", 200, number + 1).await?[number].json());
        ensure!(own == original, "{own:#}\ndiffers from\n{original:#}");
    }
    let read = || fs::read_to_string(dir.join("mail")).unwrap_or_default();
    let parts =
        ["example.org [FIRING] Service web", "FATAL <b>Größe Bcc: x", "example.org [RESOLVED]"];
    let has_all = async || parts.iter().all(|it| read().matches(it).count() == 3).then_some(());
    wait_until("all mail has arrived", LONG, has_all).await.with_context(read)
}
