# Objects with settings that the cluster stores in another form than Ansible sends them. As against dockerd, each task
# makes a change in the first run, and none in the second.
- hosts: managers[0]
  gather_facts: false
  module_defaults:
    group/community.docker.docker:
      docker_host: "unix://{{ swarm_data_dir }}/docker.sock"
    community.docker.docker_container:
      image: nginx:1.27
      stop_timeout: 0
  tasks:
    - community.docker.docker_node:
        hostname: "{{ inventory_hostname }}"
        labels: {zone: a}

    - community.docker.docker_image:
        name: built:1
        source: build
        build: {path: "{{ inventory_dir }}/image", pull: false}

    - community.docker.docker_image_tag:
        name: built:1
        repository: ["moving:1"]

    - community.docker.docker_image_export:
        names: ["built:1"]
        path: "{{ inventory_dir }}/built.tar"

    - community.docker.docker_network:
        name: front
        ipam_config: [{subnet: 172.30.0.0/24, gateway: 172.30.0.1}]
        labels: {a: b}

    - community.docker.docker_network:
        name: back
        driver: overlay
        attachable: true

    - community.docker.docker_volume:
        name: pages
        labels: {a: b}
        recreate: options-changed

    - community.docker.docker_secret:
        name: key
        data: one

    - community.docker.docker_config:
        name: page
        data: hello
        template_driver: golang

    - community.docker.docker_container:
        name: spellings
        capabilities: [net_admin, CAP_SYS_TIME]
        cap_drop: [mknod]
        stop_signal: TERM
        etc_hosts: {node: host-gateway}
        published_ports: ["0.0.0.0:8081:80", "127.0.0.1:8082:81"]
        healthcheck: {test: exit 0}
        comparisons: {"*": strict}

    - community.docker.docker_container:
        name: member
        cpus: 0.5005
        cpu_shares: 1
        memory: 64M
        restart_policy: always
        networks: [{name: front, aliases: [www], ipv4_address: 172.30.0.9}]
        volumes: ["pages:/pages:ro", /unnamed]
        mounts: [{type: tmpfs, target: /cache, tmpfs_size: 1M}]

    - community.docker.docker_compose_v2:
        project_name: project
        definition:
          services:
            web: {image: "nginx:1.27", ports: ["8083:80"], volumes: ["data:/data"]}
          volumes: {data: {}}

    - community.docker.docker_swarm_service:
        name: settings
        image: nginx:1.27
        env: {B: "1", A: "2"}
        cap_add: [NET_ADMIN]
        networks: [{name: back, aliases: [b, a]}]
        secrets: [{secret_name: key}]
        configs: [{config_name: page, filename: /page}]
        mounts: [{type: volume, source: pages, target: /pages}]
        limits: {cpus: 0.5, memory: 64M}
        restart_config: {condition: on-failure, delay: 2s, max_attempts: 3}
        update_config: {parallelism: 2, order: start-first, max_failure_ratio: 0.1}
        placement: {constraints: ["node.labels.zone == a"]}
        healthcheck: {test: exit 0, interval: 5s}

    - community.docker.docker_swarm_service:
        name: chosen-port
        image: nginx:1.27
        publish: [{target_port: 80}]

    - community.docker.docker_swarm_service:
        name: resolved
        image: moving:1
        resolve_image: true
      tags: [resolved]
