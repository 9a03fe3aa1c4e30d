//! The predefined variables of a Dockerfile, which exist before its first stage.

use swarm_images::Platform;

use super::scope::Values;

/// Variables that a `RUN` instruction gets even if no `ARG` declares them. Their names may be in upper or lower
/// case. Their values may contain passwords, and do not affect the cache.
const PROXIES: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"];

/// The supported architectures, by their Go names.
const ARCHITECTURES: [&str; 9] =
    ["386", "amd64", "arm", "arm64", "loong64", "mips64le", "ppc64le", "riscv64", "s390x"];

pub(super) fn is_proxy(name: &str) -> bool {
    PROXIES.iter().any(|proxy| proxy.eq_ignore_ascii_case(name))
}

/// `BUILDPLATFORM`, `TARGETARCH` and the like.
pub(super) fn of_platforms(here: &Platform, target: &Platform) -> Values {
    let mut values = Values::new();
    for (prefix, platform) in [("BUILD", here), ("TARGET", target)] {
        // Docker omits the variant `v8` of arm64, and Dockerfiles rely on that.
        let is_usual = |variant: &String| platform.architecture == "arm64" && variant == "v8";
        let variant = platform.variant.clone().filter(|variant| !is_usual(variant));
        let platform = Platform { variant, ..platform.clone() };
        for (name, value) in [
            ("PLATFORM", platform.to_string()),
            ("OS", platform.os),
            ("ARCH", platform.architecture),
            ("VARIANT", platform.variant.unwrap_or_default()),
        ] {
            values.insert(format!("{prefix}{name}"), value);
        }
    }
    values
}

/// Parses a platform like `linux/arm64`, or an architecture alone like `arm64`.
pub(crate) fn platform(text: &str) -> Result<Platform, String> {
    let text = text.to_lowercase().replace("x86_64", "amd64").replace("aarch64", "arm64");
    let whole = match text.as_str() {
        "linux" => return Ok(Platform::here()),
        _ if text.contains('/') => text,
        _ => format!("linux/{text}"),
    };
    let is_known =
        |it: &Platform| it.os == "linux" && ARCHITECTURES.contains(&it.architecture.as_str());
    whole.parse().ok().filter(is_known).ok_or_else(|| {
        format!(
            "invalid platform {whole}: only Linux is supported, on {}",
            ARCHITECTURES.join(", ")
        )
    })
}
