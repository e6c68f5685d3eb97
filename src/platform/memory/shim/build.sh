#!/bin/sh
# Builds the preload shim, build/twinrun-shim.so. The file is replaced atomically, because QEMU may load it at any time.
set -eu
root=$(cd "$(dirname "$0")/../../../.." && pwd)
shim=$root/build/twinrun-shim.so
mkdir -p "$root/build"
trap 'rm -f "$shim.$$"' EXIT

# Debian 12's GCC does not know C23, but its Clang 19 does.
find_compiler() {
  for candidate in ${CC:-gcc clang-19}; do
    if "$candidate" -std=gnu23 -E -x c /dev/null >/dev/null 2>&1; then
      echo "$candidate"
      return
    fi
  done
  echo "The shim needs a C23 compiler: install GCC 14 or later (on Debian 12: clang-19), or name one in CC." >&2
  return 1
}
compiler=$(find_compiler)
# Only Clang has these warnings: about the pragma for GCC's analyzer, and about KVM's structs. GCC ignores the options.
warnings="-Wall -Wextra -Werror -Wno-unknown-warning-option -Wno-gnu-variable-sized-type-not-at-end"
# shellcheck disable=SC2086 # A list of words.
"$compiler" -std=gnu23 -shared -fPIC -O2 $warnings -o "$shim.$$" "$root"/src/platform/memory/shim/*.c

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
