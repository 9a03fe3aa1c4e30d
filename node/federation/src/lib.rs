//! The running parts of a hub and of a site.
