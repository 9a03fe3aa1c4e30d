# Installs the program, and makes each machine a member of the cluster. Creates the cluster if no manager is a member.
- name: Set up the cluster
  hosts: managers:workers
  gather_facts: false
  any_errors_fatal: true # a manager that does not answer may have the cluster already
  vars:
    swarm: "{{ swarm_program }} --data-dir {{ swarm_data_dir }}"
    identity: "--name {{ inventory_hostname }} --advertise-addr {{ ansible_host }}"
    node_role: "{{ 'manager' if inventory_hostname in groups.managers else 'worker' }}"
    members: "{{ groups.managers | map('extract', hostvars) | selectattr('membership.stat.exists') | map(attribute='inventory_hostname') }}"
    first: "{{ (members + groups.managers) | first }}"
  tasks:
    - name: Install the program
      ansible.builtin.copy:
        src: "{{ swarm_source }}"
        dest: "{{ swarm_program }}"
        mode: "0755"
        force: false # `swarm upgrade` replaces the program of a running cluster

    - name: Check whether the machine is a member
      ansible.builtin.stat:
        path: "{{ swarm_data_dir }}/node.json"
      register: membership

    - name: Create the cluster
      when: inventory_hostname == first
      ansible.builtin.command:
        cmd: "{{ swarm }} init --default-network isolated {{ identity }}"
        creates: "{{ swarm_data_dir }}/node.json"

    - name: Join the cluster
      when: inventory_hostname != first and not membership.stat.exists
      block:
        - name: Create a token for this machine
          delegate_to: "{{ first }}"
          ansible.builtin.command: >-
            {{ hostvars[first].swarm_program }} --data-dir {{ hostvars[first].swarm_data_dir }}
            join-token --quiet --uses 1 --ttl 10m {{ node_role }}
          register: token
          changed_when: false
          no_log: true

        # Ansible may log the token of this task. The token is worthless after the join.
        - name: Join with the token
          ansible.builtin.command:
            cmd: "{{ swarm }} join --token-file - {{ identity }} {{ hostvars[first].ansible_host }}"
            stdin: "{{ token.stdout }}"
            creates: "{{ swarm_data_dir }}/node.json"
