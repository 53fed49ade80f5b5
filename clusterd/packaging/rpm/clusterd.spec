# packaging/build stages the files and defines the macros staged and package_*.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: clusterd
Version: %{package_version}
Release: 1
Summary: %{package_summary}
License: Apache-2.0
Requires: nftables, ca-certificates
Requires(post): /usr/sbin/groupadd, coreutils
Recommends: git-core, kmod, procps, openssh-clients

%description
%{package_description}

%install
mkdir -p %{buildroot}
cp -a %{staged}/. %{buildroot}

%post
. ../functions.sh
create_group
take_over
# The argument counts the installed versions: 1 at the first installation.
if [ "$1" = 1 ] && command -v systemctl >/dev/null; then systemctl enable --quiet clusterd.service; fi
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    # Never clusterd-containers.service: its restart ends every container.
    if [ "$1" = 1 ]; then action=restart; else action=try-restart; fi
    systemctl "$action" clusterd.service || report_failed_start
fi

%preun
# The containers end too, since no program would be left to stop them. An upgrade stops nothing.
if [ "$1" = 0 ]; then
    if [ -d /run/systemd/system ]; then
        systemctl stop clusterd.service
        # Only an active unit runs its stop command.
        systemctl start clusterd-containers.service
        systemctl stop clusterd-containers.service
    fi
    systemctl disable --quiet clusterd.service || true
fi

%postun
. ../functions.sh
if [ "$1" = 0 ]; then
    remove_links
    if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
    report_kept_data
fi

%files
/usr/bin/*
/usr/lib/systemd/system/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
%doc /usr/share/man/man1/*
%doc /usr/share/doc/clusterd
%license /usr/share/licenses/clusterd
