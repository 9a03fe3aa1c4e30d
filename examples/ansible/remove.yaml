# Removes everything that shop.yaml has created.
- name: Remove the shop
  hosts: managers[0]
  gather_facts: false
  module_defaults:
    group/community.docker.docker:
      docker_host: "unix://{{ swarm_data_dir }}/docker.sock"
  tasks:
    - name: Remove the stack
      community.docker.docker_stack:
        name: shop
        state: absent
        detach: false

    - name: Remove all versions of the key
      community.docker.docker_secret:
        name: api-key
        rolling_versions: true
        state: absent
