//! Files in which people declare services: JSON, YAML and TOML as trees with the line of each value, and Compose
//! files.
//!
//! Reading a file needs no node. Files and variables come in through [`compose::Host`].

pub mod byte_order_mark;
pub mod compose;
pub mod docker;
pub mod duration;
pub mod fuzz;
pub mod json;
pub mod quantity;
pub mod toml;
pub mod tree;
pub mod typed;
pub mod words;
pub mod yaml;
