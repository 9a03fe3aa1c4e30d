# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

# Addresses
export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/networks/a
swarm init --advertise-addr 127.0.0.1:2377
mkdir -p /tmp/networks/files/bin
cp /bin/busybox /tmp/networks/files/bin/
for name in sh httpd sleep wget; do ln -s busybox /tmp/networks/files/bin/$name; done
echo 'hello from the shop' >/tmp/networks/files/index.html
tar -C /tmp/networks/files -c . | swarm image import - app:1
swarm network create shop --subnet 10.9.0.0/24
swarm service create --name web --network shop --health-http /:80 app:1 httpd -f -p 80
swarm service create --name client --network shop app:1 sleep 33600
swarm exec client wget -qO- http://web/
swarm network rm shop || echo "exit $?"
swarm network ls
swarm leave --force
