# For `cargo xtask package`, which lays the files out, and defines chronik_version and chronik_tree.

# Not stripped: backtraces and profiles need the symbols.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w9.zstdio

Name: chronik
Version: %{chronik_version}
Release: 1
Summary: Kafka-protocol broker whose acknowledged records are on the disk
License: Apache-2.0
Requires(post): /usr/sbin/groupadd, /usr/sbin/useradd, /usr/bin/getent, /usr/bin/install

%description
Chronik serves Apache Kafka's clients, alone or as a cluster. It runs on any
current Linux, and is fastest with io_uring. This package has the broker
(chronik-server) with its systemd unit, the command for daily work (chronik),
a load generator (chronik-bench), and a tool for log files (chronik-log).

%install
cp -R '%{chronik_tree}' '%{buildroot}/usr'
install -D '%{_sourcedir}/chronik.toml' '%{buildroot}/etc/chronik/chronik.toml'

%files
%defattr(644, root, root, 755)
%attr(755, root, root) /usr/bin/*
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/*
/usr/share/bash-completion/completions/*
/usr/share/chronik
/usr/share/doc/chronik
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*
%dir /etc/chronik
%config(noreplace) /etc/chronik/chronik.toml

# The scripts are those of the .deb. rpm passes the number of versions that will be installed, which the first lines
# turn into dpkg's arguments.

%post
if [ "$1" = 1 ]; then set -- configure; else set -- configure earlier; fi
%include %{_sourcedir}/debian/postinst

%preun
[ "$1" = 0 ] || exit 0
set -- remove
%include %{_sourcedir}/debian/prerm

%postun
[ "$1" = 0 ] || exit 0
# rpm has renamed the settings if they were edited. The next installation must find them, as it finds the data.
if [ -f /etc/chronik/chronik.toml.rpmsave ]; then
    mv /etc/chronik/chronik.toml.rpmsave /etc/chronik/chronik.toml
    echo "The edited settings stay in /etc/chronik/chronik.toml."
fi
set -- remove
%include %{_sourcedir}/debian/postrm
