services:
  inventory-reconciliation-and-restocking-worker:
    image: registry.example/logistics/warehouse/inventory-reconciliation:2026.12.1-bookworm
    command: [worker]
    deploy: { replicas: 2 }
  sensors:
    image: registry.example/tools:1.8
    command: [worker]
    deploy: { mode: global }
  scanner:
    image: registry.example/tools:1.8
    command: [worker]
    volumes: ["scans:/data"]
    deploy:
      placement: { constraints: [node.labels.zone==warehouse] }
volumes:
  scans:
