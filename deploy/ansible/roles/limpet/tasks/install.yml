---
# Runs install.sh with limpet_install_flags and limpet_install_variables. With limpet_is_invited, the output in
# limpet_result is an invite.
# A dry run needs the files, too. They are removed again, so they do not count as a change.

- name: Run install.sh from a temporary directory
  check_mode: false
  diff: false
  block:
    - name: Create a temporary directory
      ansible.builtin.tempfile:
        state: directory
        prefix: limpet-ansible.
      register: limpet_directory
      changed_when: false

    # The next task then transfers the program only if it differs. A new host has none.
    - name: Begin with the installed program
      ansible.builtin.command:
        argv: [cp, /usr/local/bin/limpet, "{{ limpet_directory.path }}/limpet"]
        removes: /usr/local/bin/limpet
      changed_when: false
      when: not limpet_mirror

    - name: Copy install.sh and limpet
      ansible.builtin.copy:
        src: "{{ item.value }}"
        dest: "{{ limpet_directory.path }}/{{ item.key }}"
        mode: "0700"
      loop: "{{ {'install.sh': limpet_installer, 'limpet': limpet_binary} | dict2items }}"
      loop_control:
        label: "{{ item.value }}"
      changed_when: false
      when: not limpet_mirror

    - name: Download install.sh
      ansible.builtin.get_url:
        url: "{{ limpet_mirror }}/{{ limpet_version }}/install.sh"
        dest: "{{ limpet_directory.path }}/install.sh"
        mode: "0700"
      changed_when: false
      when: limpet_mirror is truthy

    - name: Copy the invite
      ansible.builtin.copy:
        content: "{{ limpet_result.stdout }}\n"
        dest: "{{ limpet_directory.path }}/invite"
        mode: "0600"
      no_log: true
      changed_when: false
      when: limpet_is_invited

    - name: Install, change or upgrade
      ansible.builtin.import_tasks: run.yml
      vars:
        limpet_call:
          name: install.sh
          argv: >-
            {{ ['sh', limpet_directory.path ~ '/install.sh'] + limpet_dry_run_flags
               + (['--witness', limpet_directory.path ~ '/invite'] if limpet_is_invited else [])
               + limpet_install_flags + limpet_flags }}
          variables: "{{ limpet_install_variables | combine(limpet_mirror_variables if limpet_mirror else {}) }}"
        limpet_mirror_variables:
          INSTALL_LIMPET_MIRROR: "{{ limpet_mirror }}"
          INSTALL_LIMPET_VERSION: "{{ limpet_version }}"
        limpet_has_changed: >-
          {{ '[INFO]  would ' in limpet_result.stdout if limpet_is_dry_run
             else '[INFO]  no change:' not in limpet_result.stdout }}
  always:
    - name: Remove the temporary directory
      ansible.builtin.file:
        path: "{{ limpet_directory.path }}"
        state: absent
      changed_when: false
      when: limpet_directory.path is defined
