# A part of .ci/kubectl: helm, Secrets, field managers, protobuf bodies, explain and bad input. It leaves no objects behind.
export HELM_CACHE_HOME=$work/helm HELM_CONFIG_HOME=$work/helm HELM_DATA_HOME=$work/helm
chmod 600 "$KUBECONFIG"
# is VALUE OBJECT JSONPATH
is() { says "^$1\$" sh -c 'kubectl get "$1" --show-managed-fields -o "jsonpath=$2"; echo' - "$2" "$3"; }
# send METHOD PATH MEDIA_TYPE BODY: prints the answer to a request that kubectl would not send.
send() { curl -sS --unix-socket "$SWARM_DATA_DIR/kube.sock" -X "$1" -H "Content-Type: $3" --data-binary "$4" "http://localhost$2"; }

# The chart of `helm create`, unchanged.
stand_in site:1
stand_in site:2
helm create site >/dev/null
release() { helm "$@" --wait --timeout 90s; }
page() { swarm exec shop-site.store.1 cat /index.html; }
says 'STATUS: deployed' release install shop site -n store --create-namespace --set image.repository=site,image.tag=1
kubectl -n store get deploy shop-site | grep -q ' 1/1 ' || fail "helm has not waited"
says 'I am site:1' page
says 'STATUS: deployed' helm status shop -n store
says 'REVISION: 2' release upgrade shop site -n store --reuse-values --set image.tag=2,replicaCount=2,podLabels.new=one
says 'shop-site +2/2 +2' kubectl -n store get deploy
says 'I am site:2' page
says 'Rollback was a success' release rollback shop 1 -n store
says 'I am site:1' page
says '^\{"labels"' kubectl -n store get deploy shop-site -o 'jsonpath={.spec.template.metadata}'
if kubectl -n store get deploy shop-site -o yaml | grep 'new: one'; then fail "the rollback has kept a label"; fi
says '^3\s.*deployed.*Rollback to 1' helm history shop -n store
says '^shop\s+store\s+3\s' helm list -A
says 'kind: Deployment' helm get manifest shop -n store
# The pod of the test has the labels that the Service selects, but not its port. The second test replaces the pod.
swarm image tag app:1 busybox:latest
for _ in 1 2; do says 'Phase: +Succeeded' helm test shop -n store --logs --timeout 60s; done
says 'index.html.* saved' kubectl -n store logs shop-site-test-connection

# A manager shows the values of Kubernetes Secrets, and of no other secrets. No file has them in clear.
says created kubectl create secret generic mine --from-literal a=tuna-fish
kubectl get secret mine -o yaml >stale.yaml
says patched kubectl patch secret mine -p '{"stringData":{"b":"sardines"}}'
is 'dHVuYS1maXNo c2FyZGluZXM=' secret/mine '{.data.a} {.data.b}'
refuses 'the object has been modified' kubectl replace -f stale.yaml
says '"b": "c2FyZGluZXM="' sh -c 'kubectl get secret mine -w -o json --request-timeout 1s; true'
if grep -rlE 'tuna-fish|dHVuYS1maXNo|sardines' -D skip "$SWARM_DATA_DIR"; then fail "a value is on the disk"; fi
chmod g+x . "$SWARM_DATA_DIR"
says "hidden: only root and the node's own user" setpriv --reuid 1234 --regid "$(stat -c %g "$SWARM_DATA_DIR/kube.sock")" --clear-groups \
    curl -sSi --unix-socket data/kube.sock http://localhost/api/v1/namespaces/default/secrets/mine
chmod g-x . "$SWARM_DATA_DIR"
swarm secret rm mine.b >/dev/null
printf native | swarm secret create mine.b - >/dev/null
is '\{"a":"dHVuYS1maXNo"\}' secret/mine '{.data}'
says 'together with new content' curl -sS --unix-socket "$SWARM_DATA_DIR/swarm.sock" http://localhost/v1/secrets/mine.b/update \
    -d '{"Name": "mine.b", "Labels": {"kubernetes.io/object": "Secret/default/mine"}}'
swarm secret rm mine.b >/dev/null

# A worker cannot decrypt, and says so.
worker() { SWARM_DATA_DIR=$work/worker "$program" "$@"; }
trap 'worker leave --force >/dev/null 2>&1 || true; swarm leave --force >/dev/null 2>&1 || true; rm -rf "$work"' EXIT
says uninstalled release uninstall shop -n store
says 'No resources found' kubectl -n store get deploy,svc,sa,secrets
helm create empty >/dev/null
rm -r empty/templates/*
says 'STATUS: deployed' helm install empty empty
worker join --advertise-addr 127.0.0.1:2378 --token "$(swarm join-token -q worker)" 127.0.0.1:2377 >/dev/null 2>&1
(umask 077; worker kubeconfig --listen 127.0.0.1:6444 >worker-config)
says 'Warning: the values of Secrets are hidden: this node is a worker' kubectl --kubeconfig worker-config get secret mine -o yaml
says 'a: KGhpZGRlbik=' kubectl --kubeconfig worker-config get secret mine -o yaml
refuses 'use the kubeconfig of a manager' helm --kubeconfig worker-config list
worker leave >/dev/null 2>&1
says uninstalled helm uninstall empty

# Server-side apply.
cat >web.yaml <<'END'
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {old: one}}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: web, image: "site:1", ports: [{containerPort: 80}], env: [{name: OLD, value: "1"}], resources: {limits: {cpu: 1}}}]
END
says created kubectl apply -f web.yaml
sed -i 's/site:1/site:2/' web.yaml
says serverside-applied kubectl apply --server-side -f web.yaml
says '^kubectl:Apply' kubectl get deploy web --show-managed-fields -o 'jsonpath={range .metadata.managedFields[*]}{.manager}:{.operation}{"\n"}{end}'
sed -i 's/, labels: {old: one}//; s/env: [^]]*\], //' web.yaml
says serverside-applied kubectl apply --server-side -f web.yaml
is '' deploy/web '{.metadata.labels}{.spec.template.spec.containers[0].env}'
# During a rollout, the status can change between the two requests of a diff.
says 'successfully rolled out' kubectl rollout status deploy/web --timeout 60s
generation=$(kubectl get deploy web -o 'jsonpath={.metadata.generation}')
kubectl diff --server-side -f web.yaml || fail "a repeated apply has differences"
says serverside-applied kubectl apply --server-side -f web.yaml
is "$generation" deploy/web '{.metadata.generation}'
says 'image updated' kubectl set image deploy/web web=site:1
refuses '1 conflict: conflict with "kubectl-set" using apps/v1: .spec.template.spec.containers\[name="web"\].image' kubectl apply --server-side -f web.yaml
says scaled kubectl scale deploy/web --replicas 2
refuses 'conflicts with "kubectl.*" with subresource "scale" using apps/v1' kubectl apply --server-side -f web.yaml
says serverside-applied kubectl apply --server-side --force-conflicts -f web.yaml
is '1 site:2' deploy/web '{.spec.replicas} {.spec.template.spec.containers[0].image}'

# The other ways to change an object.
says patched kubectl patch deploy web --type json -p \
    '[{"op":"test","path":"/spec/strategy/type","value":"RollingUpdate"},{"op":"copy","from":"/spec/replicas","path":"/spec/minReadySeconds"}]'
is 1 deploy/web '{.spec.minReadySeconds}'
refuses 'test fails at /spec/replicas' kubectl patch deploy web --type json -p '[{"op":"test","path":"/spec/replicas","value":9}]'
says edited env KUBE_EDITOR='sed -i s/minReadySeconds:.1/minReadySeconds:\ 2/' kubectl edit deploy web
is 2 deploy/web '{.spec.minReadySeconds}'
says labeled kubectl label deploy web tier=front
says annotated kubectl annotate deploy web note=one
is 'front one' deploy/web '{.metadata.labels.tier} {.metadata.annotations.note}'
says labeled kubectl label namespace default team=all
says exposed kubectl expose deploy web --port 8080 --target-port 80
kubectl get svc web -o yaml >stale.yaml
says replaced sh -c "sed 's/port: 8080/port: 8081/' stale.yaml | kubectl replace -f -"
is 8081 svc/web '{.spec.ports[0].port}'
refuses 'Conflict.*the object has been modified' kubectl replace -f stale.yaml
says created kubectl run single --image app:1 --restart Never --env A=ran -- sh -c 'echo $A'
says '^ran$' kubectl logs single
mkdir overlay
echo '{configMapGenerator: [{name: made, literals: [a=b]}]}' >overlay/kustomization.yaml
says 'configmap/made-.* created' kubectl apply -k overlay
says deleted kubectl delete -k overlay

# kubectl sends these in protobuf since version 1.32. Each object has to equal the one that kubectl itself prints.
made() {
    local want kind
    want=$(kubectl "$1" "$2" --dry-run=client -o json "${@:3}" 2>/dev/null)
    says 'created|autoscaled' kubectl "$@"
    kind=$(jq -r '(.apiVersion | split("/")) as $v | .kind + (if $v[1] then ".\($v[1]).\($v[0])" else "" end) + "/" + .metadata.name' <<<"$want")
    kubectl get "$kind" -o json | jq -e --argjson want "$want" \
        '. as $got | $want | del(.status) | . as $want | [paths(scalars)] | all(. as $at | ($got | getpath($at)) == ($want | getpath($at)))' >/dev/null ||
        fail "$kind differs from $want"
}
made create deployment typed --image app:1 --replicas 0 --port 80 -- sleep 5
made create job typed-job --image app:1 -- sh -c 'echo typed'
made create cronjob typed-cron --image app:1 --schedule '0 0 1 1 *' -- sleep 1
made create service clusterip typed --tcp 80:8080
made create service clusterip headless --clusterip None
made create service nodeport typed-node --tcp 80:8080 --node-port 30081
made create service loadbalancer typed-public --tcp 8088:8080
made create ingress typed --rule 'shop.example/a*=typed:80,tls=cert'
made create serviceaccount typed
made create role typed --verb get,list --resource pods,deployments.apps
made create rolebinding typed --role typed --serviceaccount default:typed --user someone
made create clusterrole typed --verb get --non-resource-url /version
made create clusterrolebinding typed --clusterrole typed --group all
made create pdb typed --selector app=web --min-available 50%
made create quota typed --hard cpu=1,memory=1Gi --scopes NotBestEffort
made create priorityclass typed --value=-5
made autoscale deploy web --min 1 --max 3 --cpu-percent 70
is 70 horizontalpodautoscalers.v1.autoscaling/web '{.spec.targetCPUUtilizationPercentage}'
is 70 hpa/web '{.spec.metrics[0].resource.target.averageUtilization}'
says '^typed$' kubectl logs job/typed-job
refuses 'externalName: not supported' kubectl create service externalname away --external-name shop.example

says 'Refused: each container has its own processes' kubectl explain deployment.spec.template.spec.hostPID
says 'Differs from Kubernetes: the first one' kubectl explain pod.spec.containers
says 'image\s+<string> -required-' kubectl explain cronjob --recursive
says 'has no effect: no HTTP router' kubectl explain ingress.spec.rules

# Bad input.
deployments=/apis/apps/v1/namespaces/default/deployments
refuses 'BadRequest.*strict decoding error: unknown field "spec.replica" \(did you mean replicas' \
    sh -c "sed 's/replicas:/replica:/; s/name: web}/name: other}/' web.yaml | kubectl create -f -"
refuses 'kind: not supported: there is no API' kubectl apply -f - <<<'{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "a.example.com"}}'
says 'was removed from Kubernetes: use apps/v1.*NotFound' send POST /apis/extensions/v1beta1/namespaces/default/deployments application/json '{}'
says 'custom resources need an operator.*NotFound' send POST /apis/example.com/v1/widgets application/json '{}'
says 'fieldManager must have.*BadRequest' send PATCH $deployments/web application/apply-patch+yaml @web.yaml
says 'Precondition failed.*Conflict' send DELETE $deployments/web application/json '{"preconditions": {"uid": "other"}}'
printf 'k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12\x07\x0a\x03\x0a\x01a\x78\x01' >unknown.pb
says 'field number 15 of Secret is unknown.*BadRequest' send POST /api/v1/namespaces/default/secrets application/vnd.kubernetes.protobuf @unknown.pb
seq -f '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c%g"}}' 10000 | jq -s '{apiVersion: "v1", kind: "List", items: .}' >many.json
says 'the body has 10000 objects.*BadRequest' send POST /api/v1/namespaces/default/configmaps application/json @many.json
refuses '10000 objects are more than the 500' swarm apply -f many.json
{
    printf 'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: bomb}\na0: &a0 [x, x]\n'
    for n in $(seq 30); do echo "a$n: &a$n [*a$((n - 1)), *a$((n - 1))]"; done
} >bomb.yaml
says 'with aliases.*BadRequest' send PATCH '/api/v1/namespaces/default/configmaps/bomb?fieldManager=me' application/apply-patch+yaml @bomb.yaml
refuses 'with aliases' swarm apply -f bomb.yaml
refuses 'no matches for kind "Deployment" in version "extensions/v1beta1"' sh -c "sed 's|apps/v1|extensions/v1beta1|' web.yaml | kubectl apply -f -"
refuses 'no matches for kind "Widget"' kubectl apply -f - <<<'{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}}'
jq --arg file "$(find "$SWARM_DATA_DIR" -name identity.pem)" '.users[0].user = {"client-certificate": $file, "client-key": $file}' "$KUBECONFIG" >node-config
refuses 'no certificate of a node' kubectl --kubeconfig node-config get nodes

says deleted kubectl delete --timeout 60s hpa,pdb,deploy,job,cronjob,svc,ingress,sa,role,rolebinding,clusterrole,clusterrolebinding,quota,priorityclass,secret --all
says deleted kubectl delete --timeout 60s pod/single namespace/store
