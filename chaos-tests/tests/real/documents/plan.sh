# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/plan/a
swarm init --advertise-addr 127.0.0.1:2377 --generic-resource licence=2
token=$(swarm join-token --quiet manager)
swarm join --data-dir /tmp/plan/b --listen-addr 127.0.0.2:2377 --token "$token" 127.0.0.1
swarm service create --name web --replicas 4 --update-parallelism 2 --update-monitor 1s --runtime process -- /bin/sleep 10000

# Plan a change
swarm plan service update --env-add MODE=fast web

# Make exactly this change
apply=$(swarm plan service scale web=6 --format '{{.Apply}}')
echo "$apply"
eval "$apply"

late=$(swarm plan service scale web=3 --format '{{.Apply}}')
swarm node update --label-add zone=b self
eval "$late" || echo "exit $?: the plan does not hold any more"
swarm service ls

# If it does not fit
swarm plan service create --name render --replicas 3 --generic-resource licence=1 --runtime process -- /bin/sleep 10000 || echo "exit $?: not all of it fits"

# Nodes
swarm --data-dir /tmp/plan/b plan node update --availability drain self

# Rebalance
swarm --data-dir /tmp/plan/b node update --availability pause self
swarm service create --name late --replicas 4 --runtime process -- /bin/sleep 10000
swarm --data-dir /tmp/plan/b node update --availability active self
swarm rebalance --dry-run
swarm rebalance --max-moves 3

# Limits of a plan
swarm service rm web late
swarm --data-dir /tmp/plan/b leave --force
swarm leave --force
