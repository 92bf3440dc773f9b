---
# Installs, changes or upgrades one cluster. docs/ansible.md has example inventories.
- name: Set up limpet
  hosts: ~limpet_(members|witness)$
  become: true
  gather_subset: [min]
  roles:
    - limpet
