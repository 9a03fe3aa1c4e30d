//! The gate, through all three APIs: accounts with real credentials send requests over connections in memory.

mod delegation;
mod kubernetes;
mod matrix;
mod namespaces;
mod pasted;
mod tenants;
mod values;
mod world;
