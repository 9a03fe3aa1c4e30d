//! Turns items into what one request gets: in its API version, with the values that its caller may see, and as
//! objects, metadata or rows of a table.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use futures::FutureExt as _;
use http::{StatusCode, header};
use serde_json::{Value, json};
use swarm_gate::backend::ProposeError;

use crate::call::Call;
use crate::item::Item;
use crate::node::Node;
use crate::reply::Error;
use crate::resource::Resource;
use crate::{custom, show, versions};

/// The type of the Secrets in which helm keeps its releases.
const RELEASE: &str = "helm.sh/release.v1";

/// An item, and the `resourceVersion` to send it with.
pub(crate) type Versioned = (Arc<Item>, u64);

/// How much of an object is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Extent {
    Nothing,
    Metadata,
    Object,
}

pub(crate) struct Output {
    node: Node,
    pub(crate) resource: Resource,
    extent: Extent,
    pub(crate) is_table: bool,
    /// The API version of tables and metadata.
    meta: &'static str,
    /// Whether rendered objects have another API version than the request.
    converts: bool,
    /// Only the first table of a watch has the columns.
    has_sent_columns: bool,
    /// Why the values of Secrets have stayed hidden.
    pub(crate) warning: Option<String>,
}

impl Output {
    /// # Errors
    /// When `includeObject` is invalid.
    pub(crate) fn of(call: &Call, resource: &Resource) -> Result<Self, Error> {
        let accepted = call.head.headers.get(header::ACCEPT).and_then(|it| it.to_str().ok());
        let media = accepted
            .unwrap_or_default()
            .split(',')
            .find(|it| it.contains("json"))
            .unwrap_or_default();
        let is_table = media.contains("as=Table");
        let extent = match (is_table, call.get("includeObject")) {
            (false, _) if media.contains("as=PartialObjectMetadata") => Extent::Metadata,
            (false, _) | (true, "Object") => Extent::Object,
            (true, "" | "Metadata") => Extent::Metadata,
            (true, "None") => Extent::Nothing,
            (true, other) => {
                return Err(Error::bad(format!(
                    "Unable to convert to Table as requested: includeObject: Invalid value: {other:?}: must be \
                     'Metadata', 'Object', 'None', or empty"
                )));
            }
        };
        let meta =
            if media.contains("v=v1beta1") { "meta.k8s.io/v1beta1" } else { "meta.k8s.io/v1" };
        let converts = resource.kind() == versions::AUTOSCALER
            || resource.version() != resource.stored().version();
        let (node, resource) = (call.node.clone(), resource.clone());
        Ok(Self {
            node,
            resource,
            extent,
            is_table,
            meta,
            converts,
            has_sent_columns: false,
            warning: None,
        })
    }

    /// Whether an item has to be converted or decrypted. Both can fail.
    pub(crate) fn may_fail(&self, item: &Item) -> bool {
        self.reveals(item)
            || item
                .stored
                .as_ref()
                .map_or(self.converts, |it| !versions::is_as_stored(&self.resource, it))
    }

    fn reveals(&self, item: &Item) -> bool {
        self.extent == Extent::Object && !self.is_table && !item.secrets.is_empty()
    }

    /// Whether the items are sent as they are.
    pub(crate) fn is_verbatim(&self, items: &[Versioned]) -> bool {
        let is_whole = self.extent == Extent::Object && !self.is_table && !self.node.may_hide();
        is_whole && !items.iter().any(|it| self.may_fail(&it.0))
    }

    /// The whole objects, as the caller may see them.
    ///
    /// # Errors
    /// When a conversion fails, or a Secret cannot be decrypted.
    pub(crate) async fn objects(&mut self, items: &[Versioned]) -> Result<Vec<Value>, Error> {
        let mut objects = Vec::with_capacity(items.len());
        for (item, version) in items {
            let mut object = item.value(*version);
            if self.reveals(item) {
                self.reveal(item, &mut object).boxed().await?;
            }
            objects.push(object);
        }
        // The cells of built-in kinds are read from the stored version.
        if items.iter().any(|it| self.may_fail(&it.0))
            && (!self.is_table || self.resource.custom().is_some())
        {
            versions::convert_all(&self.node, &self.resource, &mut objects).boxed().await?;
        }
        Ok(objects.into_iter().map(|it| self.node.shown(self.resource.kind(), it)).collect())
    }

    async fn reveal(&mut self, item: &Item, object: &mut Value) -> Result<(), Error> {
        for (key, secret) in &item.secrets {
            match self.node.0.backend().unseal_object(secret).await {
                Ok(value) => object["data"][key] = BASE64_STANDARD.encode(value.as_slice()).into(),
                // After only a warning, helm would act as if the release did not exist.
                Err(ProposeError::Forbidden { reason }) if object["type"] == RELEASE => {
                    let message = format!(
                        "releases of helm cannot be read, because the values of Secrets are hidden: {reason}: \
                         use the kubeconfig of a manager"
                    );
                    return Err(Error::new(StatusCode::FORBIDDEN, message));
                }
                Err(ProposeError::Forbidden { reason }) => {
                    self.warning = Some(format!("the values of Secrets are hidden: {reason}"));
                }
                Err(error) => {
                    let message =
                        format!("the secret {} cannot be decrypted: {error}", secret.spec.name());
                    return Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, message));
                }
            }
        }
        Ok(())
    }

    /// An object as an element of a list.
    pub(crate) fn entry(&self, mut object: Value) -> Value {
        let cells = self.is_table.then(|| match self.resource.custom() {
            Some(version) => custom::cells(version, &object),
            None => show::cells(self.resource.kind(), &object),
        });
        let object = match self.extent {
            Extent::Nothing => Value::Null,
            Extent::Metadata => typed(
                "PartialObjectMetadata",
                self.meta,
                object.get_mut("metadata").map(Value::take).into(),
            ),
            Extent::Object => object,
        };
        match cells {
            Some(cells) => Value::from_iter([("cells", cells), ("object", object)]),
            None => object,
        }
    }

    /// An object as a response or in an event.
    pub(crate) fn single(&mut self, object: Value) -> Value {
        if !self.is_table {
            return self.entry(object);
        }
        let mut table =
            self.head(json!({"resourceVersion": object["metadata"]["resourceVersion"]}));
        table["rows"] = vec![self.entry(object)].into();
        table
    }

    /// The object of a bookmark.
    pub(crate) fn bookmark(&mut self, metadata: Value) -> Value {
        self.single(typed(self.resource.object_kind(), self.resource.version(), metadata))
    }

    /// A list without its elements.
    pub(crate) fn head(&mut self, metadata: Value) -> Value {
        if self.is_table {
            let mut table = typed("Table", self.meta, metadata);
            table["columnDefinitions"] = match self.resource.custom() {
                _ if self.has_sent_columns => Value::Null,
                Some(version) => custom::columns(version),
                None => show::column_definitions(self.resource.kind()),
            };
            self.has_sent_columns = true;
            table
        } else if self.extent == Extent::Metadata {
            typed("PartialObjectMetadataList", self.meta, metadata)
        } else {
            typed(&self.resource.list_kind(), self.resource.version(), metadata)
        }
    }
}

fn typed(kind: &str, version: &str, metadata: Value) -> Value {
    Value::from_iter([
        ("kind", kind.into()),
        ("apiVersion", version.into()),
        ("metadata", metadata),
    ])
}
