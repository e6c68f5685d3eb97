#!/bin/sh
# Runs a program of this folder with Node 24: `start.sh agent --config FILE` runs agent.ts. An npm package has no sources; there
# it runs the same program as package.ts compiled it.
#
# Node 24 is the one that npm installed for Twinrun, wherever npm put it; else that of the PATH, if it is new enough.
set -eu
program=$1
shift
root=$(cd "$(dirname "$0")/../.." && pwd -P)

is_new_enough() {
  [ -x "$1" ] && "$1" -e '
    const [major, minor] = process.versions.node.split(".").map(Number);
    process.exit(major === 24 ? Number(minor < 15) : Number(major < 24));' 2>/dev/null
}

# Beside the package when npm has installed it, in it in a checkout. Some npm unpack the binary without linking it.
find_node() {
  for candidate in "$root"/node_modules/.bin/node "$root"/node_modules/node-linux-*/bin/node \
    "$root"/../.bin/node "$root"/../node-linux-*/bin/node; do
    if [ -x "$candidate" ]; then
      echo "$candidate"
      return
    fi
  done
  candidate=$(command -v node || true)
  if [ "$candidate" != "" ] && is_new_enough "$candidate"; then
    echo "$candidate"
  fi
}

node=$(find_node)
if [ "$node" = "" ]; then
  echo "twinrun: there is no Node 24.15 or later: run npm ci --ignore-scripts in $root, or put a newer node on the PATH" >&2
  exit 1
fi
file=$root/src/main/$program.ts
if [ ! -e "$file" ]; then
  file=$root/dist/main/$program.js
fi
# The watchdog has little to do, so Node is told to save memory instead of time. Most is saved by --liftoff-only: Node strips types
# with WebAssembly, and would keep the memory in which it has optimized that code.
if [ "$program" = watchdog ]; then
  exec "$node" --optimize-for-size --max-semi-space-size=1 --v8-pool-size=1 --liftoff-only "$file" "$@"
fi
exec "$node" "$file" "$@"
