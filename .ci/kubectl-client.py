"""A part of chaos-tests/tests/real/kubectl/verbs.rs: the Python client. Its models refuse an answer that lacks a required field."""

import signal
import socket
import ssl
from urllib.parse import urlsplit

from kubernetes import client, config, dynamic, watch

signal.alarm(90)
config.load_kube_config()

# Python 3.13 and later verify certificates strictly by default. This handshake does so in every version.
settings = client.Configuration.get_default_copy()
strict = ssl.create_default_context(cafile=settings.ssl_ca_cert)
strict.verify_flags |= ssl.VERIFY_X509_STRICT
strict.load_cert_chain(settings.cert_file, settings.key_file)
server = urlsplit(settings.host)
with socket.create_connection((server.hostname, server.port)) as connection:
    strict.wrap_socket(connection, server_hostname=settings.tls_server_name).close()

core, apps, batch = client.CoreV1Api(), client.AppsV1Api(), client.BatchV1Api()

assert client.VersionApi().get_code().major == "1"
assert core.list_node().items[0].status.node_info.operating_system == "linux"
assert core.list_namespace().items
for api, kinds in [
    (core, "pod service endpoints event config_map secret persistent_volume_claim"),
    (apps, "deployment replica_set stateful_set daemon_set controller_revision"),
    (batch, "job cron_job"),
    (client.AutoscalingV1Api(), "horizontal_pod_autoscaler"),
    (client.AutoscalingV2Api(), "horizontal_pod_autoscaler"),
    (client.PolicyV1Api(), "pod_disruption_budget"),
    (client.DiscoveryV1Api(), "endpoint_slice"),
]:
    for kind in kinds.split():
        assert getattr(api, f"list_{kind}_for_all_namespaces")().items, kind

assert batch.read_namespaced_job_status("once", "default").status.succeeded == 1
assert core.read_namespaced_pod_status("box", "default").status.phase == "Running"
assert apps.read_namespaced_deployment_status("front", "default").status.ready_replicas == 2
assert "typed" in core.read_namespaced_pod_log("box", "default")
assert apps.patch_namespaced_deployment_scale("front", "default", {"spec": {"replicas": 2}}).spec.replicas == 2

made = core.create_namespaced_config_map("shop", {"metadata": {"name": "made", "labels": {"by": "python"}}, "data": {"a": "b"}})
made.data["a"] = "c"
core.replace_namespaced_config_map("made", "shop", made)
assert core.patch_namespaced_config_map("made", "shop", {"data": {"d": "e"}}).data == {"a": "c", "d": "e"}
event = next(watch.Watch().stream(core.list_namespaced_config_map, "shop", label_selector="by=python"))
assert (event["type"], event["object"].metadata.name) == ("ADDED", "made")
core.delete_collection_namespaced_config_map("shop", label_selector="by=python")
maps = dynamic.DynamicClient(client.ApiClient(), cache_file="discovery.json").resources.get(api_version="v1", kind="ConfigMap")
assert [it.metadata.name for it in maps.get(namespace="shop").items] == ["a", "kube-root-ca.crt"]
print("ok: the Python client")
