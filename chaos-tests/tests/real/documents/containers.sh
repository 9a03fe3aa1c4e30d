# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/containers/a
swarm init --advertise-addr 127.0.0.1:2377
mkdir -p /tmp/containers/files/bin /tmp/containers/data
cp /bin/busybox /tmp/containers/files/bin/
for name in sh cat echo httpd id ls sleep touch wget; do ln -s busybox /tmp/containers/files/bin/$name; done
echo 'hello from port 80' >/tmp/containers/files/index.html
tar -C /tmp/containers/files -c . | swarm image import - app:1

# Network
swarm service create --name web --health-http /:80 --publish mode=host,published=8090,target=80 app:1 httpd -f -p 80
swarm service create --name shop --health-http /:80 --publish mode=host,published=8091,target=80 app:1 httpd -f -p 80
busybox wget -qO- http://127.0.0.1:8090
swarm exec shop wget -qO- http://127.0.0.1:80
swarm service create --name alone --network none app:1 sleep 33200
swarm exec alone ls /sys/class/net

# Files
swarm service create --name db -v /tmp/containers/data:/data --read-only=true app:1 sh -c 'echo kept >/data/file; exec sleep 33300'
swarm service rm db
cat /tmp/containers/data/file
echo 'hello' | swarm config create greeting -
swarm service create --name greeter --config source=greeting,target=/etc/greeter/text app:1 sleep 33350
swarm exec greeter cat /etc/greeter/text
swarm service create --name locked --read-only app:1 sleep 33400
swarm exec locked touch /file || echo "exit $?"

# Security
swarm service create --name user --user 1000 app:1 sleep 33500
swarm exec user id
swarm leave --force
