---
# meta/argument_specs.yml describes each variable.
limpet_members: "{{ groups['limpet_members'] | default([]) }}"
limpet_witness: "{{ groups['limpet_witness'] | default([]) }}"

limpet_binary: ""
limpet_installer: "{{ limpet_binary | dirname or '.' }}/install.sh"
limpet_mirror: ""
limpet_version: ""

limpet_token: ""
limpet_flags: []
limpet_invite_flags: []
limpet_notify_url: ""
limpet_wait: 5m

limpet_k3s: false
limpet_k3s_token: ""
limpet_k3s_replace: ""

limpet_backup: ""
limpet_backup_public_key: ""
limpet_s3_access_key: ""
limpet_s3_secret_key: ""

limpet_restore: false
limpet_recovery_key: ""
