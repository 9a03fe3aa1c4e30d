# Deploys a stack through Docker's API. The first manager needs Docker's client, and the Python packages docker,
# jsondiff and PyYAML.
- name: Deploy the shop
  hosts: managers[0]
  gather_facts: false
  module_defaults:
    group/community.docker.docker:
      docker_host: "unix://{{ swarm_data_dir }}/docker.sock"
  tasks:
    - name: Store the key
      community.docker.docker_secret:
        name: api-key
        data: "{{ api_key }}"
        rolling_versions: true # a new value gets a new name, because the old secret is still in use
      register: key

    - name: Deploy the stack
      community.docker.docker_stack:
        name: shop
        prune: true
        detach: false
        compose:
          - services:
              web:
                image: nginx:1.27
                environment:
                  GREETING: "{{ greeting | default('hello') }}"
                secrets: [api-key]
                ports: ["8080:80"]
                deploy:
                  replicas: 2
            secrets:
              api-key: {external: true, name: "{{ key.secret_name }}"}
