---
# These are the faults that neither meta/argument_specs.yml nor limpet can see.
- name: Check that the variables fit together
  ansible.builtin.fail:
    msg: "{{ limpet_faults | selectattr('if') | map(attribute='say') | join(' ') }} Nothing was changed."
  when: limpet_faults | selectattr('if') | list is truthy
  vars:
    limpet_is_member: "{{ inventory_hostname in limpet_members }}"
    limpet_faults:
      - if: "{{ [limpet_members, limpet_witness, limpet_flags, limpet_invite_flags] | select('string') | list }}"
        say: limpet_members, limpet_witness, limpet_flags and limpet_invite_flags must be lists.
      - if: "{{ not limpet_members }}"
        say: Put at least one host into the group limpet_members.
      - if: "{{ limpet_is_member == (inventory_hostname in limpet_witness) }}"
        say: This host must be in exactly one of the groups limpet_members and limpet_witness.
      - if: "{{ not limpet_binary and not limpet_mirror }}"
        say: Set limpet_binary, or limpet_mirror and limpet_version.
      - if: "{{ limpet_mirror is truthy and not limpet_version }}"
        say: Set limpet_version to a release on limpet_mirror.
      - if: "{{ limpet_is_member and not limpet_token }}"
        say: Set limpet_token to the output of limpet token generate, or of limpet token show on an existing member.
      - if: "{{ limpet_is_member and limpet_backup is truthy and not limpet_backup_public_key }}"
        say: Set limpet_backup_public_key to the public key from limpet backup key.
      - if: "{{ limpet_is_member and limpet_restore | bool and not limpet_backup }}"
        say: Set limpet_backup to the backup that limpet_restore is to restore.
      - if: "{{ limpet_k3s_replace is truthy and (limpet_k3s_replace not in limpet_members or limpet_members | length < 2) }}"
        say: limpet_k3s_replace must name one of several members. For the only member, set limpet_restore instead.
