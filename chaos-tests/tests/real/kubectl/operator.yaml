# An operator that gives each Mouse a ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata: {name: keeper}
data:
  keeper.py: |
    import kopf, lightkube.codecs, socket

    @kopf.on.login()
    def login(**rest):
        return kopf.login_with_service_account(**rest)

    @kopf.on.startup()
    def start(settings, **_):
        settings.persistence.finalizer = "zoo.test/keeper"

    @kopf.on.create("mice")
    @kopf.on.update("mice")
    def house(body, name, spec, **_):
        child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"size": str(spec["size"])}}
        kopf.adopt(child)
        lightkube.Client().apply(lightkube.codecs.from_dict(child), field_manager="keeper")
        kopf.info(body, reason="Housed", message=f"size {spec['size']}")
        return {"size": spec["size"]}

    @kopf.on.delete("mice")
    def leave(name, **_):
        # A log would not do: kopf may restart when its kind is gone.
        note = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{name}-left"}, "data": {"pod": socket.gethostname()}}
        lightkube.Client().apply(lightkube.codecs.from_dict(note), field_manager="keeper")
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: keeper}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: keeper}
rules:
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch]}
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
  - {apiGroups: [""], resources: [events, configmaps], verbs: [create, patch]}
  - {apiGroups: [zoo.test], resources: [mice, mice/status], verbs: [list, watch, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: keeper}
roleRef: {kind: ClusterRole, name: keeper}
subjects: [{kind: ServiceAccount, namespace: default, name: keeper}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: keeper}
spec:
  selector: {matchLabels: {app: keeper}}
  template:
    metadata: {labels: {app: keeper}}
    spec:
      serviceAccountName: keeper
      terminationGracePeriodSeconds: 1
      containers:
        - name: keeper
          image: python:1
          args: [-m, kopf, run, --all-namespaces, --standalone, /code/keeper.py]
          volumeMounts: [{name: code, mountPath: /code}]
      volumes: [{name: code, configMap: {name: keeper}}]
