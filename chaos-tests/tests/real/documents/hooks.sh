# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/hooks/a
swarm init --advertise-addr 127.0.0.1:2377
swarm service create --name shop --pre 'echo preparing {{.Task.Slot}}; sleep 0.5' --post 'echo "ended by signal $SWARM_EXIT_SIGNAL"' --runtime process -- /bin/sleep 31000
swarm service update --pre 'exit 3' --update-monitor 1s --rollback-monitor 1s shop || echo "exit $?: the old version goes on"
swarm service update --force --update-monitor 100ms shop
until swarm service logs --raw shop | grep 'ended by signal 15'; do sleep 0.1; done
swarm service logs --raw shop

# Sidecars
swarm service create --name site --sidecar 'proxy=/bin/sleep 33000' --sidecar 'bad=sh -c "echo no luck; exit 7"' --runtime process -- /bin/sleep 32000
until swarm service logs --raw site 2>&1 | grep 'sidecar bad ended with exit code 7; it is started again in 200ms'; do sleep 0.1; done
swarm top site
swarm service update --sidecar-rm bad --sidecar-add 'proxy=/bin/sleep 34000' site
swarm leave --force
