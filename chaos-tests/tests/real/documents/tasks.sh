# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/tasks/a
swarm init --advertise-addr 127.0.0.1:2377
swarm service create --name web --replicas 2 --monitor 100ms --env COLOUR=red --runtime process -- /bin/sleep 10000

# Run a command in a task
swarm exec web.1 sh -c 'echo $SWARM_SERVICE_NAME $SWARM_TASK_SLOT is $COLOUR'
swarm exec -e COLOUR=blue -w /usr web.2 sh -c 'pwd; echo $COLOUR'
echo bees | swarm exec -i web.1 tr a-z A-Z
swarm exec web.2 sh -c 'exit 3' || echo "exit $?"

swarm exec web.1 no-such-program || echo "exit $?"

swarm service create --name once --restart-condition none --monitor 0s --runtime process -- /bin/sh -c 'sleep 1; echo so long; exit 3' || true
while swarm service ps once | grep -q Running; do sleep 0.2; done
swarm exec once.1 true || echo "exit $?"
swarm service logs --raw once

# Processes
swarm top web
swarm top web.1 --format '{{.Name}} runs {{.Command}}'

# Files
mkdir -p /tmp/tasks/site/css && echo hello > /tmp/tasks/site/index.html && echo red > /tmp/tasks/site/css/main.css
swarm cp /tmp/tasks/site web.1:public
swarm exec web.1 ls public public/css
swarm cp web.1:public/css/main.css /tmp/tasks/copied.css && cat /tmp/tasks/copied.css
swarm cp web.1:public - | swarm cp - web.2:/
swarm exec web.2 cat public/index.html

ln -s /etc/passwd /tmp/tasks/site/link
swarm cp /tmp/tasks/site web.1:again
swarm cp web.1:/etc/passwd . || echo "exit $?"

# Ports
swarm leave --force
