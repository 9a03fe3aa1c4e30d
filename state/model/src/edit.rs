//! Changes of several declared objects in one command.

use serde::{Deserialize, Serialize};

use crate::access::AccessEdit;
use crate::amendment::Amend;
use crate::id::{ObjectId, SealingKeyId, ServiceId};
use crate::kind::Kind;
use crate::meta::Version;
use crate::object::ObjectSpec;
use crate::resource::{ResourceKey, ResourceSpec};
use crate::service::ServiceSpec;
use crate::tenant::NamespaceEdit;

/// Maximum number of changes in one command.
pub const EDITS_MAX: usize = 1000;

/// A change to one object. The change is refused if the object's version has changed since the caller made its
/// decision.
///
/// This type is separate from [`Op`], so that an edit cannot contain nested edits or operations that the user is
/// not allowed to request.
///
/// [`Op`]: crate::command::Op
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    /// Stores an object.
    CreateObject {
        /// Its id.
        id: ObjectId,
        /// The declaration.
        spec: Box<ObjectSpec>,
        /// The key that encrypts the content of a secret: see [`Op::CreateObject`].
        ///
        /// [`Op::CreateObject`]: crate::command::Op::CreateObject
        #[serde(default)]
        key: Option<SealingKeyId>,
    },
    /// Stores a new version of an object.
    UpdateObject {
        /// The object.
        id: ObjectId,
        /// The version on which the change is based.
        version: Version,
        /// The declaration.
        spec: Box<ObjectSpec>,
        /// The key that encrypts the content of a secret. A secret whose content is unchanged may stay encrypted
        /// with an older key.
        #[serde(default)]
        key: Option<SealingKeyId>,
    },
    /// Deletes an object that no service uses.
    RemoveObject {
        /// Its kind.
        kind: Kind,
        /// The object.
        id: ObjectId,
        /// The version on which the change is based.
        version: Version,
    },
    /// Creates a service.
    CreateService {
        /// Its id.
        id: ServiceId,
        /// The declaration.
        spec: Box<ServiceSpec>,
    },
    /// Replaces the spec of a service. A new template starts an update.
    UpdateService {
        /// The service.
        id: ServiceId,
        /// The version on which the change is based.
        version: Version,
        /// The declaration.
        spec: Box<ServiceSpec>,
    },
    /// Removes a service.
    RemoveService {
        /// The service.
        id: ServiceId,
        /// The version on which the change is based.
        version: Version,
    },
    /// Changes an account, a credential, a role or a grant.
    Access(Box<AccessEdit>),
    /// Creates or replaces a resource.
    PutResource {
        /// The id that the resource gets if it is new.
        id: ObjectId,
        /// Its content.
        spec: Box<ResourceSpec>,
    },
    /// Removes a resource and its parts, if it exists.
    RemoveResource {
        /// The resource.
        key: ResourceKey,
    },
    /// Changes nothing, but refuses all edits if they were computed from objects that have changed.
    Require {
        /// Each search that was made, with its [digest](crate::view::View::digest).
        premises: Vec<(Query, u64)>,
    },
    /// Creates, changes or removes a namespace.
    Namespace(Box<NamespaceEdit>),
    /// Changes a task, a node or a run.
    Amend(Box<Amend>),
}

/// A search for objects.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Query {
    /// One resource.
    Resource(ResourceKey),
    /// The resources that have a link.
    Link(String),
    /// The resources of a kind.
    Kind {
        /// The kind.
        kind: String,
        /// The namespace; `None` for all.
        namespace: Option<String>,
    },
    /// The services and named objects that were made from a resource.
    Owned(ResourceKey),
    /// The services or objects that have a name, in all namespaces.
    Named(Kind, crate::name::Name),
}

impl Edit {
    /// The raw id of the edited object or service.
    pub fn subject(&self) -> Option<u128> {
        match self {
            Self::Access(_) | Self::Namespace(_) | Self::Amend(_) => None,
            Self::PutResource { .. } | Self::RemoveResource { .. } | Self::Require { .. } => None,
            Self::CreateObject { id, .. }
            | Self::UpdateObject { id, .. }
            | Self::RemoveObject { id, .. } => Some(id.raw()),
            Self::CreateService { id, .. }
            | Self::UpdateService { id, .. }
            | Self::RemoveService { id, .. } => Some(id.raw()),
        }
    }
}
