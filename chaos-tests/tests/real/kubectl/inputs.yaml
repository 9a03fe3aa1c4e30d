apiVersion: v1
kind: Service
metadata: {name: my-db}
spec: {selector: {app: a}, ports: [{name: sql, port: 5432}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {WORD: old, gone: x, run.sh: "#!/bin/sh\necho ran"}
binaryData: {RAW: //4=}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: a, labels: {app: a}, annotations: {note: first}}
spec:
  terminationGracePeriodSeconds: 0
  shareProcessNamespace: true
  securityContext:
    runAsUser: 1000
    runAsNonRoot: true
    fsGroup: 2000
    sysctls: [{name: net.core.somaxconn, value: "777"}]
  initContainers:
  - name: init
    image: app:1
    command: [sh, -c, "echo kept >/memory/file"]
    volumeMounts: [{name: memory, mountPath: /memory}]
  containers:
  - name: main
    image: app:1
    command: [sh, -c, 'echo "$@"; exec sleep 998', sh, $(URL), $$(WORD), $(NONE), $(POD), "{{x}}"]
    resources: {limits: {memory: 32Mi}}
    envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: later, optional: true}}]
    env:
    - {name: PASS, valueFrom: {secretKeyRef: {name: keys, key: pass}}}
    - {name: BYTES, valueFrom: {secretKeyRef: {name: keys, key: bytes}}}
    - {name: URL, value: "$(WORD):$(PASS):$(MY_DB_SERVICE_PORT_SQL)"}
    - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: ID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
    - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
    - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    - {name: HOST, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
    - {name: MIB, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}
    - {name: CPUS, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
    volumeMounts:
    - {name: settings, mountPath: /etc/app}
    - {name: all, mountPath: /etc/app/all}
    - {name: settings, mountPath: /word, subPath: WORD}
    - {name: later, mountPath: /later}
    - {name: memory, mountPath: /memory}
    - {name: work, mountPath: /tmp}
    - {name: data, mountPath: /data}
    - {name: data, mountPath: /own, subPathExpr: pods/$(POD)}
  volumes:
  - {name: settings, configMap: {name: settings, defaultMode: 0755}}
  - {name: later, secret: {secretName: later, optional: true}}
  - {name: memory, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  - {name: work, emptyDir: {}}
  - {name: data, persistentVolumeClaim: {claimName: data}}
  - name: all
    projected:
      defaultMode: 0400
      sources:
      - secret: {name: keys, items: [{key: pass, path: deep/pass}, {key: bytes, path: bytes}]}
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
      - downwardAPI:
          items:
          - {path: labels, fieldRef: {fieldPath: metadata.labels}}
          - {path: note, fieldRef: {fieldPath: "metadata.annotations['note']"}}
