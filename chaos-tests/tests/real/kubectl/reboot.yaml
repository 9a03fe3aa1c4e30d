{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {word: plain}}
---
{apiVersion: v1, kind: Secret, metadata: {name: keys}, stringData: {PASS: swordfish}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {resources: {requests: {storage: 1Gi}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: alone}
spec:
  nodeName: two
  terminationGracePeriodSeconds: 0
  volumes:
    - {name: out, hostPath: {path: OUT}}
    - {name: data, persistentVolumeClaim: {claimName: data}}
    - {name: scratch, emptyDir: {}}
    - {name: settings, configMap: {name: settings}}
  initContainers:
    - name: init
      image: app:1
      command: [sh, -c, echo -n i >>/data/runs]
      volumeMounts: [{name: data, mountPath: /data}]
  containers:
    - name: main
      image: app:1
      envFrom: [{secretRef: {name: keys}}]
      command:
        - sh
        - -c
        - |
          busybox touch /data/x || busybox touch /data/deep/scratch/x ||
            echo $(cat /data/runs) $(cat /data/deep/scratch/word) $PASS $(cat /mark) >>/out/runs
          until busybox rm /out/crash; do sleep 0.3; done 2>&-
      volumeMounts:
        - {name: out, mountPath: /out}
        - {name: data, mountPath: /data, readOnly: true}
        - {name: scratch, mountPath: /data/deep/scratch, readOnly: true}
        - {name: settings, mountPath: /data/deep/scratch/word, subPath: word}
