#!/bin/sh
# `twinrun COMMAND`: entry point for hosts without Kubernetes. See docs/guides/without-kubernetes.md.
set -eu

print_usage() {
  cat <<'END'
usage: twinrun pki --dir DIRECTORY --node NAME... --quorum NAME...    create certificates
       twinrun join --dir DIRECTORY [--service] INVITATION            obtain a certificate from another host's CA
       twinrun quorum --listen HOST:PORT --store STORE ...            run a quorum server
       twinrun pair status|force-sole|import --directory DIRECTORY    manage the pair store of two servers
       twinrun agent --config FILE [--check]                          run the agent of a host, or check that it can
       twinrun accept-content --vm NAME --node NAME                   declare a replica's restored volumes good
       twinrun vault --config FILE                                    store recovery points from other sites
       twinrun vault help                                             test recovery points, start VMs from them, ...
       twinrun watchdog --config FILE                                 monitor from a third host and send notifications
       twinrun watchdog help                                          list and acknowledge incidents, send a test alert
       twinrun prober --listen HOST:PORT ...                          probe services in VMs (started by the operator)

VMs on Kubernetes: kubectl twinrun help
END
}

case ${1:-} in
  accept-content | agent | join | pair | pki | prober | quorum | vault | watchdog)
    exec sh "$(dirname "$(readlink -f "$0")")/start.sh" "$@"
    ;;
  help | --help | -h) print_usage ;;
  *)
    print_usage >&2
    exit 2
    ;;
esac
