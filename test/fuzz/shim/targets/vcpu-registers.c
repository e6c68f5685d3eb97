/* KVM's answers and QEMU's symbols: no checkpoint is taken with a copy of a vCPU's registers from before an interrupt. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include "driver.h"

/* The shim tests a symbol's address, so a pointer of the same name lets each seed choose whether it exists. */
#define kvm_arch_get_registers (*get_registers)
static FILE *qemu_log;
#undef stderr
#define stderr qemu_log
#include "vcpu-state.c"

static struct {
  bool has_copy;
  uint32_t interrupts_count, copied_interrupts_count;
} vcpu;
static bool is_put_refused, is_get_refused;

void *qemu_get_cpu(int index) {
  return index == 0 ? &vcpu : nullptr;
}

void run_on_cpu(void *target, void (*run)(void *vcpu, void *context), void *context) {
  run(target, context);
}

static void copy_registers(void) {
  record_vcpu_copy(true);
  vcpu.copied_interrupts_count = vcpu.interrupts_count;
}

void cpu_synchronize_state(void *target) {
  if (!vcpu.has_copy) {
    copy_registers();
    vcpu.has_copy = true;
  }
}

/* The general registers come first, so the shim has seen their ioctl even if a later one fails. */
int kvm_arch_put_registers(void *target, int level, void **error) {
  record_vcpu_copy(false);
  return is_put_refused ? -EIO : 0;
}

static int read_from_kvm(void *target, void **error) {
  if (!is_get_refused) {
    copy_registers();
  }
  return is_get_refused ? -EIO : 0;
}
int (*get_registers)(void *target, void **error);

/* As QEMU's monitor does. Returns false if the shim refuses the checkpoint. */
static bool save_vcpu(void) {
  CHECK(open64("/nonexistent/state.fifo", O_WRONLY) == -1);
  if (errno == ENOTRECOVERABLE) {
    return false;
  }
  cpu_synchronize_state(&vcpu);
  CHECK(vcpu.copied_interrupts_count == vcpu.interrupts_count);
  return true;
}

bool fuzz(void) {
  start_shim((char *[]){ nullptr });
  get_registers = draw(4) ? read_from_kvm : nullptr;
  char log[4096] = "";
  qemu_log = fmemopen(log, sizeof log - 1, "w");
  bool has_refreshed = false;
  for (int step = 0; step < 20; step++) {
    if (draw(2)) {
      record_vcpu_copy(vcpu.has_copy = false); /* The vCPU runs. */
    }
    vcpu.interrupts_count++;
    is_put_refused = draw(6) == 0;
    is_get_refused = draw(6) == 0;
    bool is_stale = vcpu.has_copy, is_saved = save_vcpu();
    fflush(qemu_log);
    CHECK(is_saved == !(is_stale && (!get_registers || is_put_refused || is_get_refused)));
    CHECK(is_saved || strstr(log, get_registers ? "KVM" : "get_registers") != nullptr);
    has_refreshed |= is_stale && is_saved;
  }
  return has_refreshed;
}
