# A part of .ci/kubectl, after kubectl-rollouts.sh: changes that must not replace a pod, and the status of pods. It leaves no objects behind.
spec='terminationGracePeriodSeconds: 0, containers: [{name: a, image: "app:1", args: [sleep, "86400"]}]'
says created apply <<<"$(workload Deployment web 'replicas: 2')"
says created apply <<<"{apiVersion: v1, kind: Pod, metadata: {name: bare, labels: {a: b}}, spec: {$spec}}"
says created apply <<<'{apiVersion: v1, kind: Service, metadata: {name: canary}, spec: {selector: {track: canary}, ports: [{port: 80}]}}'
swarm service update --stop-grace-period 1s web >/dev/null 2>&1
says 'successfully rolled out' kubectl rollout status deploy/web --timeout 60s
says 'condition met' kubectl wait --for condition=ready pod/bare --timeout 60s
# The specs of the tasks. Each change of them would replace pods.
templates() { swarm service inspect web bare | jq -ec 'map(.Spec.TaskTemplate | values) | select(length == 2)'; }
before=$(templates)

# Objects that are sent back as they were read.
for verb in replace apply 'apply --server-side' replace; do
    says '^pod/bare ' sh -c "kubectl get pods,deploy,svc -o yaml | kubectl $verb -f -"
    [[ $(templates) == "$before" ]] || fail "kubectl $verb of unchanged objects replaces pods"
done

# Labels and annotations of single pods.
one=$(kubectl get pods -l app=web -o name | sed -n 1p)
kubectl get pods -l debug -w -o name --request-timeout 20s >watched 2>&1 &
watcher=$!
says labeled kubectl label "$one" debug=yes
says annotated kubectl annotate "$one" note=mine
is 'yes mine' "$one" '{.metadata.labels.debug} {.metadata.annotations.note}'
[[ $(kubectl get pods -l debug=yes -o name) == "$one" ]] || fail "the label is not on one pod"
says "^$one\$" cat watched
kill "$watcher" 2>/dev/null || true
kubectl get "$one" -o yaml >stale.yaml
says 'server dry run' kubectl label "$one" debug=dry --overwrite --dry-run=server
is yes "$one" '{.metadata.labels.debug}'
says labeled kubectl label "$one" debug=no --overwrite
refuses 'Conflict' kubectl replace -f stale.yaml
refuses 'has app from its workload.*kubectl edit -n default deployment/web' kubectl label "$one" app-
refuses 'label by which Service/canary selects' kubectl label "$one" track=canary
refuses 'only its metadata can change' kubectl set image "$one" main=site:2
says 'add it to their template' apply <<<'{apiVersion: v1, kind: Service, metadata: {name: late}, spec: {selector: {debug: "no"}, ports: [{port: 80}]}}'
says unlabeled kubectl label "$one" debug-
is ' mine' "$one" '{.metadata.labels.debug} {.metadata.annotations.note}'
says labeled kubectl label pod bare a- tier=back
says annotated kubectl annotate pod bare note=mine
says '^pod/bare$' kubectl get pods -l 'tier=back,!a' -o name
[[ $(templates) == "$before" ]] || fail "a label or an annotation replaces pods"
says 'replaced, because Service/canary selects' kubectl label pod bare track=canary
is bare endpoints/canary '{.subsets[0].addresses[0].targetRef.name}'
says scaled kubectl scale deploy/web --replicas 3
says '^kube.pods.deployment.web$' swarm config ls --format '{{.Name}}'

says deleted kubectl delete --timeout 60s deploy/web pod/bare svc/canary svc/late
if swarm config ls --format '{{.Name}}' | grep kube.pods; then fail "the labels of pods are left"; fi

# The status of pods that do not become ready.
# single NAME FIELDS_OF_CONTAINER [SCRIPT_OF_INIT_CONTAINER]
single() {
    local init=${3:+"initContainers: [{name: init, image: 'app:1', args: [sh, -c, '$3']}], "}
    says created apply <<<"{apiVersion: v1, kind: Pod, metadata: {name: $1}, spec: {terminationGracePeriodSeconds: 0, $init
      containers: [{name: a, image: 'app:1', $2}]}}"
}
single waiting 'args: [sleep, "86400"]' 'exec sleep 86400'
single unprepared 'args: [sleep, "86400"]' 'exit 3'
single unready 'args: [sleep, "86400"], ports: [{containerPort: 80}], readinessProbe: {httpGet: {port: 80}}' 'exit 0'
single crashing 'args: [sh, -c, "exit 2"]'
says '^waiting +0/1 +Init:0/1' kubectl get pods
says '^unprepared +0/1 +Init:(Error|CrashLoopBackOff)' kubectl get pods
says '^unready +0/1 +Running' kubectl get pods
says 'condition met' kubectl wait --for condition=Initialized pod/unready --timeout 60s
for line in 'Port: +80/TCP' 'timeout=1s period=10s #success=1 #failure=3' '^Node: .*/127.0.0.1'; do says "$line" kubectl describe pod unready; done
is 2 pod/crashing '{.status.containerStatuses[0].lastState.terminated.exitCode}'
says deleted kubectl delete --timeout 60s pods --all

says created apply <<<"$(workload Deployment early | sed 's/env: /envFrom: [{configMapRef: {name: later}}], &/')"
says 'FailedCreate.*needs ConfigMap/later' kubectl describe deploy early
says deleted kubectl delete deploy early
says created apply <<<'{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: kept, namespace: old}, spec: {resources: {requests: {storage: 1Gi}}}}'
says deleted kubectl delete namespace old --timeout 60s
refuses kept.old swarm volume inspect kept.old
refuses 'Endpoints is read-only: a Service only routes' kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "a"}}'
echo '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "plain"}}' >plain.json
swarm apply -f plain.json >/dev/null
kubectl diff -f plain.json || fail "an object from swarm apply differs from its file"
says deleted kubectl delete -f plain.json

# A rollout keeps the old pod until the new one is ready, even if the new one is live.
probes='livenessProbe: {exec: {command: [sh, -c, ":"]}, periodSeconds: 1}, readinessProbe: {exec: {command: [sh, -c, "test $WORD = one -o -e /ready"]}, periodSeconds: 1}'
warm=$(workload Deployment warm)
says created apply <<<"${warm/env: /$probes, env: }"
says 'successfully rolled out' kubectl rollout status deploy/warm --timeout 60s
old=$(kubectl get pods -l app=warm -o name)
says updated kubectl set env deploy/warm WORD=two
says "^warm-[a-z0-9]+ +0/1 +Running" kubectl get pods
stays "^${old#pod/} +1/1 +Running" kubectl get pods
kubectl exec "$(kubectl get pods -l app=warm -o name | grep -v "$old")" -- sh -c ': >/ready'
says 'successfully rolled out' kubectl rollout status deploy/warm --timeout 60s
says deleted kubectl delete --timeout 60s deploy/warm

# The pods of a StatefulSet find each other before they are ready, and its rollout stops at a pod that is not ready.
probes='readinessProbe: {exec: {command: [sh, -c, "test $WORD != one || exec busybox nslookup -type=a quorum-1.quorum.default.svc.cluster.local; false"]}, periodSeconds: 1}'
says created apply <<<'{apiVersion: v1, kind: Service, metadata: {name: quorum}, spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: quorum}}}'
quorum=$(workload StatefulSet quorum 'replicas: 2, serviceName: quorum')
says created apply <<<"${quorum/env: /$probes, env: }"
rolled_out sts/quorum
says updated kubectl set env sts/quorum WORD=two
says '^quorum-1 +0/1 +Running' kubectl get pods
stays '^one two$' words quorum
says deleted kubectl delete --timeout 60s sts/quorum svc/quorum

# A second container that keeps crashing holds the rollout back.
second='{name: app, image: "app:1", command: [sh, -c, "until test -e /crash; do sleep 0.2; done"]}'
says created apply <<<"$(workload Deployment pair | sed "s|value: one}\]}|&, $second|")"
rolled_out deploy/pair
old=$(kubectl get pods -l app=pair -o name)
says exposed kubectl expose "$old" --name pair --port 80
says '^pair +10\.[0-9.]+:80 ' kubectl get endpoints
says '^pair +IPv4 +80 +10\.' kubectl get endpointslices
for command in '"sh", "-c", "exit 1"' '"/missing"'; do
    says patched kubectl patch deploy pair -p "{\"spec\": {\"template\": {\"spec\": {\"containers\": [{\"name\": \"app\", \"command\": [$command]}]}}}}"
    refuses 'timed out' kubectl rollout status deploy/pair --timeout 4s
    says '^pair-[a-z0-9]+ +1/2 +CrashLoopBackOff' kubectl get pods
    says "^${old#pod/} +2/2 +Running" kubectl get pods
done
says 'Unhealthy .*crashed or cannot start: app' kubectl get events
kubectl exec "$old" -c app -- sh -c ': >/crash' || true
says "^${old#pod/} +1/2 +CrashLoopBackOff" kubectl get pods
says '^pair +<none>' kubectl get endpoints
says "^${old#pod/} +2/2 +Running" kubectl get pods
says deleted kubectl delete --timeout 60s deploy/pair svc/pair

# A rollout continues by itself after a crash.
says created apply <<<"$(workload Deployment frail 'replicas: 2')"
rolled_out deploy/frail
mkdir gate
says patched kubectl patch deploy frail -p "{\"spec\": {\"template\": {\"spec\": {\"volumes\": [{\"name\": \"gate\", \"hostPath\": {\"path\": \"$PWD/gate\"}}],
  \"containers\": [{\"name\": \"main\", \"image\": \"app:1\", \"command\": [\"sh\", \"-c\", \"test -e /gate/open && exec sleep 86400\"],
  \"volumeMounts\": [{\"name\": \"gate\", \"mountPath\": \"/gate\", \"readOnly\": true}]}]}}}}"
refuses 'timed out' kubectl rollout status deploy/frail --timeout 3s
says '^frail +2/2 ' kubectl get deploy
touch gate/open
kubectl rollout status deploy/frail --timeout 60s || fail "the rollout does not continue"
says deleted kubectl delete --timeout 60s deploy/frail

# The pods of a deleted workload are shown until they have ended.
says created apply <<<"$(workload StatefulSet slow | sed 's/Seconds: 0/Seconds: 5/; s/image: "site:1"/image: "app:1", command: [sh, -c, "trap : TERM; while :; do sleep 1; done"]/')"
says '^slow-0 +1/1' kubectl get pods -l statefulset.kubernetes.io/pod-name=slow-0,apps.kubernetes.io/pod-index=0
refuses 'below a headless Service' kubectl expose pod slow-0 --port 80
says deleted kubectl delete sts slow
says '^slow-0 +0/1 +Terminating' kubectl get pods -l app=slow
kubectl wait --for delete pod/slow-0 --timeout 60s
says 'No resources found' kubectl get pods

# A changed ConfigMap leaves a running Job alone. Deleting a Secret before its Job gives no warning.
says created kubectl create configmap level --from-literal A=1
says created kubectl create secret generic token --from-literal B=1
says created apply <<<"{apiVersion: batch/v1, kind: Job, metadata: {name: long}, spec: {template: {spec: {restartPolicy: Never,
  ${spec/args/envFrom: [{configMapRef: {name: level\}\}, {secretRef: {name: token\}\}], args}}}}}"
says '^long-[a-z0-9]+ +1/1 +Running' kubectl get pods
old=$(kubectl get pods -o name)
says patched kubectl patch configmap level -p '{"data": {"A": "2"}}'
stays "^${old#pod/} +1/1 +Running" kubectl get pods
says '^long +Running +0/1 +[0-9]+s +[0-9]+s' kubectl get jobs
if kubectl delete secret token 2>&1 | grep 'not removed'; then fail "deleting a Secret gives a warning"; fi
says deleted kubectl delete --timeout 60s job/long configmap/level

says created kubectl create ingress front --class edge --rule 'shop.example/=front:80,tls'
says '^front +edge +shop.example +<none> +80, 443 ' kubectl get ingress
says deleted kubectl delete ingress front
echo '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "plain", "namespace": "stage"}}' >plain.json
refuses 'ConfigMap/plain is in the namespace stage, not in prod' swarm apply -n prod -f plain.json
