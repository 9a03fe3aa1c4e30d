//! Labels: key-value pairs for people and filters.

use std::collections::BTreeMap;

use crate::spec_error::SpecError;

/// Docker's label with the name of the stack that an object belongs to.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The label that names the Kubernetes object of a service, like `StatefulSet/default/db`.
pub const KUBE_OBJECT_LABEL: &str = "kubernetes.io/object";
/// The longest label key or value, in bytes.
pub const LABEL_MAX: usize = 4096;
/// Maximum number of labels on one object.
pub const LABELS_MAX: usize = 256;
/// Maximum total size of an object's label keys and values, in bytes.
pub const LABELS_BYTES_MAX: usize = 64 * 1024;

/// Size of all keys and values in bytes.
pub(crate) fn weight(texts: &BTreeMap<String, String>) -> usize {
    texts.iter().map(|(key, value)| key.len() + value.len()).sum()
}

/// Checks keys and values of a label map.
///
/// # Errors
/// For too many labels or bytes, an overlong key or value, or a key that is empty or contains white space or `=`.
pub fn validate_labels(field: &str, labels: &BTreeMap<String, String>) -> Result<(), SpecError> {
    if labels.len() > LABELS_MAX {
        let reason = format!("{} labels are more than the {LABELS_MAX} allowed", labels.len());
        return Err(SpecError::new(field, reason));
    }
    let bytes = weight(labels);
    if bytes > LABELS_BYTES_MAX {
        let reason =
            format!("{bytes} bytes of labels are more than the {LABELS_BYTES_MAX} allowed");
        return Err(SpecError::new(field, reason));
    }
    for (key, value) in labels {
        if key.is_empty() || key.chars().any(|c| c.is_whitespace() || c == '=') {
            let reason =
                format!("\"{key}\" is not a valid label key: it is empty, or has spaces or '='");
            return Err(SpecError::new(field, reason));
        }
        if key.len() > LABEL_MAX || value.len() > LABEL_MAX {
            let reason = format!("label keys and values have at most {LABEL_MAX} bytes");
            return Err(SpecError::new(field, reason));
        }
    }
    Ok(())
}
