---
# The role has no order of hosts: install.sh waits for the cluster's turn before it restarts a service.

- name: Check the variables
  ansible.builtin.import_tasks: check.yml

# ansible_check_mode is true only with --check, and not with the keyword check_mode of a play.
- name: Find out whether this is check mode
  ansible.builtin.command:
    argv: ["true"]
  register: limpet_probe
  changed_when: false

- name: Let the new machine take over the Node of a lost k3s server
  ansible.builtin.include_tasks: replace.yml
  when: inventory_hostname == limpet_k3s_replace and not limpet_is_dry_run

- name: Set up the members
  ansible.builtin.include_tasks: install.yml
  vars:
    limpet_install_flags: "{{ limpet_member_flags }}"
    limpet_install_variables: "{{ limpet_member_variables | combine(limpet_restore_variables if limpet_restores else {}) }}"
    limpet_is_invited: false
  when: inventory_hostname in limpet_members

- name: Set up the witness
  ansible.builtin.include_tasks: witness.yml
  when: inventory_hostname in limpet_witness

- name: Wait until the cluster is complete
  ansible.builtin.include_tasks: run.yml
  vars:
    limpet_call:
      name: limpet status --wait
      argv: [limpet, status, --wait, "{{ limpet_wait }}"]
      host: "{{ inventory_hostname if inventory_hostname in limpet_members else limpet_members[0] }}"
  when: not limpet_is_dry_run

- name: Set up the backup
  ansible.builtin.include_tasks: backup.yml
  when: limpet_backup is truthy and limpet_is_first
