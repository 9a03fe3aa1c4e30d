//! Selects the image store of a request: that of its tenant, or else the cluster's.

use std::collections::BTreeSet;

use swarm_access::resources::{IMAGES, LIST};
use swarm_access::{Action, Denial};
use swarm_distribution::{NodeImages, needed};
use swarm_images::Digest;
use swarm_model::namespace::Namespace;

use crate::pass::Pass;

impl Pass {
    /// The images that serve `namespace`. The tenant is that of the admission, so a request never reaches another
    /// store, even if its namespace is removed or created meanwhile.
    ///
    /// # Errors
    /// When this node cannot store images.
    pub fn images(&self, namespace: &Namespace) -> Result<NodeImages, String> {
        let all =
            self.gate.backend.images().ok_or("this node cannot store images: use another node")?;
        all.of_tenant(self.rights().tenant(Some(namespace)))
    }

    /// The bytes of memory that the archives, layers and builds of the caller's own tenant take on this node.
    pub fn memory_of_images(&self) -> usize {
        let tenant = self.rights().tenant(self.rights().home_tenant().as_ref());
        let store = self.gate.backend.images().and_then(|it| it.existing(tenant));
        store.map_or(0, |it| it.here().memory().used())
    }

    /// Decides whether a spec for `namespace` may make the node contact registries, before its change is judged.
    ///
    /// # Errors
    /// When the caller may neither pull nor deploy there.
    pub fn check_lookup(&self, namespace: &Namespace) -> Result<(), Denial> {
        if self.is_named { Ok(()) } else { self.rights().check_lookup(namespace) }
    }

    /// Whether the caller may list the images that serve the request's namespace.
    pub fn may_list_images(&self) -> bool {
        self.rights().allows(&Action::new(LIST, IMAGES, self.selection().namespace().as_ref()))
    }

    /// Those of `images` that services need, including hidden services.
    pub fn needed_images(&self, images: &NodeImages) -> BTreeSet<Digest> {
        needed::needed(&self.gate.backend.view(), images)
    }
}
