# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/volumes/a
swarm init --advertise-addr 127.0.0.1:2377
mkdir -p /tmp/volumes/files/bin /tmp/volumes/files/data
cp /bin/busybox /tmp/volumes/files/bin/
for name in sh cat ls sleep; do ln -s busybox /tmp/volumes/files/bin/$name; done
echo 'of the image' >/tmp/volumes/files/data/first
chown -R 999:999 /tmp/volumes/files/data
tar -C /tmp/volumes/files -c . | swarm image import - app:1

# Use
swarm service create --name db -v data:/data app:1 sh -c 'echo "start" >>/data/log; exec sleep 34100'
swarm exec db ls -ln /data
swarm service update --env-add A=1 db
swarm exec db cat /data/first /data/log
swarm volume ls

# Where the data are
swarm service explain db
swarm node update --availability drain self
swarm service ps db
swarm node update --availability active self

# Export and import
swarm service scale db=0
swarm volume export data -o /tmp/volumes/data.tar
swarm volume import copy /tmp/volumes/data.tar
swarm service create --name reader -v copy:/data:ro app:1 sleep 34200
swarm exec reader cat /data/log
swarm volume import copy /tmp/volumes/data.tar || echo "exit $?: a task uses it"

# Remove
swarm volume rm data || echo "exit $?: it is in use"
swarm service rm db
until swarm volume rm data; do sleep 0.2; done
swarm volume prune --force
swarm leave --force
