#!/bin/sh
# Shell completion for `kubectl twinrun`. kubectl passes the words after `twinrun`; the last one may be incomplete.
set -eu
exec sh "$(dirname "$(readlink -f "$0")")/start.sh" kubectl-twinrun __complete "$@"
