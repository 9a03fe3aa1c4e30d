# Ends the cluster, and erases all its data, including volumes.
- name: Dissolve the cluster
  hosts: workers:managers
  gather_facts: false
  serial: 1
  tasks:
    - name: Leave the cluster
      ansible.builtin.command:
        cmd: "{{ swarm_program }} --data-dir {{ swarm_data_dir }} leave --force"
        removes: "{{ swarm_data_dir }}/node.json"
