//! The cryptography of TLS between nodes, on the API's port and on links of sites.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The algorithms of `ring`, none of which is post-quantum. docs/design/dependencies.md has the reason.
#[expect(deprecated, reason = "the program has one library for cryptography")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
