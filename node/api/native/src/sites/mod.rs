//! `/sites/NAME/…`: all APIs of a site, through its hub.

mod headers;
pub(crate) mod proxy;
pub(crate) mod serving;
