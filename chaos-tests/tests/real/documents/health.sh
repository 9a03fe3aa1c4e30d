# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/health/a
swarm init --advertise-addr 127.0.0.1:2377

# Restarts
swarm service create --name flaky --restart-max-attempts 2 --restart-window 10m --detach --runtime process -- /bin/false
until swarm service explain flaky | grep 'its restarts are used up (at most 2)'; do sleep 0.1; done
swarm service rm flaky

# Health probes
swarm service create --name api --health-cmd 'test -e /tmp/health/up' --health-interval 500ms -d --runtime process -- /bin/sleep 30000
sleep 1
swarm service explain api
touch /tmp/health/up
until swarm service ps api | grep '(healthy)'; do sleep 0.1; done

swarm service update --health-http /healthz:1 --update-monitor 1s --rollback-monitor 1s api || echo "exit $?: it never was healthy"
swarm service ps api
rm /tmp/health/up
until swarm service ps api | grep 'unhealthy: exit code 1 (3 times in a row)'; do sleep 0.1; done

# Readiness
swarm leave --force
