# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/build/a
swarm init --advertise-addr 127.0.0.1:2377
mkdir -p /tmp/build/base/bin /tmp/build/app
cp /bin/busybox /tmp/build/base/bin/
for name in sh cat sleep tr wc; do ln -s busybox /tmp/build/base/bin/$name; done
tar -C /tmp/build/base -c . | swarm image import - base:1

# Build an image
cd /tmp/build/app
echo 'hello from the build' >greeting.txt
cat >Dockerfile <<'END'
FROM base:1 AS tools
COPY greeting.txt /
RUN tr a-z A-Z </greeting.txt >/loud.txt

FROM base:1
ARG VERSION=1
ENV VERSION=$VERSION
COPY --from=tools /loud.txt /app/
CMD echo $(cat /app/loud.txt) $VERSION; exec sleep 35000
END
swarm image build -t app:1 .
swarm service create --name app --stop-grace-period 0s app:1
swarm service logs --raw app

printf 'FROM base:1\nRUN cat /missing\n' | swarm image build - || echo "exit $?: a step has failed"

# The cache
swarm image build -t app:2 --build-arg VERSION=2 .
swarm service update --image app:2 app

# More contexts, and fewer layers
mkdir /tmp/build/notes
echo 'read me' >/tmp/build/notes/note
printf 'FROM base:1\nCOPY --from=notes note /\nRUN cat /note >/copy\n' | swarm image build --squash --build-context notes=/tmp/build/notes -

# Mounts and secrets
echo swordfish >/tmp/build/token
swarm image build --secret id=token,src=/tmp/build/token -f - . <<'END'
FROM base:1
RUN --mount=type=secret,id=token,required --mount=type=cache,target=/downloads <<EOF
echo "the token has $(wc -c </run/secrets/token) bytes"
echo package >/downloads/one
EOF
END

# Compose files
cat >compose.yaml <<'END'
services:
  web:
    build: {context: ., args: {VERSION: 3}}
    network_mode: none
    stop_grace_period: 0s
END
swarm stack deploy shop
swarm service logs --raw shop_web
swarm stack deploy shop

# Docker's client
eval "$(swarm docker-env)"
docker build -t app:3 .
swarm leave --force
