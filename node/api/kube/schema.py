#!/usr/bin/env python3
"""Prints src/table/schema.txt: schema.py VERSION API APIMACHINERY APIEXTENSIONS

The folders are checkouts of kubernetes/api, kubernetes/apimachinery and kubernetes/apiextensions-apiserver at the tag VERSION.
The numbers and types come from generated.proto, the JSON names and merge rules from the Go types next to it.
"""
import pathlib
import re
import sys

ROOTS = {
    "core/v1": "ConfigMap Endpoints Event LimitRange Namespace Node PersistentVolume PersistentVolumeClaim Pod "
    "PodTemplate ReplicationController ResourceQuota Secret Service ServiceAccount",
    "apps/v1": "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet",
    "batch/v1": "CronJob Job",
    "autoscaling/v2": "HorizontalPodAutoscaler",
    "autoscaling/v1": "HorizontalPodAutoscaler Scale",
    "policy/v1": "Eviction PodDisruptionBudget",
    "networking/v1": "Ingress IngressClass NetworkPolicy",
    "discovery/v1": "EndpointSlice",
    "rbac/v1": "ClusterRole ClusterRoleBinding Role RoleBinding",
    "storage/v1": "StorageClass",
    "scheduling/v1": "PriorityClass",
    "authorization/v1": "SelfSubjectAccessReview SelfSubjectRulesReview",
    "authentication/v1": "SelfSubjectReview",
    "coordination/v1": "Lease",
    "events/v1": "Event",
    "node/v1": "RuntimeClass",
    "admissionregistration/v1": "MutatingWebhookConfiguration ValidatingWebhookConfiguration",
    "apiextensions/v1": "CustomResourceDefinition",
    "meta/v1": "DeleteOptions",
}
SCALARS = {
    "string": "text", "bytes": "bytes", "bool": "bool", "int32": "int", "int64": "int", "Time": "time",
    "MicroTime": "microtime", "Quantity": "quantity", "IntOrString": "int-or-text", "FieldsV1": "json",
    "RawExtension": "json", "JSON": "any", "double": "float",
}
# In JSON, these unions are the schema that they have in the field with this number.
UNIONS = {"JSONSchemaPropsOrArray": 1, "JSONSchemaPropsOrBool": 2, "JSONSchemaPropsOrStringArray": 1}

version, (api, machinery, extensions) = sys.argv[1], map(pathlib.Path, sys.argv[2:])


def read(package):
    """The messages of a package, and the Go structs with the comments above them."""
    folder = {"meta/v1": machinery / "pkg/apis", "apiextensions/v1": extensions / "pkg/apis"}.get(package, api) / package
    proto = re.sub(r"//.*", "", (folder / "generated.proto").read_text())
    go = "\n".join(it.read_text() for it in sorted(folder.glob("*.go")) if "generated" not in it.name)
    structs = re.findall(r"^((?://.*\n|\n)*)type (\w+) struct \{\n((?:.*\n)*?)\}", go, re.M)
    return dict(re.findall(r"message (\w+) \{([^}]*)\}", proto)), {name: (above, body) for above, name, body in structs}


PACKAGES = {package: read(package) for package in ROOTS}


def go_fields(package, message):
    """The fields of a struct by their name in protobuf: the comment, the declaration and the tags."""
    found = {}
    for comment, declaration, tags in re.findall(r"((?:\s*//.*\n)*)\s*([^`\n/]+)`(.*)`", PACKAGES[package][1].get(message, ("", ""))[1]):
        tags = dict(re.findall(r'(\w+):"([^"]*)"', tags))
        names = [declaration.split()[0].split(".")[-1], *re.findall(r"name=(\w+)", tags.get("protobuf", ""))]
        found.update({name.lower(): (comment, declaration, tags) for name in names})
    return found


def resolve(package, name):
    *path, name = name.split(".")
    return ("/".join(path[-2:]) if path else package), name


def key_default(item, key):
    comment = go_fields(*item).get(key.lower(), ("",))[0]
    default = re.search(r'\+default="(\w+)"', comment)
    return f"{key}:{default[1]}" if default else key


def rows(package, message, needed):
    go = go_fields(package, message)
    pattern = r"(?:(optional|repeated) ([\w.]+)|map<string, ([\w.]+)>) (\w+) = (\d+)"
    for rule, plain, mapped, name, number in re.findall(pattern, PACKAGES[package][0][message]):
        # A list type like ExtraValue is a message in protobuf, and has no struct.
        comment, declaration, tags = go[name.lower()] if go else ("", "", {"json": name})
        item = resolve(package, plain or mapped)
        union = UNIONS.get(item[1])
        item = (package, "JSONSchemaProps") if union else item
        form = SCALARS.get(item[1]) or title(*item)
        if item[1] not in SCALARS:
            needed.append(item)
        form = "{}" + form if mapped else "[]" + form if rule == "repeated" else form
        flags = ["optional"] if "*" in declaration else []
        flags += [f"union={union}"] * bool(union) + ["wide"] * (item[1] == "int64") + ["set"] * ("+listType=set" in comment)
        above = PACKAGES[item[0]][1].get(item[1], ("",))[0] if item[1] not in SCALARS else ""
        if rule == "optional" and "+structType=atomic" in above or re.search(r"\+(mapType|structType)=atomic", comment):
            flags.append("atomic")
        if "+listType=map" in comment:
            flags.append("keys=" + ",".join(key_default(item, key) for key in re.findall(r"\+listMapKey=(\w+)", comment)))
        if "patchStrategy" in tags:
            flags.append("patch=" + tags["patchStrategy"])
        if "patchMergeKey" in tags:
            flags.append("by=" + tags["patchMergeKey"])
        yield " ".join([number, tags["json"].split(",")[0] or "-", form, *flags])


def title(package, message):
    """A name is unique without its package, except in the later ones of ROOTS."""
    first = next(it for it in ["meta/v1", *ROOTS] if message in PACKAGES[it][0])
    return message if first == package else f"{package.replace('/', '.')}.{message}"


print(f"# Made by schema.py from the API types of Kubernetes {version} (Apache-2.0, The Kubernetes Authors).")
print("# `== MESSAGE PACKAGE` begins a message. A row is `NUMBER NAME FORM FLAGS`; schema.rs describes them.")
needed, done = [(package, it) for package, names in ROOTS.items() for it in names.split()], {}
while needed:
    item = needed.pop()
    if title(*item) not in done:
        done[title(*item)] = [f"== {title(*item)} {item[0].replace('/', '.')}", *rows(*item, needed)]
for name in sorted(done):
    print("\n".join(done[name]))
