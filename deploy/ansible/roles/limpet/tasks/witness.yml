---
# Each invite is different, and a new one restarts the witness. So only a witness without one gets it.
- name: Look for the witness's invite
  ansible.builtin.stat:
    path: /etc/limpet-witness/invite
    get_checksum: false
  register: limpet_stored_invite

- name: Report a new witness
  ansible.builtin.debug:
    msg: would invite and install the witness
  changed_when: true
  when: limpet_is_dry_run and not limpet_stored_invite.stat.exists

- name: Install, change or upgrade the witness
  when: limpet_stored_invite.stat.exists or not limpet_is_dry_run
  block:
    - name: Get an invite from a member
      ansible.builtin.include_tasks: run.yml
      vars:
        limpet_call:
          name: limpet witness invite
          argv: "{{ ['limpet', 'witness', 'invite'] + limpet_invite_flags }}"
          host: "{{ limpet_members[0] }}"
          is_secret: true
      when: not limpet_stored_invite.stat.exists

    - name: Run install.sh
      ansible.builtin.import_tasks: install.yml
      vars:
        limpet_install_flags: []
        limpet_install_variables: {}
        limpet_is_invited: "{{ not limpet_stored_invite.stat.exists }}"
