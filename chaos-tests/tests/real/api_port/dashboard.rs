//! What nodes do for the dashboard, without a browser: ports, links, sessions, and the routes of the page.

use anyhow::Result;
use swarm_chaos::real::busybox;

use super::{CLIENTS, Office};
use crate::support::IDLE;

/// `on N` runs a command on a node's machine. `enter` signs in with a link, and `api` then sends requests.
const TOOLS: &str = r##"
on() { local n=$1; shift; nsenter --net="$(cat net$n)" "$@"; }
web() { on "$(cat at)" curl -s -w ' =%{http_code}' --cacert .config/swarm/contexts/prod/ca.pem "$@"; }
exchange() { web "$(cat base)/v1/dashboard/sessions" -d "{\"Secret\":\"$1\"}" "${@:2}"; }
enter() { echo $1 >at; echo "${2%/#*}" >base; exchange "${2#*=}" | grep -o 'SWMSES-[0-9a-f]*' >token; }
api() { local path=$1; shift; web -H "Authorization: Bearer $(cat token)" "$(cat base)$path" "$@"; }
terminal() {
    printf '%s\r\n' "GET /v1/tasks/$1 HTTP/1.1" 'Host: localhost' 'Connection: Upgrade' 'Upgrade: websocket' \
        'Sec-WebSocket-Version: 13' 'Sec-WebSocket-Key: a' \
        "Sec-WebSocket-Protocol: swarm-chunks, bearer.$(cat token)" '' >request
    printf "$2" >>request
    on "$(cat at)" bash -c 'exec 3<>/dev/tcp/127.0.0.1/$(cut -d: -f3 base)
        cat request >&3; tr -cd " -~" <&3'
}
"##;

impl Office {
    /// Runs each line, and expects its text in the output.
    async fn visit(&self, steps: &[(&str, &str)]) -> Result<()> {
        for (line, text) in steps {
            self.says(&format!("{TOOLS}{line}"), text).await?;
        }
        Ok(())
    }
}

#[test(needs(SITE, KUBECTL, DOCKER, CURL))]
async fn every_node_serves_the_dashboard_with_the_rights_of_the_link() -> Result<()> {
    let mut it = Office::start(2).await?;
    for number in ["0", "1", "2"] {
        it.run(&format!("echo /run/netns/{} >net{number}", it.site.network(number))).await?;
    }
    let image = busybox(
        it.cluster.scratch(),
        "app",
        &format!("busybox seq 30; echo Needle; echo hay; {IDLE}"),
    )?;
    it.run(&format!(
        "for n in n?; do swarm --data-dir $n image import {} app:1; done",
        image.display()
    ))
    .await?;
    it.run("swarm --data-dir n1 info --format '{{.NodeID}}' >other; root node demote $(cat other)")
        .await?;
    it.run("swarm service create --name web --constraint node.role==worker -e A=sesame app:1 app")
        .await?;
    it.visit(SIGN_IN).await?;
    let refusal = "root audit --denied --format json | grep /v1/backup";
    it.soon_says(refusal, r#""Credential":"dashboard""#).await?;
    it.soon_says("swarm service logs web", "hay").await?;
    it.visit(ROUTES).await?;
    it.soon_says(&format!("{TOOLS}api /v1/summary"), "exit code 3").await?;
    // docker and kubectl may have the address of the demoted node.
    it.run(CLIENTS).await?;
    it.visit(OPERATOR).await?;
    it.visit(ENDINGS).await?;
    let tunnel = it.stream("bash -c 'echo $$ >pid; exec $PROGRAM dashboard 2>&1 >link'").await?;
    it.visit(LAPTOP).await?;
    drop(tunnel);
    it.visit(WORKER).await?;
    it.cluster.node(0).kill()?;
    it.cluster.node(1).kill()?;
    it.cluster.node(1).restart()?;
    it.cluster.node(1).serving().await?;
    it.soon_says(&format!("{TOOLS}api /v1/rights"), "=401").await?;
    it.visit(&[("enter 1 $(swarm --data-dir n1 dashboard); api /v1/nodes", "=200")]).await?;
    it.soon_says(&format!("{TOOLS}api /v1/summary?stale=true"), r#""Quorum":false"#).await
}

#[test(needs(SITE, CURL, PERL))]
async fn a_session_works_only_through_the_ssh_connection_that_has_opened_it() -> Result<()> {
    let it = Office::start(1).await?;
    it.run(&format!("echo /run/netns/{} >net0; echo 0 >at", it.site.network("0"))).await?;
    std::fs::write(it.cluster.scratch().join("sshd.pl"), SSH_SERVER)?;
    let tunnel = |port| {
        format!("nsenter --net=$(cat net0) perl sshd.pl {port} >/dev/null 2>&1 & echo $! >>pids")
    };
    it.run(&format!("root dashboard >link; {}; {}", tunnel(8001), tunnel(8002))).await?;
    for port in [8001, 8002] {
        it.soon_says(&format!("{TOOLS}web 127.0.0.1:{port}"), "=200").await?;
    }
    it.visit(&[
        ("enter 0 $(sed s/7377/8001/ link); api /v1/rights", "=200"),
        ("echo http://127.0.0.1:8002 >base; api /v1/rights", "=401"),
        ("echo http://127.0.0.1:7377 >base; api /v1/rights", "=401"),
        ("echo http://127.0.0.1:8001 >base; api /v1/rights", "=200"),
        ("kill $(cat pids); enter 0 $(root dashboard); api /v1/rights", "=200"),
    ])
    .await
}

/// Stands in for the process of one SSH connection: forwards the port in its argument to the dashboard.
const SSH_SERVER: &str = r#"use IO::Socket::INET; use IO::Select; alarm 300;
my $l = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ARGV[0]", Listen => 9) or die $!;
$0 = "sshd-session"; $SIG{PIPE} = "IGNORE";
while (my $c = $l->accept) {
    my $s = IO::Socket::INET->new("127.0.0.1:7377") or die $!;
    while (my ($from) = IO::Select->new($c, $s)->can_read) {
        sysread($from, my $bytes, 65536) or last;
        print { $from == $c ? $s : $c } $bytes;
    }
}
"#;

const SIGN_IN: &[(&str, &str)] = &[
    ("root dashboard --off; echo 0 >at; ! web 127.0.0.1:7377", "=000"),
    ("root dashboard >link; enter 0 $(cat link); api /v1/rights", r#""Admin":true"#),
    ("! web 10.66.0.1:7377", "=000"),
    ("exchange $(cut -d= -f2 link)", r#""Token":null"#),
    ("web -i $(cat base)", "default-src 'none'"),
    ("web $(cat base)/v1/nodes", "=401"),
    ("api /v1/nodes -H 'Host: localhost:9' -H 'Origin: http://localhost:9'", "=200"),
    ("api /v1/nodes -H 'Host: localhost.example'", "=403"),
    ("api /v1/nodes -H 'Origin: http://127.0.0.1:8080'", "=403"),
    ("api /v1/backup -X POST", "only on the node's socket"),
    ("api /v1/dashboard/links -X POST", "=403"),
    (r#"web -H "Authorization: Bearer $(cat token)" https://10.66.0.1:2377/v1/rights"#, "=401"),
    ("api /containers/json", "=404"),
    ("api /api/kinds", r#""plural":"secrets""#),
    ("api /api/v1/pods -H 'Origin: http://127.0.0.1:8080'", "=403"),
];

const ROUTES: &[(&str, &str)] = &[
    ("root service create -d --name bad app:1 sh -c 'echo fatal: broken; exit 3'", ""),
    ("api /v1/summary -H 'Swarm-Namespace: *'", r#""Name":"web.1""#),
    ("api /v1/doctor?node=$(cat other)", "its daemon is running"),
    ("api /v1/paths?node=$(cat other)", "=200"),
    (
        "api '/v1/logs?service=web&search=nEEdle&tail=1' -H 'Swarm-Namespace: shop'",
        r#""Line":"Needle""#,
    ),
    (
        "echo [$(api '/v1/tasks/web.1/logs?search=3' -H 'Swarm-Namespace: shop' | grep -c Line)]",
        "[4]",
    ),
    // A resize, and then input.
    (
        r"terminal 'web.1/terminal?namespace=shop' \
            '\x82\x85\0\0\0\0\2\0\x21\0\x63\x82\x9b\0\0\0\0\0busybox stty size; exit 7\n' | grep '33 99'",
        r#""Code":7"#,
    ),
    ("terminal web.1/terminal", r#""Code":125"#),
    (
        r#"text='services: {db: {image: app:1, command: app, environment: [A=$X], volumes: [d:/d]}}'
        text="$text\nvolumes: {d: {}}"
        api /v1/deploy -d "{\"Name\":\"s\",\"Text\":\"$text\",\"Variables\":{\"X\":\"1\"}}" | grep created
        printf "$text" | X=1 root stack deploy -c - --format json s | grep -v 'updated\|created'"#,
        "unchanged",
    ),
    // Small files that would take hours, and gigabytes.
    (
        r#"text="services: {a: {image: app:1, ports: [$(printf '1-65535,%.0s' {1..5000})]}}"
        api /v1/deploy -d "{\"Name\":\"s\",\"Text\":\"$text\"}""#,
        "takes more than",
    ),
    (
        r#"text="services: {a: {image: app:1, env_file: [$(printf '~/a, %.0s' {1..3000})]}}"
        api /v1/deploy -d "{\"Name\":\"s\",\"Text\":\"$text\",\"Variables\":{\"HOME\":\"$(printf %099999d)\"}}""#,
        "takes more than",
    ),
    ("api /v1/volume-sizes", r#""Missing":[]"#),
];

const OPERATOR: &[(&str, &str)] = &[
    (
        "root grant rm $(root grant ls | awk '/alice/ {print $1}'); root grant add operator --to alice -n shop",
        "",
    ),
    (
        "swarm service scale -d web=2; docker service scale -d web=3; kubectl scale deploy web --replicas 1",
        "",
    ),
    ("swarm service update -d --force web; docker service update -d --force web", ""),
    (
        "swarm service rollback -d web; docker service update -d --force web; docker service rollback -d web",
        "",
    ),
    (
        "(swarm service inspect web; docker service inspect web; kubectl get all -o yaml) >seen; cat seen",
        "(hidden)",
    ),
    ("! grep sesame seen", ""),
    ("root -n shop service inspect web --format '{{json .Spec}}'", "sesame"),
];

const ENDINGS: &[(&str, &str)] = &[
    // The stream ends with its session.
    (
        "api /v1/events & sleep 0.3; api /v1/dashboard/sessions -X DELETE; wait; api /v1/rights",
        "=401",
    ),
    ("enter 0 $(root dashboard --ttl 3s); api /v1/events || api /v1/rights", "=401"),
    ("enter 2 $(root dashboard --tls); api /v1/rights", "=200"),
    ("root dashboard --off; api /v1/rights", "=401"),
    ("echo 0 >at; ! web 127.0.0.1:7377", "=000"),
];

const LAPTOP: &[(&str, &str)] = &[
    ("enter 2 $(cat link); api /v1/rights", r#""Subject":"user:alice","Admin":false"#),
    ("web $(cat base)/v1/rights", "=401"),
    ("! api /v1/rights -H 'Host: other.example'", "=000"),
    ("echo https://10.66.0.1:2377 >base; api /v1/rights", "=200"),
    ("kill $(cat pid); api /v1/events || true; api /v1/rights", "=401"),
    ("enter 2 $(swarm dashboard --tls); api /v1/rights", "=200"),
    ("root user rm alice; api /v1/rights", "=401"),
];

const WORKER: &[(&str, &str)] = &[
    (
        "enter 1 $(swarm --data-dir n1 dashboard); api /v1/services -H 'Swarm-Namespace: shop'",
        "(hidden)",
    ),
    ("api /v1/services/bad -X DELETE", "at most the role viewer"),
    ("api /apis/apps/v1/namespaces/default/deployments/bad -X DELETE", "at most the role viewer"),
    ("api /api/v1/secrets", "=403"),
    (r#"api /v1/accounts -d '{"Subject":"user:new"}'"#, "=403"),
    ("terminal 'web.1/terminal?namespace=shop' 'end\\n'", "403 Forbidden"),
    ("root access-token create --for bob >bob; root grant add viewer --to bob", ""),
    ("swarm --data-dir n1 node ls; exchange $(cat bob)", r#""Reason":"""#),
    ("exchange $(cat bob) -H \"Origin: $(cat base)\"", "SWMSES-"),
    (
        "root grant add operator --to bob; swarm --data-dir n1 node ls; exchange $(cat bob)",
        "use a manager",
    ),
];
