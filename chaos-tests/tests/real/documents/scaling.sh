# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/scaling/a
swarm init --advertise-addr 127.0.0.1:2377
swarm service create --name worker --autoscale min=1,max=3,cpu=50%,window=3s --reserve-cpu 0.1 --runtime process -- /bin/sh -c 'while sleep 0.1; do test -e /tmp/scaling/work && head -c 50M /dev/zero | sha256sum; done'
touch /tmp/scaling/work
until swarm service ls --filter name=worker | grep 3/3; do sleep 0.5; done
swarm service ps worker
rm /tmp/scaling/work
until swarm service ls --filter name=worker | grep 1/1; do sleep 0.5; done
swarm events --since 10m --until 0s --filter type=service --filter name=worker --format '{{.Attributes.replicas}} {{.Attributes.reason}}'

# Set the number yourself
swarm service scale worker=7 || echo "exit $?: the bounds are still there"
swarm service update --autoscale max=7 worker
swarm service update --autoscale none --replicas 2 worker
swarm leave --force
