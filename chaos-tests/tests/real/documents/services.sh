# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/services/a
swarm init --advertise-addr 127.0.0.1:2377

# Publish a port
swarm service create --name http --update-monitor 1s --publish mode=host,published=8080,target=80 --runtime process -- /bin/sh -c 'echo "I would listen at $PORT"; exec sleep 35000'
swarm service logs --raw http
swarm service ls --filter name=http
swarm service endpoints http
swarm service update --force http

swarm service create --name rival --publish mode=host,published=8080,target=80 --detach --runtime process -- /bin/sleep 36000
until swarm service explain rival | grep 'port 8080/tcp in use'; do sleep 0.1; done
swarm service update --publish-rm 8080 --publish-add mode=host,published=8081,target=80 rival
swarm service create --publish 8080:80 --runtime process -- /bin/sleep 1 || echo "exit $?: only tasks in networks have ports on all nodes"

swarm service create --name many --replicas 2 --update-monitor 1s --publish mode=host,target=80 --runtime process -- /bin/sh -c 'echo "I would listen at $PORT"; exec sleep 37000'
swarm service endpoints many
swarm service ps many

# Endpoints in a config
swarm service endpoints --format 'server {{.IP}}:{{.Port}};' many | swarm config create upstreams -
swarm service create --name proxy --config upstreams --on-change signal --runtime process -- \
    /bin/sh -c 'load() { echo "$(grep -c server {{.Configs}}/upstreams) servers"; }; trap load HUP; load; while :; do sleep 0.1; done'
until swarm service logs --raw proxy | grep '2 servers'; do sleep 0.1; done
swarm service scale many=3
swarm service endpoints --format 'server {{.IP}}:{{.Port}};' many | swarm config update upstreams -
until swarm service logs --raw proxy | grep '3 servers'; do sleep 0.1; done

# Templates
echo hello | swarm config create greeting -
swarm service create --name reader --config greeting --runtime process -- /bin/sh -c 'cat {{.Configs}}/greeting; exec sleep 37000'
swarm service logs --raw reader

# Depend on another service
swarm service create --name front --depends-on db -d --runtime process -- /bin/sleep 31000
until swarm service ps front | grep 'waits for service db: db does not exist'; do sleep 0.1; done
swarm service create --name db --health-cmd 'test -e /tmp/services/data' -d --runtime process -- /bin/sleep 32000
swarm service explain front
touch /tmp/services/data
until swarm service ps front | grep Running; do sleep 0.1; done

swarm service update --depends-on-add front db || echo "exit $?: neither could start"
swarm service rm db
swarm service ps front
swarm leave --force
