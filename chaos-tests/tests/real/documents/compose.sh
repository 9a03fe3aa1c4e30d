# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/compose/a
swarm init --advertise-addr 127.0.0.1:2377
mkdir -p /tmp/compose/files/bin && cd /tmp/compose
cp /bin/busybox files/bin/
for name in sh cat httpd sleep wget; do ln -s busybox files/bin/$name; done
tar -C files -c . | swarm image import - app:1
echo 'hello from the shop' >index.html
printf swordfish >key.txt
cat >compose.yaml <<'EOF'
services:
  web:
    image: app:${TAG:-1}
    command: httpd -f -p 80 -h /www
    configs: [{source: page, target: /www/index.html}]
    healthcheck: {test: [CMD, wget, -qO-, 'http://127.0.0.1/'], interval: 1s}
  client:
    image: app:1
    command: sleep 33700
    depends_on: [web]
    volumes: [data:/data]
    secrets: [key]
configs: {page: {file: ./index.html}}
secrets: {key: {file: ./key.txt}}
volumes: {data: }
EOF
swarm stack deploy -c compose.yaml shop
swarm exec shop_client wget -qO- http://web/
swarm exec shop_client cat /run/secrets/key

# Change it
sed -i 's/hello/good evening/' index.html
swarm stack deploy --dry-run -c compose.yaml shop
$(swarm stack deploy --dry-run --format '{{.Apply}}' -c compose.yaml shop)
swarm stack deploy -c compose.yaml shop
swarm exec shop_client wget -qO- http://web/

# Files
sed 's/command:/comand:/' compose.yaml >typo.yaml
swarm stack deploy -c typo.yaml shop || echo "exit $?: a typo"

# Names
swarm stack ls
swarm network ls --filter label=com.docker.stack.namespace=shop
swarm stack rm shop
swarm volume ls
swarm leave --force
