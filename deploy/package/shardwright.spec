# build.sh defines package_version, and staged: the directory with the finished contents of /usr.
%global __os_install_post %{nil}
%global _build_id_links none

Name: shardwright
Version: %{package_version}
Release: 1
Summary: Sharding proxy for MySQL and MariaDB
License: Apache-2.0
Requires(pre): /usr/sbin/useradd
Recommends: ca-certificates

%description
Shardwright presents many MySQL or MariaDB servers as one. This package has
the proxy, the metadata node, the resharding worker and shardctl.

%install
mkdir -p "%{buildroot}/etc/shardwright"
cp -a "%{staged}" "%{buildroot}/usr"
mv "%{buildroot}/usr/share/zsh/vendor-completions" "%{buildroot}/usr/share/zsh/site-functions"

%pre
getent passwd shardwright >/dev/null ||
  useradd --system --user-group --home-dir /var/lib/shardwright --shell /usr/sbin/nologin shardwright

%post
# Starts and restarts nothing: a cluster is upgraded one process at a time, metadata nodes first.
[ ! -d /run/systemd/system ] || systemctl daemon-reload

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
  systemctl disable --now shardwright-proxy shardwright-reshard-worker shardwright-meta
fi

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload

%files
%dir %attr(750, root, shardwright) /etc/shardwright
/usr/bin/*
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/*
/usr/share/bash-completion/completions/*
/usr/share/doc/shardwright
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*
