# Labels a site and deploys a fleet. KUBECONFIG names the hub's kubeconfig. See docs/reference/fleet-kinds.md.
- name: Run the till in every store
  hosts: localhost
  gather_facts: false
  vars:
    soak: 10m
    state: present
  tasks:
    - name: Approve and label the site
      kubernetes.core.k8s:
        state: patched
        definition:
          apiVersion: swarm/v1
          kind: Site
          metadata: {name: berlin-7, labels: {kind: store, region: de}}
          spec: {approved: true}
    - name: Roll the fleet out
      kubernetes.core.k8s:
        state: "{{ state }}"
        wait: true
        wait_timeout: 3600
        wait_condition: "{{ {'type': 'Ready'} if state == 'present' else omit }}"
        definition:
          apiVersion: swarm/v1
          kind: Fleet
          metadata: {name: pos, namespace: default}
          spec:
            sites: kind==store
            waves: ["1", 10%, 100%]
            soak: "{{ soak }}"
            files:
              compose.yaml: "{{ lookup('file', 'compose.yaml') }}"
