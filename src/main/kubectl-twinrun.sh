#!/bin/sh
# Entry point of the kubectl plugin. npm, krew or the user links it into the PATH as kubectl-twinrun.
set -eu
exec sh "$(dirname "$(readlink -f "$0")")/start.sh" kubectl-twinrun "$@"
