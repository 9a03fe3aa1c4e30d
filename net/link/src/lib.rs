//! The link between a site and its hub.
