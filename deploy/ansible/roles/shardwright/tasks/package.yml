# Running processes keep their old binary: the package restarts nothing.
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ _shardwright_package }}"
    dest: /var/cache/shardwright.deb
    mode: "0644"
  when: _shardwright_state.host.package != _shardwright_checksum

# The apt module would skip another build of the same version.
- name: Install the package
  ansible.builtin.command: dpkg --install /var/cache/shardwright.deb
  register: _shardwright_dpkg
  until: _shardwright_dpkg.rc == 0 or 'lock' not in _shardwright_dpkg.stderr
  retries: 30
  delay: 10
  changed_when: true
  when: not ansible_check_mode and _shardwright_state.host.package != _shardwright_checksum
