"""A user of lightkube, whose models refuse an object that lacks a required field. Input of watches.rs."""
from lightkube import Client
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources import apps_v1 as apps, core_v1 as core, discovery_v1

client = Client(field_manager="test")
for kind in (core.Pod, core.Node, core.Namespace, core.Service, core.Endpoints, core.Event, core.ServiceAccount,
             apps.Deployment, apps.ReplicaSet, discovery_v1.EndpointSlice):
    assert [kind.from_dict(it.to_dict(), lazy=False) for it in client.list(kind, chunk_size=1)], kind

made = client.apply(core.ConfigMap(metadata=ObjectMeta(name="light"), data={"a": "1"}))
made.data["a"] = "2"
client.replace(made)
client.delete(core.ConfigMap, "light")
events = client.watch(core.ConfigMap, resource_version=made.metadata.resourceVersion)
assert [next(events)[0], next(events)[0]] == ["MODIFIED", "DELETED"]

client.wait(apps.Deployment, "web", for_conditions=["Available"])
pod = next(iter(client.list(core.Pod, labels={"app": "web"})))
assert "hello" in "".join(client.log(pod.metadata.name))
scale = client.get(apps.Deployment.Scale, "web")
scale.spec.replicas = 1
client.replace(scale)
print("done")
