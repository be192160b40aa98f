- name: Remove the copy of the secrets that --check has used
  ansible.builtin.file: {path: "{{ _shardwright_secrets }}/.check", state: absent}
  delegate_to: localhost
  become: false
  vars: {ansible_become: false}
  changed_when: false
  check_mode: false
