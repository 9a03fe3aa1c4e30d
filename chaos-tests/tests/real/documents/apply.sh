# A scenario of ../documents.rs, which replaces its directory and addresses, and checks its output.

export SWARM_SYSTEMD=0 SWARM_DATA_DIR=/tmp/apply/a
mkdir -p /tmp/apply && cd /tmp/apply
swarm init --advertise-addr 127.0.0.1:2377
echo 'greeting = hello' > shop.conf
cat > shop.yaml <<'EOF'
Configs:
- Name: shop.conf
  File: shop.conf                     # beside this file
Services:
- Name: shop
  Mode: {Replicated: {Replicas: 2}}
  TaskTemplate:
    Runtime:
      Process:
        Command: [/bin/sh, -c, "cat $SWARM_CONFIGS_DIR/shop.conf; exec sleep 10000"]
        Configs: [shop.conf]
  UpdateConfig: {MonitorMs: 500}
EOF
swarm apply --set shop shop.yaml
swarm apply --set shop shop.yaml

# The file
swarm apply --print - <<'EOF'
Services:
- Name: web
  Mode: {Replicated: {Replicas: 3}}
  TaskTemplate:
    Runtime:
      Container:
        Image: nginx:1.27
        Program:
          Env: {TZ: UTC}
    HealthCheck:
      Check: {Http: {Path: /, Port: 80}}
      IntervalMs: 5000
    Resources:
      Limits: {MemoryBytes: 67108864}
    Ports:
    - {PublishedPort: 8080, TargetPort: 80, PublishMode: ingress}
EOF

sed 's/Command:/Comand:/' shop.yaml > typo.yaml
swarm apply typo.yaml || echo "exit $?: a typo"

# See it first
sed -i 's/Replicas: 2/Replicas: 3/' shop.yaml
swarm apply --dry-run --set shop shop.yaml
cp shop.yaml planned.yaml
planned=$(swarm apply --dry-run --format '{{.Apply}}' --set shop planned.yaml)
sed -i 's/Replicas: 3/Replicas: 30/' planned.yaml
$planned || echo "exit $?: not the planned file"

# What counts as a difference
echo 'greeting = good evening' > shop.conf
swarm apply --set shop shop.yaml
swarm service logs shop | grep evening

# Secrets
printf swordfish > door.txt
cat > door.yaml <<'EOF'
Secrets:
  door: {File: door.txt}
Services:
- Name: door
  Mode: {Replicated: {Replicas: 1}}
  TaskTemplate:
    Runtime:
      Process: {Command: [/bin/sh, -c, 'echo "$(wc -c <$SWARM_SECRETS_DIR/door) bytes"; exec sleep 10000'], Secrets: [door]}
  UpdateConfig: {MonitorMs: 500}
EOF
swarm apply --set door door.yaml
swarm apply --set door door.yaml
printf goldfish > door.txt
swarm apply --dry-run --set door door.yaml
swarm apply --set door door.yaml
swarm service logs --raw door | grep '8 bytes'

# Sets
swarm service create --detach --name mine --runtime process -- /bin/sleep 10000
echo 'Services: []' | swarm apply --set shop --prune -
swarm service ls

# All or nothing
swarm leave --force
