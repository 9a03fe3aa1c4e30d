//! Trees of files that are not trusted, or that programs change meanwhile. Each name is looked up relative to its
//! open directory, and no link is followed unless the caller asks for that.

mod attributes;
mod confined;
mod walk;

pub use attributes::{Attributes, Xattrs};
pub use confined::{create, extent, is_name, link, names, open, open_directory, path_of, resolve};
pub use walk::{DEPTH_MAX, Entry, HardLinks, Step, Walk};
