# Running processes keep their old binary: the package restarts nothing.
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ sw_package }}"
    dest: /var/cache/shardwright.deb
    mode: "0644"
  when: sw_state.host.package != sw_checksum

# The apt module would skip another build of the same version.
- name: Install the package
  ansible.builtin.command: dpkg --install /var/cache/shardwright.deb
  register: sw_dpkg
  until: sw_dpkg.rc == 0 or 'lock' not in sw_dpkg.stderr
  retries: 30
  delay: 10
  changed_when: true
  when: sw_state.host.package != sw_checksum
