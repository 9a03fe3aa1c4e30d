# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/updates/a
swarm init --advertise-addr 127.0.0.1:2377
swarm service create --name web --replicas 3 --update-monitor 1s --rollback-monitor 1s --rollback-parallelism 0 --runtime process -- /bin/sleep 10000

# Update a service
swarm service update web -- /bin/sleep 20000
swarm service ps web

swarm service update --update-parallelism 2 web

# When the new version fails
swarm service update web -- /bin/false || echo "exit $?: the new version failed"
swarm service ps web
swarm service inspect web --format '{{.UpdateStatus.State}}: {{.UpdateStatus.Message}}'

# Pause instead of rolling back
swarm service update --update-failure-action pause web -- /bin/false || echo "exit $?: it waits for you"
swarm service ls
swarm service explain web

swarm service rollback web
swarm service ps web

# Canary
swarm service update --canary 1 web -- /bin/sleep 25000
swarm service inspect web --format '{{.UpdateStatus.State}}'
swarm service ps web
swarm service promote web
swarm service ps web
swarm service promote web || echo "exit $?: no canary waits"

swarm service update --canary 50% --auto-promote web -- /bin/sleep 26000
swarm service update --canary 0 web

# Keep a minimum of tasks running
swarm service update --detach --min-available 100% --update-order stop-first web -- /bin/sleep 30000
swarm service ps web
swarm service update --min-available 2 web

# History
swarm service history web
swarm service diff web
first=$(swarm service history web --format '{{.Version}}' | tail -n 1)
swarm service diff web "$first"
swarm service rollback --to "$first" web
swarm service rollback --to 1 web || echo "exit $?: the history has no such version"

# Configs
echo 'hello' | swarm config create greeting -
swarm service create --name greeter --config greeting --runtime process -- /bin/sh -c 'cat "$SWARM_CONFIGS_DIR/greeting"; exec sleep 36000'
echo 'good morning' | swarm config update greeting -
swarm service update --force greeter
swarm service update --on-change restart greeter

# New files for running tasks
echo 'hello' | swarm config create motto -
swarm service create --name speaker --config motto --on-change signal --runtime process -- /bin/sh -c 'trap "cat $SWARM_CONFIGS_DIR/motto" HUP; echo up; while :; do sleep 0.1; done'
until swarm service logs --raw speaker | grep up; do sleep 0.1; done
echo 'good evening' | swarm config update motto -
until swarm service logs --raw speaker | grep 'good evening'; do sleep 0.1; done

# Templates
echo 'I am task {{.Task.Slot}} of {{.Service.Name}}' >/tmp/updates/badge.tmpl
swarm config create --template-driver golang badge /tmp/updates/badge.tmpl
swarm service create --name member --config badge --runtime process -- /bin/sleep 37000
swarm exec member.1 sh -c 'grep "task 1 of member" "$SWARM_CONFIGS_DIR/badge"'

swarm leave --force
