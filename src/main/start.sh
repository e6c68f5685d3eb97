#!/bin/sh
# Launcher for the programs in this folder: `start.sh agent --config FILE` runs agent.ts with Node 26. In the npm package it runs
# the JavaScript that package.ts compiled.
#
# It prefers the Node that npm installed for Twinrun, and falls back to a recent enough Node on the PATH.
set -eu
program=$1
shift
root=$(cd "$(dirname "$0")/../.." && pwd -P)

is_new_enough() {
  [ -x "$1" ] && "$1" -e '
    const [major, minor] = process.versions.node.split(".").map(Number);
    process.exit(major === 26 ? Number(minor < 15) : Number(major < 26));' 2>/dev/null
}

# Node is inside a checkout, but next to an installed package. Some npm versions unpack the binary without linking it.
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
  echo "twinrun: Node 26.15 or later was not found: run npm ci --ignore-scripts in $root, or put a newer node on the PATH" >&2
  exit 1
fi
# Node needs libatomic, which a minimal Debian lacks. A host's own copy is preferred, because it gets the host's updates.
if ! "$node" --version >/dev/null 2>&1; then
  export LD_LIBRARY_PATH="$root/build/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
fi
file=$root/src/main/$program.ts
if [ ! -e "$file" ]; then
  file=$root/dist/main/$program.js
fi
# The watchdog is mostly idle, so optimize for memory. --liftoff-only saves the most: Node strips types with WebAssembly, and
# would retain the memory used to optimize that code.
if [ "$program" = watchdog ]; then
  exec "$node" --optimize-for-size --max-semi-space-size=1 --v8-pool-size=1 --liftoff-only "$file" "$@"
fi
exec "$node" "$file" "$@"
