# A part of .ci/kubectl, after kubectl-writes.sh: immutable fields, pauses, rollouts without a node, and jobs. It leaves no objects behind.
# workload KIND NAME [FIELDS_OF_SPEC]: its pods print their variable WORD.
workload() {
    cat <<END
{apiVersion: apps/v1, kind: $1, metadata: {name: $2}, spec: {selector: {matchLabels: {app: $2}}, template: {metadata: {labels: {app: $2}}, spec:
  {terminationGracePeriodSeconds: 0, containers: [{name: main, image: "site:1", env: [{name: WORD, value: one}]}]}}, ${3:-}}}
END
}
apply() { { echo ---; cat; } | kubectl apply -f -; }
# words APP: the variable WORD of each running pod, in the order of the pods' names.
words() {
    kubectl get pods -l "app=$1" --field-selector status.phase=Running -o 'jsonpath={.items[*].spec.containers[0].env[0].value}'
    echo
}
# stays PATTERN COMMAND...: the command still says the same after the leader has had time to act.
stays() {
    says "$@"
    sleep 2
    grep -qE -- "$1" <<<"$("${@:2}" 2>&1)" || fail "${*:2} no longer says $1"
}
rolled_out() { says 'successfully rolled out|complete' kubectl rollout status "$1" --timeout 60s; }
progressing='{.status.conditions[?(@.type=="Progressing")].reason}'

# Immutable fields.
says created apply < <(workload Deployment web 'replicas: 2, progressDeadlineSeconds: 5')
says created apply < <(workload StatefulSet db 'replicas: 2, podManagementPolicy: Parallel')
says created apply < <(workload DaemonSet agent)
for object in deploy/web sts/db ds/agent; do
    rolled_out $object
    refuses 'is invalid: spec.selector: field is immutable' kubectl patch $object -p \
        '{"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}}}}'
    says replaced sh -c "kubectl get $object -o yaml | kubectl replace -f -"
done
says created apply <<<'{apiVersion: v1, kind: ConfigMap, metadata: {name: fixed}, immutable: true, data: {a: b}}'
refuses 'data: field is immutable' kubectl patch configmap fixed -p '{"data": {"a": "c"}}'

# A paused Deployment is scaled with its old template.
says paused kubectl rollout pause deploy/web
says updated kubectl set env deploy/web WORD=two
says scaled kubectl scale deploy/web --replicas 3
stays '^one one one$' words web
is DeploymentPaused deploy/web "$progressing"
says resumed kubectl rollout resume deploy/web
rolled_out deploy/web
says '^two two two$' words web
says 'no pod starts until' apply < <(workload Deployment late 'paused: true')
stays '^$' words late
says resumed kubectl rollout resume deploy/late
says '^one$' words late

# A partition.
says patched kubectl patch sts db -p '{"spec": {"updateStrategy": {"rollingUpdate": {"partition": 1}}}}'
says updated kubectl set env sts/db WORD=two
says 'partitioned roll out complete: 1 new' kubectl rollout status sts/db --timeout 60s
stays '^one two$' words db
says patched kubectl patch sts db -p '{"spec": {"updateStrategy": {"rollingUpdate": {"partition": 0}}}}'
says '^two two$' words db

# Rollouts wait for a tainted node, even beyond their deadline.
node=$(kubectl get pod db-0 -o 'jsonpath={.spec.nodeName}')
says tainted kubectl taint node "$node" busy:NoSchedule
says updated kubectl set env deploy/web ds/agent WORD=three
refuses 'exceeded its progress deadline' kubectl rollout status deploy/web --timeout 60s
says '^two two two$' words web
says '^one$' words agent
is 1 ds/agent '{.status.numberMisscheduled}'
says untainted kubectl taint node "$node" busy-
rolled_out deploy/web
says '^three three three$' words web
says '^three$' words agent

# A workload waits for a key, and keeps its values when the key is removed.
says created kubectl create secret generic keys --from-literal other=x
says 'needs the key word of Secret/keys' kubectl patch deploy late -p \
    '{"spec": {"template": {"spec": {"containers": [{"name": "main", "env": [{"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "word"}}}]}]}}}}'
says patched kubectl patch secret keys -p '{"stringData": {"word": "secret"}}'
says '^secret$' kubectl exec deploy/late -- sh -c 'echo $KEY'
says patched kubectl patch secret keys -p '{"data": {"word": null}}'
says '^secret$' kubectl exec deploy/late -- sh -c 'echo $KEY'

# Jobs.
pod='template: {spec: {restartPolicy: Never, containers: [{name: a, image: "app:1", args: [sh, -c, echo done]}]}}'
says created apply <<<"{apiVersion: batch/v1, kind: CronJob, metadata: {name: report}, spec: {schedule: '* * * * *', suspend: true, jobTemplate: {spec: {$pod}}}}"
says '^report .* <none> +True +0 +<none> ' kubectl get cronjobs
says '"NextRunAt": null' swarm service inspect report
says '^job.batch/manual created$' kubectl create job manual --from cronjob/report
says 'condition met' kubectl wait --for condition=complete job/manual --timeout 60s
says 'Controlled By: +CronJob/report' kubectl describe job manual
says '^done$' kubectl logs job/manual
says 'server dry run' kubectl delete pods -l job-name=manual --dry-run=server
says deleted kubectl delete pods --field-selector status.phase=Succeeded --timeout 60s
stays 'No resources found' kubectl get pods -l job-name=manual
says '^manual +Complete +1/1' kubectl get jobs
says patched kubectl patch cronjob report -p '{"spec": {"suspend": false}}'
says '"NextRunAt": "' swarm service inspect report
says deleted kubectl delete cronjob report --timeout 60s
refuses NotFound kubectl get job manual
says created apply <<<"{apiVersion: batch/v1, kind: Job, metadata: {name: later}, spec: {suspend: true, $pod}}"
stays '^later +Suspended +0/1' kubectl get jobs
refuses 'spec.selector: field is immutable' kubectl patch job later -p '{"spec": {"selector": {"matchLabels": {"a": "b"}}}}'
says patched kubectl patch job later -p '{"spec": {"suspend": false}}'
says 'condition met' kubectl wait --for condition=complete job/later --timeout 60s
refuses 'change the template with .*statefulset/db' kubectl label pod db-0 app=other --overwrite
says 'does not belong to a job' curl -sS --unix-socket "$SWARM_DATA_DIR/swarm.sock" -X DELETE http://localhost/v1/tasks/db.1

says deleted kubectl delete --timeout 60s deploy,sts,ds,job,configmap,secret --all
