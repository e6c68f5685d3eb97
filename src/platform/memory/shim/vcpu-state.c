/*
 * Refreshes QEMU's copy of a vCPU's state under KVM, so that a checkpoint has all pending interrupts.
 *
 * QEMU reads the state for a save, and does not read it again before the vCPU has run. But KVM's local APIC accepts interrupts at
 * any time. If a vCPU's thread gets no CPU time between two checkpoints, the second would have a completed request or a sent IPI in
 * its memory, without the interrupt. After a failover the guest would wait for it forever. So a checkpoint fails if such a
 * copy cannot be refreshed.
 */
#include <stdio.h>
#include "shim.h"

enum { KVM_PUT_RUNTIME_STATE = 1, VCPUS_MAX = 4096 };

QEMU_SYMBOL extern void *qemu_get_cpu(int index);
QEMU_SYMBOL extern void run_on_cpu(void *vcpu, void (*run)(void *vcpu, void *context), void *context);
QEMU_SYMBOL extern void cpu_synchronize_state(void *vcpu);
/* Older versions have no `error`. */
QEMU_SYMBOL extern int kvm_arch_put_registers(void *vcpu, int level, void **error);
QEMU_SYMBOL extern int kvm_arch_get_registers(void *vcpu, void **error);

/* QEMU reads and writes a vCPU's registers in that vCPU's thread. */
static thread_local bool has_copy;
static int copies_count;

void record_vcpu_copy(bool is_copied) {
  __atomic_add_fetch(&copies_count, is_copied - has_copy, __ATOMIC_SEQ_CST);
  has_copy = is_copied;
}

struct refresh {
  int stale_count;
  bool has_failed;
};

/* QEMU may have changed its copy, so that is written first, as it would be before the vCPU runs. This leaves the APIC alone. */
static void refresh_vcpu(void *vcpu, void *context) {
  struct refresh *refresh = context;
  bool is_stale = has_copy;
  cpu_synchronize_state(vcpu); /* Spares the save a second visit to a vCPU without a copy. */
  if (is_stale
      && (kvm_arch_put_registers(vcpu, KVM_PUT_RUNTIME_STATE, nullptr) != 0 || kvm_arch_get_registers(vcpu, nullptr) != 0)) {
    fputs("twinrun: KVM refused access to a vCPU's registers: check the host's kernel log\n", stderr);
    record_vcpu_copy(true); /* QEMU would use its old copy for the next checkpoint too. */
    refresh->has_failed = true;
  }
  refresh->stale_count -= is_stale;
}

static const char *find_missing_symbol(void) {
  return !qemu_get_cpu             ? "qemu_get_cpu"
         : !run_on_cpu             ? "run_on_cpu"
         : !cpu_synchronize_state  ? "cpu_synchronize_state"
         : !kvm_arch_put_registers ? "kvm_arch_put_registers"
         : !kvm_arch_get_registers ? "kvm_arch_get_registers"
                                   : nullptr;
}

bool refresh_vcpu_states(void) {
  struct refresh refresh = { .stale_count = __atomic_load_n(&copies_count, __ATOMIC_SEQ_CST) };
  const char *missing = find_missing_symbol();
  if (refresh.stale_count > 0 && missing != nullptr) {
    fprintf(stderr,
            "twinrun: QEMU does not export %s, so a vCPU's registers are outdated: use a QEMU that was built with modules\n",
            missing);
    return false;
  }
  for (int index = 0; refresh.stale_count > 0 && index < VCPUS_MAX; index++) {
    void *vcpu = qemu_get_cpu(index); /* Hot-plugging can leave gaps. */
    if (vcpu != nullptr) {
      run_on_cpu(vcpu, refresh_vcpu, &refresh);
    }
  }
  return !refresh.has_failed;
}
