---
- name: Ask another member to release the Node
  ansible.builtin.import_tasks: run.yml
  vars:
    limpet_call:
      name: limpet k3s add-node --replace
      argv: [limpet, k3s, add-node, --replace, "{{ ansible_facts.nodename | default(inventory_hostname) }}"]
      host: "{{ limpet_members | reject('eq', inventory_hostname) | first }}"
      is_secret: true # it prints the tokens
    limpet_has_changed: true
