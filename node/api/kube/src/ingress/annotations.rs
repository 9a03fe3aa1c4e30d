//! The annotations of ingress-nginx and cert-manager. One that guards a route and has no translation closes it.

use serde_json::Value;
use swarm_model::route::{CorsSpec, RouteSpec, range};
use swarm_model::units::parse_size;

const NGINX: &str = "nginx.ingress.kubernetes.io/";
const FOR_ACME: [&str; 2] = ["cert-manager.io/cluster-issuer", "cert-manager.io/issuer"];
/// Parts of the names that decide who gets an answer, or from where.
const GUARDS: [&str; 9] = [
    "auth-",
    "snippet",
    "denylist",
    "modsecurity",
    "canary-by",
    "-redirect",
    "passthrough",
    "middlewares",
    "tls.options",
];
/// The prefixes of other controllers, and further parts of their guards' names.
const OTHER_CONTROLLERS: [&str; 5] =
    ["nginx.org/", "nginx.com/", "haproxy.org/", "haproxy-ingress.", "konghq.com/"];
const FOREIGN_GUARDS: [&str; 5] = ["list", "jwt", "policies", "plugins", "entrypoints"];
/// The defaults of ingress-nginx.
const CORS_METHODS: &str = "GET, PUT, POST, DELETE, PATCH, OPTIONS";
const CORS_HEADERS: &str = "DNT,Keep-Alive,User-Agent,X-Requested-With,\
    If-Modified-Since,Cache-Control,Content-Type,Range,Authorization";

#[derive(Clone, Copy)]
pub(super) struct Annotations<'a>(pub(super) &'a Value);

fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

impl<'a> Annotations<'a> {
    fn get(self, name: &str) -> Option<&'a str> {
        self.0[format!("{NGINX}{name}")].as_str().map(str::trim)
    }

    fn is(self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    pub(super) fn has_patterns(self) -> bool {
        self.is("use-regex") || self.get("rewrite-target").is_some()
    }

    pub(super) fn redirects(self, has_tls: bool) -> bool {
        self.is("force-ssl-redirect") || has_tls && self.get("ssl-redirect") != Some("false")
    }

    pub(super) fn password_secret(self) -> Option<&'a str> {
        self.get("auth-type")
            .filter(|_| !self.is("canary"))
            .map(|_| self.get("auth-secret").unwrap_or_default())
    }

    /// What all routes of the Ingress have in common.
    pub(super) fn route(self) -> RouteSpec {
        let wants_acme = FOR_ACME.iter().any(|it| self.0[it].is_string())
            || self.0["kubernetes.io/tls-acme"] == "true";
        let mut route =
            RouteSpec { no_acme: !wants_acme, cors: self.cors(), ..RouteSpec::default() };
        route.weight = self.is("canary").then_some(0);
        for (name, value) in self.0.as_object().into_iter().flatten() {
            let value = value.as_str().unwrap_or_default().trim();
            let is_understood = match name.split_once("ingress.kubernetes.io/") {
                Some(("nginx.", name)) => set(&mut route, name, value).is_some(),
                Some((_, name)) => !is_foreign_guard(name, value),
                None if OTHER_CONTROLLERS.iter().any(|it| name.starts_with(it)) => {
                    !is_foreign_guard(name, value)
                }
                None => true,
            };
            if !is_understood {
                route.closed = format!("the annotation {name} is not supported with this value");
            }
        }
        route
    }

    fn cors(self) -> Option<CorsSpec> {
        self.is("enable-cors").then(|| CorsSpec {
            origins: list(self.get("cors-allow-origin").unwrap_or("*")),
            methods: list(self.get("cors-allow-methods").unwrap_or(CORS_METHODS)),
            headers: list(self.get("cors-allow-headers").unwrap_or(CORS_HEADERS)),
            exposed_headers: list(self.get("cors-expose-headers").unwrap_or_default()),
            credentials: self.get("cors-allow-credentials") != Some("false"),
            max_age_s: self.get("cors-max-age").and_then(|it| it.parse().ok()),
        })
    }
}

fn is_foreign_guard(name: &str, value: &str) -> bool {
    let is_usual = name.ends_with("entrypoints")
        && list(value).iter().all(|it| it == "web" || it == "websecure");
    let is_harmless = is_usual || value == "false" || name.ends_with("ssl-redirect");
    !is_harmless && (is_guard(name) || FOREIGN_GUARDS.iter().any(|part| name.contains(part)))
}

fn is_guard(name: &str) -> bool {
    GUARDS.iter().any(|part| name.contains(part))
}

/// `None` if the route must not be served without the annotation's effect.
fn set(route: &mut RouteSpec, name: &str, value: &str) -> Option<()> {
    let number = || value.parse::<u32>().ok();
    match (name, value) {
        ("rewrite-target", _) => {
            route.rewrite = value.starts_with('/').then(|| value.to_owned())?
        }
        ("proxy-body-size", _) => {
            route.max_body_bytes = Some(parse_size(value)?.0).filter(|it| *it > 0)
        }
        ("proxy-read-timeout" | "proxy-send-timeout", _) => {
            // Like ingress-nginx, this ignores a number with a unit.
            let given = number().filter(|it| *it > 0).map(|it| u64::from(it.min(604_800)) * 1_000);
            route.timeout_ms = route.timeout_ms.max(given);
        }
        ("limit-rpm", _) => route.rate_per_minute = Some(number()?).filter(|it| *it > 0),
        ("limit-rps", _) => {
            let given = Some(number()?.saturating_mul(60)).filter(|it| *it > 0);
            route.rate_per_minute = route.rate_per_minute.into_iter().chain(given).min();
        }
        ("limit-connections", _) => route.open_requests = Some(number()?).filter(|it| *it > 0),
        // A canary has the guards of its main route.
        ("whitelist-source-range" | "allowlist-source-range", _) if route.weight.is_some() => {}
        ("whitelist-source-range" | "allowlist-source-range", _) => {
            route.clients = list(value).iter().map(|it| range(it)).collect::<Option<_>>()?;
        }
        ("canary-weight", _) if route.weight.is_some() => route.weight = Some(value.parse().ok()?),
        ("affinity", "cookie") => route.sticky = true,
        ("backend-protocol", "GRPC") => route.h2c = true,
        ("configuration-snippet", _) => {
            for line in
                value.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'))
            {
                let header = line.strip_prefix("more_set_headers \"")?.strip_suffix("\";")?;
                let (name, value) =
                    header.split_once(':').filter(|_| !header.contains(['$', '"']))?;
                route.response_headers.insert(name.trim().to_owned(), value.trim().to_owned());
            }
        }
        ("backend-protocol", "HTTP")
        | ("auth-type", "basic")
        | ("auth-secret-type", "auth-file")
        | ("auth-secret" | "auth-realm" | "ssl-redirect" | "force-ssl-redirect", _)
        | (_, "false") => {}
        ("backend-protocol" | "canary-weight-total", _) => return None,
        _ => return (!is_guard(name)).then_some(()),
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn route(annotations: &[(&str, &str)]) -> RouteSpec {
        let named = |name: &str| {
            if name.contains('/') { name.to_owned() } else { format!("{NGINX}{name}") }
        };
        Annotations(&annotations.iter().map(|(name, value)| (named(name), json!(value))).collect())
            .route()
    }

    #[test]
    fn common_annotations_have_their_effect() {
        let found = route(&[
            ("cert-manager.io/cluster-issuer", "letsencrypt"),
            ("proxy-body-size", "8m"),
            ("proxy-read-timeout", "600"),
            ("proxy-send-timeout", "60"),
            ("limit-rps", "2"),
            ("whitelist-source-range", "10.0.0.0/8, 192.0.2.1"),
            ("affinity", "cookie"),
            ("backend-protocol", "GRPC"),
            ("configuration-snippet", "more_set_headers \"X-Frame-Options: DENY\";\n"),
            ("proxy-buffer-size", "8k"),
            ("ingress.kubernetes.io/ssl-redirect", "false"),
            ("traefik.ingress.kubernetes.io/router.entrypoints", "web, websecure"),
        ]);
        let text = "a,max-body=8m,timeout=10m,rate=120,allow=10.0.0.0/8,allow=192.0.2.1,sticky,h2c,\
            header=X-Frame-Options:DENY";
        assert_eq!(found, RouteSpec { host: String::new(), ..text.parse().unwrap() });
        assert!(route(&[]).no_acme);
        let canary = route(&[
            ("canary", "true"),
            ("canary-weight", "5"),
            ("whitelist-source-range", "192.0.2.1"),
        ]);
        assert_eq!((canary.weight, canary.clients), (Some(5), vec![]));
    }

    #[test]
    fn a_guard_without_a_translation_closes_the_route() {
        for annotation in [
            ("auth-url", "http://auth/"),
            ("auth-type", "digest"),
            ("nginx.org/basic-auth-secret", "users"),
            ("traefik.ingress.kubernetes.io/router.entrypoints", "internal"),
            ("auth-tls-secret", "a/ca"),
            ("server-snippet", "deny all;"),
            ("configuration-snippet", "more_set_headers \"A: b\"; deny all; #\";"),
            ("denylist-source-range", "10.0.0.0/8"),
            ("whitelist-source-range", "office"),
            ("backend-protocol", "HTTPS"),
            ("permanent-redirect", "https://example.org"),
            ("traefik.ingress.kubernetes.io/router.middlewares", "auth@file"),
            ("ingress.kubernetes.io/whitelist-source-range", "10.0.0.0/8"),
        ] {
            assert!(route(&[annotation]).closed.contains(annotation.0), "{annotation:?}");
        }
    }
}
