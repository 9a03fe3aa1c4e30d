# The Deployment comes before the objects that it needs.
apiVersion: apps/v1
kind: Deployment
metadata: {name: front}
spec:
  replicas: 2
  selector: {matchLabels: {app: front}}
  template:
    metadata: {labels: {app: front}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: web
        image: app:1
        command: [sh, -c, "echo $GREETING $PASS | busybox tee /index.html; exec busybox httpd -f -p 8080 -h /"]
        ports: [{name: http, containerPort: 8080}]
        envFrom: [{secretRef: {name: keys}}]
        env: [{name: GREETING, value: hello}, {name: OLD, value: "1"}]
      - {name: side, image: "app:1", command: [sh, -c, "echo beside; exec sleep 86400"]}
---
apiVersion: v1
kind: Service
metadata: {name: front}
spec: {type: NodePort, selector: {app: front}, ports: [{port: 80, targetPort: http, nodePort: 30080}]}
---
apiVersion: v1
kind: Secret
metadata: {name: keys}
stringData: {PASS: swordfish, SPARE: x}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {terminationGracePeriodSeconds: 0, containers: [{name: db, image: "app:1", args: [sleep, "86400"]}]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, image: "app:1", args: [sleep, "86400"]}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: "app:1", args: [sh, -c, echo done]}]}}}
