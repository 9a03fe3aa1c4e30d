apiVersion: v1
kind: Namespace
metadata: { name: intranet }
---
apiVersion: v1
kind: Secret
metadata: { name: wiki-session, namespace: intranet }
stringData: { key: value-of-a-secret }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: wiki, namespace: intranet }
spec:
  replicas: 2
  selector: { matchLabels: { app: wiki } }
  template:
    metadata: { labels: { app: wiki } }
    spec:
      containers:
        - name: wiki
          image: nginx:1.27
          command: [nginx]
          env:
            - { name: SEARCH_KEY, value: value-of-a-variable }
            - { name: SESSION_KEY, valueFrom: { secretKeyRef: { name: wiki-session, key: key } } }
        - { name: indexer, image: "registry.example/tools:1.8", command: [worker] }
---
apiVersion: v1
kind: Service
metadata: { name: wiki, namespace: intranet }
spec:
  selector: { app: wiki }
  ports: [{ port: 80 }]
