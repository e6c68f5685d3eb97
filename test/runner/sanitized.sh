#!/usr/bin/env bash
# Runs a command whose tests preload the shim with AddressSanitizer and UndefinedBehaviorSanitizer.
# Any report fails it, also one from a process whose end no test notices.
set -euo pipefail
cd "$(dirname "$0")/../.."
shim=build/sanitized/twinrun-shim.so
make --silent $shim
reports=$(mktemp -d)
trap 'rm -r "$reports"' EXIT

TWINRUN_TEST_PRELOAD=$(gcc -print-file-name=libasan.so):$PWD/$shim
export TWINRUN_TEST_PRELOAD
# QEMU and Node leak at exit, and Node's C++ is not under test.
export ASAN_OPTIONS=log_path=$reports/report:handle_abort=1:detect_leaks=0:alloc_dealloc_mismatch=0:new_delete_type_mismatch=0
# GCC's second sanitizer writes only to stderr, which tests may discard. Its abort makes the first one log the stack.
export UBSAN_OPTIONS=log_path=$reports/report:abort_on_error=1

status=0
# With 32 bits of address randomization, a program can be loaded where GCC 12's AddressSanitizer has its heap.
# A container's seccomp profile may refuse to turn it off.
launcher=(setarch --addr-no-randomize)
"${launcher[@]}" true 2>/dev/null || launcher=(env)
"${launcher[@]}" "$@" || status=$?
# QEMU's coroutines cause warnings, which do not count.
if grep -rh -A 60 -E 'ERROR|runtime error' "$reports" >&2; then
  exit 1
fi
exit $status
