---
limpet_is_first: "{{ inventory_hostname == limpet_members[0] }}"
limpet_restores: "{{ limpet_restore | bool and limpet_is_first }}"

limpet_bucket_variables:
  AWS_ACCESS_KEY_ID: "{{ limpet_s3_access_key }}"
  AWS_SECRET_ACCESS_KEY: "{{ limpet_s3_secret_key }}"

limpet_restore_variables: "{{ limpet_bucket_variables | combine({'LIMPET_RECOVERY_KEY': limpet_recovery_key}) }}"

limpet_member_variables:
  LIMPET_TOKEN: "{{ limpet_token }}"
  LIMPET_NOTIFY_URL: "{{ limpet_notify_url }}"
  K3S_TOKEN: "{{ limpet_k3s_token }}"

limpet_member_flags: >-
  {{ (['--bootstrap-expect', limpet_members | length] if limpet_members | length > 1 else [])
     + (['--expect-witness'] if limpet_witness else [])
     + (['--k3s'] if limpet_k3s | bool else [])
     + (['--restore-from', limpet_backup] if limpet_restores else []) }}

limpet_is_dry_run: "{{ limpet_probe is skipped }}"
limpet_dry_run_flags: "{{ ['--dry-run'] if limpet_is_dry_run else [] }}"
