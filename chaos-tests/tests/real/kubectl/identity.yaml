apiVersion: v1
kind: ServiceAccount
metadata: {name: robot}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: robot}
roleRef: {kind: ClusterRole, name: admin}
subjects: [{kind: ServiceAccount, name: robot}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: script}
data: {run: "true"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: robot}
spec:
  selector: {matchLabels: {app: robot}}
  template:
    metadata: {labels: {app: robot}}
    spec:
      serviceAccountName: robot
      terminationGracePeriodSeconds: 0
      nodeSelector: {edge: "yes"}
      initContainers:
      - name: first
        image: app:1
        command: [sh, -c, 'test -s /var/run/secrets/kubernetes.io/serviceaccount/token -a "$KUBERNETES_SERVICE_HOST"']
      containers:
      - name: main
        image: app:1
        command: [app]
        securityContext: {runAsUser: 1000, readOnlyRootFilesystem: true}
        volumeMounts:
        - {name: vault, mountPath: /vault}
        - {name: usr, mountPath: /usr, readOnly: true}
        - {name: clients, mountPath: /clients, readOnly: true}
      volumes:
      - {name: usr, hostPath: {path: /usr}}
      - {name: clients, hostPath: {path: CLIENTS}}
      - name: vault
        projected:
          sources:
          - serviceAccountToken: {path: token, audience: vault}
          - configMap: {name: kube-root-ca.crt}
          - configMap: {name: script}
