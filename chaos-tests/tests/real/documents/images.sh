# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/images/a
swarm init --advertise-addr 127.0.0.1:2377

# Load an image
mkdir -p /tmp/images/files/bin
cp /bin/busybox /tmp/images/files/bin/
for name in sh echo sleep; do ln -s busybox /tmp/images/files/bin/$name; done
tar -C /tmp/images/files -c . | swarm image import - app:1
swarm image ls
swarm service create --name hello app:1 sh -c 'echo hello from app 1; exec sleep 34000'
swarm service logs --raw hello

# Names and digests
swarm image tag app:1 app:2
swarm image inspect --format '{{.ID}} {{.Platforms}}' app:2
swarm image rm app:2
swarm image rm app:1 || echo "exit $?: it is needed"

# Copy images by hand
swarm image tag app:1 team/app:1
swarm image save -o /tmp/images/app.tar team/app:1
swarm image load -i /tmp/images/app.tar

# What is removed
swarm service rm hello
swarm image prune
swarm leave --force
