//! Alerts without I/O: the rules, the decisions about messages, and their formats.
