//! Named objects: configs, secrets, volumes, networks and balancers. The module [`kind`](crate::kind) has their
//! specs.

use serde::{Deserialize, Serialize};

use crate::id::ObjectId;
use crate::kind::Kind;
pub use crate::kind::{Declaration, ObjectSpec};
use crate::meta::{Meta, Version};

/// A stored object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    /// Its id.
    pub id: ObjectId,
    /// Version and times.
    pub meta: Meta,
    /// Its current spec.
    pub spec: ObjectSpec,
}

/// A reference from a program to an object.
#[derive(Debug)]
pub struct Use<'a> {
    /// The kind that the object must have.
    pub kind: Kind,
    /// The object.
    pub id: ObjectId,
    /// The object's name when the service was created or updated.
    pub name: &'a str,
    /// The version; `None` always selects the newest version.
    pub version: Option<Version>,
}

/// A placeholder in commands. It stands for the newest version at the time when the command is applied.
pub const NEWEST: Version = Version(0);
