#!/bin/sh
# Builds the preload shim into build/twinrun-shim.so (what `make` does as well). It is there whole or not at all, because a QEMU may
# load it at any moment.
set -eu
root=$(cd "$(dirname "$0")/../../../.." && pwd)
shim=$root/build/twinrun-shim.so
mkdir -p "$root/build"
gcc -shared -fPIC -O2 -Wall -Wextra -Werror -o "$shim.$$" "$root"/src/platform/memory/shim/*.c
mv "$shim.$$" "$shim"
