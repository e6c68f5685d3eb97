#!/bin/sh
# Stand-in for k3s's installer, which the lab serves as get.k3s.io. It installs k3s.sh, and a unit with the settings of k3s's own.
#
# usage: install.sh server|agent FLAG...      with INSTALL_K3S_VERSION, and the K3S_* and proxy variables of the service
set -eu
name=k3s
[ "$1" = server ] || name=k3s-agent
unit=/etc/systemd/system/$name.service

if [ "${INSTALL_K3S_SKIP_DOWNLOAD:-}" != true ]; then
  curl --silent --show-error --fail --output /usr/local/bin/k3s \
    "https://github.com/k3s-io/k3s/releases/download/$INSTALL_K3S_VERSION/k3s"
  chmod 755 /usr/local/bin/k3s
fi
ln -sf k3s /usr/local/bin/kubectl
sh -c export | cut -d' ' -f2- | grep -E '^K3S_|^(NO|HTTPS?)_PROXY|^(no|https?)_proxy' >"$unit.env" || true
cat >"$unit" <<END
[Unit]
Wants=network-online.target
After=network-online.target

[Service]
Type=notify
NotifyAccess=all
EnvironmentFile=$unit.env
ExecStart=/usr/local/bin/k3s$(printf " '%s'" "$@")
KillMode=process
Delegate=yes
TasksMax=infinity
TimeoutStartSec=0
Restart=always
RestartSec=5s

[Install]
WantedBy=multi-user.target
END
systemctl enable --quiet "$name"
systemctl daemon-reload
[ "${INSTALL_K3S_SKIP_START:-}" = true ] || systemctl restart "$name"
