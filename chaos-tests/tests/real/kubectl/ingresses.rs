//! Ingress objects that the cluster's own proxy serves, as a client outside sees them.

use anyhow::Result;

use super::node::Node;
use super::traffic::{object, pod, service};

const NGINX: &str = "nginx.ingress.kubernetes.io";

fn ingress(name: &str, annotations: &str, spec: &str) -> String {
    object(
        "Ingress",
        &format!("{name}, annotations: {{{}}}", annotations.replace('@', NGINX)),
        &format!("spec: {{{spec}}}"),
    )
}

/// `paths` has a path, its type and its Service in each entry.
fn rules(host: &str, paths: &[&str]) -> String {
    let path = |text: &&str| {
        let [path, kind, name] = Vec::from_iter(text.split(' '))[..] else {
            unreachable!("has three words")
        };
        format!(
            "{{path: '{path}', pathType: {kind}, backend: {{service: {{name: {name}, port: {{name: web}}}}}}}}"
        )
    };
    format!(
        "rules: [{{host: '{host}', http: {{paths: [{}]}}}}]",
        Vec::from_iter(paths.iter().map(path)).join(", ")
    )
}

/// Asks the first node, which has no pod, and prints the page or else the status.
fn ask(options: &str) -> String {
    format!(
        "on 3 curl -sm 9 --connect-to ::10.66.0.1: -w '%{{http_code}}' {options} | tr '\\n' ' '"
    )
}

fn serves(node: &Node) -> Result<()> {
    node.web_image()?;
    node.deploy(&(pod("red", 80, "nodeName: two") + &pod("blue", 90, "nodeName: three")))?;
    let paths = ["/ Prefix red", "/index.html Exact blue", "/lost Prefix absent"];
    let services = service("red", "red", 80, "") + &service("blue", "blue", 80, "");
    node.apply(&(services + &ingress("shop", "", &rules("shop.test", &paths))), "created")?;
    node.soon_says(&ask("shop.test/ shop.test/index.html"), "^red 200blue 200$")?;
    node.says(&ask("shop.test/lost"), "503$")?;
    node.soon_says("kubectl get ingress shop", "10.66.0.1,10.66.0.2,10.66.0.3")?;

    // Another deploy of the same files closes no port.
    let balancers = node.run("swarm balancer ls -q")?;
    node.run("swarm apply -f applied.yaml")?;
    anyhow::ensure!(node.run("swarm balancer ls -q")? == balancers, "the balancers were replaced");

    let rewrite = ingress(
        "any",
        "@/rewrite-target: /$1",
        &rules("", &["/api/(.*) ImplementationSpecific blue"]),
    );
    node.apply(&rewrite, "created")?;
    node.soon_says(&ask("10.66.0.1/API/index.html"), "^blue 200$")?;
    let canary = ingress(
        "next",
        "@/canary: 'true', @/canary-weight: '100'",
        &rules("shop.test", &["/ Prefix blue"]),
    );
    node.apply(&canary, "created")?;
    node.soon_says(&ask("shop.test/"), "^blue 200$")?;
    node.delete("ingress next")?;
    node.soon_says(&ask("shop.test/"), "^red 200$")
}

fn guards(node: &Node) -> Result<()> {
    node.run(
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=a -addext subjectAltName=DNS:safe.test
         kubectl create secret tls own --cert cert --key key
         kubectl create secret generic users --from-literal auth=ann:$(openssl passwd -6 word)",
    )?;
    let spec =
        rules("safe.test", &["/ Prefix red"]) + ", tls: [{hosts: [safe.test], secretName: own}]";
    node.apply(&ingress("safe", "@/auth-type: basic, @/auth-secret: users", &spec), "created")?;
    let visit = ask("--cacert cert --location-trusted -u ann:word safe.test/");
    node.soon_says(&visit, "^red 200$")?;
    node.says(&ask("--cacert cert https://safe.test/"), "401$")?;

    node.apply(&ingress("safe", "@/auth-url: 'http://auth/'", &spec), "configured")?;
    node.soon_says(&visit, "503$")?;
    let alerts = "swarm alert ls --format '{{.Problem.Summary}}: {{.Problem.Cause}}'";
    node.soon_says(alerts, "Ingress safe cannot serve its clients: .*auth-url is not supported")?;
    // A guarded path that cannot be served closes the nearest one above it.
    let odd = rules("shop.test", &["/admin/a:b Prefix red"]);
    node.apply(&ingress("odd", "@/whitelist-source-range: 192.0.2.1", &odd), "created")?;
    node.soon_says(&ask("shop.test/admin/a:b"), "503$")?;
    node.apply(&ingress("twin", "", &rules("shop.test", &["/ Prefix blue"])), "created")?;
    node.soon_says(
        alerts,
        "Ingress twin cannot serve its clients: .*another service has the route",
    )?;
    node.says(&ask("shop.test/"), "^red 200$")
}

#[test(needs(LONG, SITE, KUBECTL, KUBERNETES_TOOLS, CURL, OPENSSL))]
fn an_ingress_is_served_until_a_controller_is_installed() -> Result<()> {
    let node = Node::on_three_machines()?;
    serves(&node)?;
    guards(&node)?;

    node.apply(&service("front", "blue", 80, "type: LoadBalancer"), "created")?;
    node.soon_says(&ask("shop.test/"), "^blue 200$")?;
    let class = "{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: edge}, spec: {controller: a.example/b}}";
    node.apply(class, "created")?;
    node.soon_says("echo routes: $(swarm route ls -q)", "^routes:$")?;
    node.soon_says("kubectl get ingress shop", "shop.test +(<none> +)?80 ")
}
