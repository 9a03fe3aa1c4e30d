services:
  web:
    image: nginx:1.27
    command: [nginx]
    x-routes: [shop.example.org]
    ports: ["8080:80"]
    configs: [{ source: nginx, target: /etc/nginx.conf }]
    deploy:
      replicas: 3
      resources: { reservations: { cpus: "0.1", memory: 128m }, limits: { memory: 256m } }
  api:
    image: registry.example/shop/api:2.4.1
    command: [api]
    x-routes: ["shop.example.org/api:9000"]
    environment: { DATABASE_URL: "postgres://shop:value-of-a-variable@db/shop", LOG_FORMAT: json }
    secrets: [db-password]
    deploy:
      replicas: 4
      labels: { team: checkout }
      update_config: { delay: 6h, monitor: 1s }
      resources: { reservations: { cpus: "0.2", memory: 512m }, limits: { cpus: "1", memory: 1g } }
  payments:
    image: registry.example/shop/payments:3.2.0
    command: [payments]
    secrets: [db-password]
  db:
    image: postgres:17
    command: [postgres]
    secrets: [db-password]
    volumes: ["orders:/data"]
    deploy:
      placement: { constraints: [node.hostname==rack-1] }
      resources: { reservations: { cpus: "0.3", memory: 1g } }
  cache:
    image: redis:7.4
    command: [redis-server]
volumes:
  orders:
secrets:
  db-password: { external: true }
configs:
  nginx: { content: "server { listen 80; } # content-of-a-config" }
