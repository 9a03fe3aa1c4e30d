//! Who manages a service or a named object.

use crate::namespace::{Home, Namespace};
use crate::resource::ResourceKey;

/// The declarations that an object belongs to. All are absent for an object that was created by itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owner {
    /// The set of `swarm apply --set`.
    pub set: Option<String>,
    /// The stack.
    pub stack: Option<String>,
    /// The resource that was translated into the object.
    pub resource: Option<Box<ResourceKey>>,
}

impl Owner {
    /// The owner of an object that is made from a resource.
    pub fn of(resource: &ResourceKey) -> Self {
        Self { resource: Some(Box::new(resource.clone())), ..Self::default() }
    }

    /// Whether the object was made from `resource`.
    pub fn is(&self, resource: &ResourceKey) -> bool {
        self.resource.as_deref() == Some(resource)
    }

    /// Where an object in `namespace` with this owner looks up names.
    pub fn home<'a>(&self, namespace: &'a Namespace) -> Home<'a> {
        Home { namespace, is_global: namespace.is_default() || self.resource.is_some() }
    }

    /// Keeps the resource of `before` in an update that names none. Outside of `default`, the object would
    /// otherwise vanish for the client that changed it.
    pub fn keep_resource(&mut self, before: &Self, namespace: &Namespace) {
        if self.resource.is_none() && !namespace.is_default() {
            self.resource.clone_from(&before.resource);
        }
    }
}
