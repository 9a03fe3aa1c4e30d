//! A hub and its sites in simulated time, with the product's decisions on both sides.

mod input;
mod machine;
mod removals;
mod seeds;
mod sites;
mod split;
mod waves;
mod world;
