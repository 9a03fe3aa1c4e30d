# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/placement/a
swarm init --advertise-addr 127.0.0.1:2377 --generic-resource licence=2 --device camera=/dev/zero
token=$(swarm join-token --quiet manager)
swarm join --data-dir /tmp/placement/b --listen-addr 127.0.0.2:2377 --generic-resource licence=1 --engine-label disk=fast --device radio=/tmp/placement/radio --token "$token" 127.0.0.1
swarm join --data-dir /tmp/placement/c --listen-addr 127.0.0.3:2377 --token "$token" 127.0.0.1
swarm node update --label-add zone=north --label-add cores=4 self
swarm --data-dir /tmp/placement/b node update --label-add zone=north --label-add cores=8 self
swarm --data-dir /tmp/placement/c node update --label-add zone=south --label-add cores=16 self

swarm node inspect self --format '{{json .Description.Resources.Generic}}'

# Constraints
swarm service create --name north --replicas 2 --constraint node.labels.zone==north --runtime process -- /bin/sleep 10000
swarm service create --name large --constraint 'node.labels.cores>=8' --runtime process -- /bin/sleep 10000
swarm service create --name either --constraint 'node.labels.zone in north,south' --runtime process -- /bin/sleep 10000
swarm service create --name near --constraint node.ip==127.0.0.0/8 --runtime process -- /bin/sleep 10000
swarm service create --name quick --constraint engine.labels.disk==fast --runtime process -- /bin/sleep 10000
swarm node update --label-add ssd self
swarm service create --name solid --constraint "node.labels.ssd==''" --runtime process -- /bin/sleep 10000
swarm service ps north large either near quick solid

swarm service update --constraint-rm node.labels.zone==north --constraint-add node.labels.zone==south north

# Preferences
swarm service create --name web --replicas 4 --placement-pref spread=node.labels.zone --runtime process -- /bin/sleep 10000
swarm service create --name batch --replicas 4 --placement-pref binpack --reserve-memory 16m --runtime process -- /bin/sleep 10000
swarm service create --name cache --placement-pref affinity=service:web:80 --placement-pref anti-affinity=node.labels.zone==south:20 --runtime process -- /bin/sleep 10000
swarm service ps web batch cache
swarm service explain cache

# Resources
swarm service create --name render --replicas 3 --generic-resource licence=1 --runtime process -- /bin/sleep 10000
swarm service update --detach --replicas 4 render
swarm service explain render

swarm service update --generic-resource-rm licence --generic-resource-add seat=0 render || echo "exit $?: a reservation of 0 is refused"
swarm service update --generic-resource-rm licence render

# Devices
swarm service create --name eye --device-class camera --runtime process -- /bin/sh -c 'echo "I see through $SWARM_DEVICE_CAMERA"; exec sleep 10000'
swarm service logs --tail 1 eye
swarm service update --detach --replicas 2 eye
swarm service explain eye
swarm service scale eye=1
until swarm node inspect --format '{{json .Description.Resources}}' $(swarm node ls -q) | { ! grep -q radio; }; do sleep 0.1; done
swarm service create --detach --name ear --device-class radio --runtime process -- /bin/sleep 10000
until swarm service ps ear | grep 'no suitable node'; do sleep 0.1; done
touch /tmp/placement/radio
swarm service scale ear=1

# Priorities
swarm service create --name filler --priority 20 --generic-resource licence=2 --runtime process -- /bin/sleep 10000
swarm service create --name vital --priority 90 --generic-resource licence=2 --runtime process -- /bin/sleep 10000
swarm service ps vital filler
swarm service explain filler

swarm service rm north large either near quick web batch cache render eye filler vital
swarm --data-dir /tmp/placement/c leave --force
swarm --data-dir /tmp/placement/b leave --force
swarm leave --force
