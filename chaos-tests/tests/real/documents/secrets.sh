# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/secrets/a
swarm init --advertise-addr 127.0.0.1:2377
printf swordfish | swarm secret create db-password -
swarm service create --name db --secret db-password --on-change restart --runtime process -- /bin/sh -c 'echo "it has $(wc -c <$SWARM_SECRETS_DIR/db-password) bytes"; exec sleep 31000'
until swarm service logs --raw db | grep 'it has 9 bytes'; do sleep 0.1; done
printf goldfish | swarm secret update db-password -
until swarm service logs --raw db | grep 'it has 8 bytes'; do sleep 0.1; done
swarm secret ls
swarm secret rm db-password || echo "exit $?: a service uses it"
swarm leave --force
