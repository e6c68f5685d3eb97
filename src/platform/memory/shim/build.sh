#!/bin/sh
# Builds the preload shim, build/twinrun-shim.so. The file is replaced atomically, because QEMU may load it at any time.
set -eu
root=$(cd "$(dirname "$0")/../../../.." && pwd)
shim=$root/build/twinrun-shim.so
mkdir -p "$root/build"
trap 'rm -f "$shim.$$"' EXIT
# gnu2x is C23 under a name that Debian 12's GCC also knows.
gcc -std=gnu2x -shared -fPIC -O2 -Wall -Wextra -Werror -o "$shim.$$" "$root"/src/platform/memory/shim/*.c

# The shim runs with the glibc of KubeVirt's launcher image, and QEMU does not start if that lacks a version. RHEL 8 has 2.28.
minor_max=28
needs=$(readelf --wide --dyn-syms --version-info "$shim.$$")
too_new=$(echo "$needs" | grep -o '[^ (]*GLIBC_[^ )]*' | awk -F 'GLIBC_2[.]' -v max=$minor_max 'NF < 2 || int($2) > max' |
  sort -u)
if [ "$too_new" != "" ]; then
  printf 'The shim must load with glibc 2.%s, but needs:\n%s\nUse syscall() or an older function.\n' $minor_max "$too_new" >&2
  exit 1
fi
mv "$shim.$$" "$shim"
