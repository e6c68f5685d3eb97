#!/bin/sh
# `twinrun COMMAND`: the programs for hosts without Kubernetes. The manual for them is docs/guides/without-kubernetes.md.
set -eu

print_usage() {
  cat <<'END'
usage: twinrun pki --dir DIRECTORY --node NAME... --quorum NAME...    make certificates
       twinrun quorum --listen HOST:PORT --store STORE ...            run the quorum, on a third computer
       twinrun agent --config FILE                                    run the agent of a host
       twinrun vault --config FILE                                    keep recovery points that other sites send
       twinrun vault help                                             test points, start guests from them, ...
       twinrun watchdog --config FILE                                 watch the hosts from a third computer, and notify people
       twinrun watchdog help                                          show incidents, acknowledge them, send a test message
       twinrun prober --listen HOST:PORT ...                          probe the services of guests; the operator starts it

Guests on Kubernetes: kubectl twinrun help
END
}

case ${1:-} in
  agent | pki | prober | quorum | vault | watchdog) exec sh "$(dirname "$(readlink -f "$0")")/start.sh" "$@" ;;
  help | --help | -h) print_usage ;;
  *)
    print_usage >&2
    exit 2
    ;;
esac
