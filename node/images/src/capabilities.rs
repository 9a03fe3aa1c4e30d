//! Finds out whether an image has a program with file capabilities, without downloading its layers.

use serde_json::Value;

use crate::contents::stacked;
use crate::{Digest, Error, Images};

impl Images {
    /// A file with capabilities in an image of this node. Unpacks the image. Blocking.
    pub(crate) fn capable_in_layers(&self, image: Digest) -> Result<Option<String>, Error> {
        let _kept = self.image(image)?;
        let (_digest, manifest) = self.own_manifest(image)?;
        for (diff_id, on) in stacked(&self.any_config(&manifest)?.rootfs.diff_ids) {
            let layer = self.layers().find(diff_id, on)?;
            if let Some(file) = layer.and_then(|layer| layer.record.capable) {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }
}

/// A file to which a build step gave capabilities, according to the history in an image's configuration.
pub(crate) fn capable_in_history(config: &[u8]) -> Option<String> {
    let config: Value = serde_json::from_slice(config).ok()?;
    let steps = config["history"].as_array()?.iter();
    steps.filter_map(|step| step["created_by"].as_str()).find_map(|command| {
        let words: Vec<_> = command.split_whitespace().collect();
        let call = words.windows(3).find(|call| {
            call[0].rsplit('/').next() == Some("setcap") && call[1].to_lowercase().contains("cap_")
        })?;
        Some(call[2].trim_matches(['"', '\'', ';']).to_owned())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_call_of_setcap_that_grants_something_counts() {
        let check = |command: &str, expect: Option<&str>| {
            let config = json!({"history": [{}, {"created_by": command}]}).to_string();
            assert_eq!(capable_in_history(config.as_bytes()).as_deref(), expect, "{command}");
        };
        check("RUN set -e; \tsetcap cap_net_bind_service=+ep /bin/web; true", Some("/bin/web"));
        check("RUN /usr/sbin/setcap 'CAP_NET_RAW+ep' \"/bin/dns\"", Some("/bin/dns"));
        check("RUN setcap -r /bin/web", None);
        check("RUN apk add libcap-setcap curl jq", None);
    }
}
