---
# Runs a command, also in check mode, and registers it as limpet_result. No secret reaches a command line or a log.
#
# limpet_call has these keys:
#   name       the command, for messages
#   argv       its words
#   variables  its environment; empty values are left out
#   host       the host that runs it, if that is another one
#   is_secret  its standard output must not be shown
#
# limpet_has_changed is an expression of limpet_result. It is evaluated only after a success.

- name: Run {{ limpet_call.name }}
  ansible.builtin.command:
    argv:
      - "{{ hostvars[limpet_host].ansible_facts.python.executable | default('python3') }}"
      - -c
      - "{{ lookup('ansible.builtin.file', 'run.py') }}"
    stdin: "{{ {'argv': limpet_call.argv, 'variables': limpet_call.variables | default({})} | to_json }}"
  vars:
    limpet_host: "{{ limpet_call.host | default(inventory_hostname) }}"
  delegate_to: "{{ limpet_host }}"
  check_mode: false
  no_log: true
  register: limpet_result
  changed_when: limpet_result.rc | default(1) == 0 and limpet_has_changed | default(false)
  failed_when: false # no_log would hide the reason, so the next task fails instead

- name: Stop if it has failed
  ansible.builtin.fail:
    msg: "{{ [limpet_call.name ~ ' has failed:'] + limpet_output + limpet_errors }}"
  vars:
    limpet_output: "{{ [] if limpet_call.is_secret | default(false) else limpet_result.stdout_lines | default([]) }}"
    limpet_errors: "{{ limpet_result.stderr_lines | default([]) or [limpet_result.msg | default('')] }}"
  when: limpet_result.rc | default(1) != 0

- name: Show its changes and warnings # noqa: no-handler
  ansible.builtin.debug:
    msg: "{{ limpet_output + limpet_result.stderr_lines }}"
  vars:
    limpet_output: "{{ [] if limpet_call.is_secret | default(false) else limpet_result.stdout_lines }}"
  when: limpet_result is changed or limpet_result.stderr != ''
