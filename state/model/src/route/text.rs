//! A route as one word, for command lines and Compose files: `HOST[/PATH][:PORT][,OPTION…]`.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use std::time::Duration;

use super::spec::{CorsSpec, RouteSpec};
use crate::traffic::AddressRange;
use crate::units::{millis, parse_duration, parse_size};

const OPTIONS: &str = "h2c, strip-path, sticky, gzip, redirect=on|off, allow=ADDRESS[/BITS], max-body=SIZE, \
    rate=N, timeout=DURATION, auth=SECRET, cert=SECRET, acme=off, cors=ORIGIN, header=NAME:VALUE, weight=N";

impl FromStr for RouteSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split(',').map(str::trim);
        let first = words.next().unwrap_or_default();
        if first.contains("://") {
            return Err(
                "write the host without http:// or https://: each route serves both".to_owned()
            );
        }
        let (address, port) = match first.rsplit_once(':') {
            Some((address, port)) => (address, port.parse().ok().filter(|port| *port > 0)),
            None => (first, Some(0)),
        };
        let port = port.ok_or("the port comes last, as in shop.example.org/api:8080")?;
        let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
        let mut route =
            Self { host: host.to_owned(), path: path.to_owned(), port, ..Self::default() };
        route.normalise();
        for word in words {
            route.set(word).ok_or_else(|| format!("{word:?} is not one of {OPTIONS}"))?;
        }
        route.fault().map_or(Ok(route), |fault| Err(fault.to_owned()))
    }
}

impl RouteSpec {
    fn set(&mut self, option: &str) -> Option<()> {
        match option.split_once('=').map_or((option, None), |(key, value)| (key, Some(value))) {
            ("h2c", None) => self.h2c = true,
            ("strip-path", None) => self.strip_path = true,
            ("sticky", None) => self.sticky = true,
            ("gzip", None) => self.gzip = true,
            ("redirect", Some(value @ ("on" | "off"))) => self.redirect = Some(value == "on"),
            ("allow", Some(value)) => self.clients.push(range(value)?),
            ("max-body", Some(value)) => self.max_body_bytes = Some(parse_size(value)?.0),
            ("rate", Some(value)) => self.rate_per_minute = Some(value.parse().ok()?),
            ("timeout", Some(value)) => {
                self.timeout_ms =
                    Some(millis(parse_duration(value, Duration::from_millis(1)).ok()?));
            }
            ("auth", Some(value)) => self.password_secret = Some(value.parse().ok()?),
            ("cert", Some(value)) => self.certificate_secrets.push(value.parse().ok()?),
            ("acme", Some("off")) => self.no_acme = true,
            ("cors", Some(value)) => {
                self.cors.get_or_insert_with(usual_cors).origins.push(value.to_owned())
            }
            ("header", Some(value)) => {
                let (name, value) = value.split_once(':')?;
                self.response_headers.insert(name.to_owned(), value.trim().to_owned());
            }
            ("weight", Some(value)) => self.weight = Some(value.parse().ok()?),
            _ => return None,
        }
        Some(())
    }
}

fn usual_cors() -> CorsSpec {
    CorsSpec {
        methods: ["GET", "POST", "PUT", "PATCH", "DELETE"].map(str::to_owned).into(),
        headers: ["Authorization", "Content-Type"].map(str::to_owned).into(),
        credentials: true,
        ..CorsSpec::default()
    }
}

/// An address, `FIRST-LAST`, or a subnet of either family.
pub fn range(text: &str) -> Option<AddressRange> {
    let Some((address, bits)) = text.split_once('/') else { return text.parse().ok() };
    let bits: u32 = bits.parse().ok()?;
    let (first, last) = match address.parse().ok()? {
        IpAddr::V4(address) if bits <= 32 => {
            let rest = Ipv4Addr::from_bits(u32::MAX.checked_shr(bits).unwrap_or(0));
            ((address & !rest).into(), (address | rest).into())
        }
        IpAddr::V6(address) if bits <= 128 => {
            let rest = Ipv6Addr::from_bits(u128::MAX.checked_shr(bits).unwrap_or(0));
            ((address & !rest).into(), (address | rest).into())
        }
        IpAddr::V4(_) | IpAddr::V6(_) => return None,
    };
    Some(AddressRange { first, last })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_is_read() {
        let text = "Shop.Example.org./api/:8080,h2c,strip-path,sticky,gzip,redirect=off,allow=10.1.2.3/16,\
            allow=fd00::/64, allow=192.0.2.1,max-body=1m,rate=60,timeout=90s";
        let clients = ["10.1.0.0-10.1.255.255", "fd00::-fd00::ffff:ffff:ffff:ffff", "192.0.2.1"];
        let expected = RouteSpec {
            host: "shop.example.org".to_owned(),
            path: "/api".to_owned(),
            port: 8080,
            h2c: true,
            strip_path: true,
            redirect: Some(false),
            clients: clients.map(|it| it.parse().unwrap()).into(),
            max_body_bytes: Some(1 << 20),
            rate_per_minute: Some(60),
            sticky: true,
            gzip: true,
            timeout_ms: Some(90_000),
            ..RouteSpec::default()
        };
        assert_eq!(text.parse(), Ok(expected));
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, reason) in [
            ("", "the host"),
            ("/api", "the host"),
            ("a..b", "the host"),
            ("a.*.b", "the host"),
            ("münchen.example", "the host"),
            ("https://shop", "write the host without"),
            ("shop:8080/api", "the port comes last"),
            ("shop:0", "the port comes last"),
            ("shop/a//b", "the path"),
            ("shop/a/../b", "the path"),
            ("shop/a%2Fb", "the path"),
            ("shop,rate=0", "the rate"),
            ("shop,weight=101", "the weight"),
            ("shop,weight=5,auth=users", "a route with a weight"),
            ("*,cert=own", "a certificate needs a host"),
            ("shop,header=a b:c", "a header"),
            ("other-hosts.invalid", "the host"),
            ("shop,timeout=0s", "the timeout"),
            ("shop,allow=10.0.0.0/33", "\"allow=10.0.0.0/33\" is not"),
            ("shop,gzip=off", "\"gzip=off\" is not"),
        ] {
            let error = text.parse::<RouteSpec>().unwrap_err();
            assert!(error.starts_with(reason), "{text}: {error}");
        }
    }
}
