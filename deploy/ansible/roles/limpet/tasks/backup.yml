---
# After a dry run of install.sh, the host may have no limpet yet, or one that cannot tell what would change.
- name: Report a backup that cannot be checked yet
  ansible.builtin.debug:
    msg: would enable and test the backup, after the changes above
  when: limpet_is_dry_run and limpet_result is changed

- name: Enable and test the backup
  ansible.builtin.include_tasks: run.yml
  vars:
    limpet_call:
      name: limpet backup enable
      argv: >-
        {{ ['limpet', 'backup', 'enable', '--backup-public-key', limpet_backup_public_key] + limpet_dry_run_flags
           + ['--', limpet_backup] }}
      variables: "{{ limpet_bucket_variables }}"
    limpet_has_changed: "{{ not limpet_result.stdout is search('(?m)^no change:') }}"
  when: not (limpet_is_dry_run and limpet_result is changed)
