# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

# Run a job
export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/jobs/a
swarm init --advertise-addr 127.0.0.1:2377
swarm service create --name batch --mode replicated-job --replicas 20 --max-concurrent 4 --runtime process -- /bin/true
swarm service ls
swarm service ps batch --filter name=batch.run1.7

swarm service create --name render --mode replicated-job --replicas 3 --runtime process -- /bin/sh -c 'echo "part $SWARM_TASK_SLOT of 3"'
swarm service logs --raw render

# Failures
swarm service create --name stubborn --mode replicated-job --runtime process -- /bin/sh -c 'echo x >> /tmp/jobs/tries; test $(wc -l < /tmp/jobs/tries) -ge 3'
swarm service runs stubborn

swarm service create --name broken --mode replicated-job --replicas 2 --restart-max-attempts 1 --runtime process -- /bin/false || echo "exit $?: no use"
swarm service ls --filter name=broken

swarm service create --name slow --mode replicated-job --job-deadline 1s --runtime process -- /bin/sleep 10000 || echo "exit $?: too slow"

# Runs
swarm service run batch
swarm service update --force batch
swarm service runs batch

swarm service update --replicas 5 batch
swarm service update --detach batch -- /bin/sleep 10000
swarm service run batch || echo "exit $?: one at a time"
swarm service stop-run batch
swarm service runs batch --format '{{.Run}} {{.State}} {{.Succeeded}}'
swarm service runs batch --filter state=stopped

# Schedules
swarm service create --name nightly --mode replicated-job --schedule '30 2 * * mon-fri' --timezone Europe/Berlin --runtime process -- /bin/true
swarm service create --name tick --mode replicated-job --schedule '*/2 * * * * *' --runtime process -- /bin/true
until swarm service runs tick --format '{{.State}}' | grep -q complete; do sleep 0.2; done
swarm service runs tick
swarm service ls --filter name=nightly

swarm service create --mode replicated-job --schedule '0 0 31 2 *' --runtime process -- /bin/true || echo "exit $?: no such day"
swarm service create --mode replicated-job --schedule @daily --timezone Europe/Berln --runtime process -- /bin/true || echo "exit $?: no such zone"

# Guarantees
swarm service rm batch render stubborn broken slow nightly tick
swarm leave --force
