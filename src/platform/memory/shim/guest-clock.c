/*
 * Guest clock compensation: checkpoints and takeovers cause no lost time, backward step or drift.
 *
 * When the guest pauses, QEMU stops its virtual clock (HPET, PM timer, PIT and an emulated TSC). Under KVM it also resets
 * kvmclock on resume to the value read during the pause. At a dozen checkpoints per second the guest would lose a fifth of its
 * time.
 *
 * The virtual clock is the host clock plus an offset. After a checkpoint the previous offset is restored exactly, so no
 * measurement error accumulates. QEMU calls on_state_change after it restarts its clocks, but before device handlers and vCPUs
 * run, so the guest never sees the uncorrected time. Under KVM the kernel's clocks continue during a checkpoint: the shim only
 * suppresses the reset of kvmclock, and has QEMU save its value from the start of the pause.
 *
 * After a takeover every clock is advanced by the time since `state_taken_at`, the capture time of the loaded state on this
 * host's clock. set_tsc is needed because KVM ignores a restored TSC that is within a second of its own.
 *
 * Pauses caused by a user or a disk error are not compensated. Compensation is capped at COMPENSATION_NS_MAX, because
 * timekeeping in Linux before 6.10 supports only jumps of less than ten minutes.
 *
 * Only symbols that QEMU exports to its modules are used. The offsets in `timers_state` are located by value. Without a unique
 * match nothing is written, and `clock` is set to CLOCK_UNCOMPENSATED.
 */
#include "shim.h"
#ifndef __x86_64__
/* Only x86 clocks are supported. */
void init_clock_compensation(void) {
  shared->clock = CLOCK_UNCOMPENSATED;
}
#else
#include <limits.h>
#include <linux/kvm.h>
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define COMPENSATION_NS_MAX 300000000000ll
enum { STATE_WORDS = 12, TOLERANCE = 100000, MSR_TSC = 0x10 };

QEMU_SYMBOL extern int64_t timers_state[STATE_WORDS];
QEMU_SYMBOL extern const char RunState_lookup[];
QEMU_SYMBOL extern const char *qapi_enum_lookup(const void *lookup, int value);
QEMU_SYMBOL extern int64_t cpu_get_clock(void);
QEMU_SYMBOL extern int64_t cpu_get_ticks(void);
QEMU_SYMBOL extern void *qemu_add_vm_change_state_handler_prio(void (*callback)(void *, bool, int), void *opaque, int priority);

struct clock {
  int64_t *offset, saved;
};
static struct clock time_clock, tick_clock;
static struct {
  int64_t ns, ticks;
} started;
static bool is_own_pause;           /* The guest was paused by a checkpoint or by the engine. */
static enum { SET, SKIP } kvmclock; /* Whether QEMU's KVM_SET_CLOCK is applied. */
static int64_t kvmclock_lost;
static uint64_t kvmclock_at_stop;
static bool is_tsc_set;

static int64_t read_ns(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000ll + now.tv_nsec;
}

static int64_t read_ticks(void) {
  return (int64_t)__builtin_ia32_rdtsc();
}

/* Returns the time since `state_taken_at`, as far as it is compensated. */
static int64_t measure_outage_ns(void) {
  int64_t lost = (int64_t)((uint64_t)read_ns() - shared->state_taken_at);
  return lost < 0 ? 0 : lost < COMPENSATION_NS_MAX ? lost : COMPENSATION_NS_MAX;
}

/* Finds the only word that equals the guest clock minus the host clock. Both clocks must be running. */
static int64_t *find_offset(int64_t (*read_guest)(void), int64_t (*read_host)(void)) {
  int64_t *found = nullptr, before = read_host(), guest = read_guest(), after = read_host();
  for (int64_t *word = timers_state; word < timers_state + STATE_WORDS; word++) {
    if (*word >= guest - after - TOLERANCE && *word <= guest - before + TOLERANCE) {
      if (found != nullptr) {
        return nullptr;
      }
      found = word;
    }
  }
  return found;
}

static void advance_clocks(int64_t ns) {
  double ticks_per_ns = (double)(read_ticks() - started.ticks) / (double)(read_ns() - started.ns);
  *time_clock.offset += ns;
  *tick_clock.offset += (int64_t)((double)ns * ticks_per_ns);
}

static bool find_offsets(void) {
  if (time_clock.offset == nullptr) {
    time_clock.offset = find_offset(cpu_get_clock, read_ns);
    tick_clock.offset = find_offset(cpu_get_ticks, read_ticks);
  }
  return time_clock.offset != nullptr && tick_clock.offset != nullptr;
}

static void on_resume(void) {
  int64_t lost = time_clock.saved - *time_clock.offset;
  if (shared->state_taken_at != 0) {
    kvmclock_lost = measure_outage_ns();
    advance_clocks(kvmclock_lost);
  } else if (is_own_pause && lost > COMPENSATION_NS_MAX) {
    kvmclock_lost = COMPENSATION_NS_MAX;
    advance_clocks(COMPENSATION_NS_MAX);
  } else if (is_own_pause) {
    kvmclock = SKIP;
    *time_clock.offset = time_clock.saved;
    *tick_clock.offset = tick_clock.saved;
  }
  time_clock.saved = *time_clock.offset;
  tick_clock.saved = *tick_clock.offset;
}

/* In QEMU's main thread, under its big lock. */
static void on_state_change(void *opaque, bool running, int state) {
  (void)opaque;
  if (!running) {
    is_own_pause = shared->own_stop || strcmp(qapi_enum_lookup(RunState_lookup, state), "save-vm") == 0;
    return;
  }
  kvmclock = SET;
  kvmclock_lost = 0;
  if (find_offsets()) {
    on_resume();
  } else {
    shared->clock = CLOCK_UNCOMPENSATED;
  }
  is_own_pause = false;
  shared->state_taken_at = 0;
}

void init_clock_compensation(void) {
  if (!timers_state || !RunState_lookup || !qapi_enum_lookup || !cpu_get_clock || !cpu_get_ticks
      || !qemu_add_vm_change_state_handler_prio) {
    shared->clock = CLOCK_UNCOMPENSATED;
    return;
  }
  shared->clock = CLOCK_COMPENSATED;
  started.ns = read_ns();
  started.ticks = read_ticks();
  qemu_add_vm_change_state_handler_prio(on_state_change, nullptr, INT_MIN);
}

/* ---- KVM ---- */

static int raw_ioctl(int fd, unsigned long request, void *argument) {
  return (int)syscall(SYS_ioctl, fd, request, argument);
}

/* Sets KVM's TSC to the value that QEMU is about to restore, so that all vCPUs get the same offset. */
static void set_tsc(int vcpu, uint64_t desired) {
  struct {
    struct kvm_msrs head;
    struct kvm_msr_entry entry;
  } current = { .head.nmsrs = 1, .entry.index = MSR_TSC };
  uint64_t offset;
  struct kvm_device_attr attribute = { .group = KVM_VCPU_TSC_CTRL, .attr = KVM_VCPU_TSC_OFFSET, .addr = (uintptr_t)&offset };
  if (raw_ioctl(vcpu, KVM_GET_DEVICE_ATTR, &attribute) == 0 && raw_ioctl(vcpu, KVM_GET_MSRS, &current) == 1) {
    offset += desired - current.entry.data;
    raw_ioctl(vcpu, KVM_SET_DEVICE_ATTR, &attribute);
  }
}

static void advance_tsc(int vcpu, struct kvm_msrs *msrs) {
  for (struct kvm_msr_entry *entry = msrs->entries; entry < msrs->entries + msrs->nmsrs; entry++) {
    if (entry->index == MSR_TSC) {
      int64_t khz = raw_ioctl(vcpu, KVM_GET_TSC_KHZ, nullptr), lost = measure_outage_ns();
      entry->data += khz > 0 ? (uint64_t)(lost / 1000 * khz / 1000) : 0;
      if (!is_tsc_set) {
        set_tsc(vcpu, entry->data);
        is_tsc_set = true;
      }
    }
  }
}

static int get_kvmclock(int fd, struct kvm_clock_data *data) {
  int result = raw_ioctl(fd, KVM_GET_CLOCK, data);
  if (result >= 0 && is_own_pause) {
    data->clock = kvmclock_at_stop;
  } else if (result >= 0) {
    kvmclock_at_stop = data->clock;
  }
  return result;
}

static int set_kvmclock(int fd, const struct kvm_clock_data *data) {
  struct kvm_clock_data advanced = *data;
  advanced.clock += (uint64_t)kvmclock_lost;
  return kvmclock == SKIP ? 0 : raw_ioctl(fd, KVM_SET_CLOCK, &advanced);
}

int ioctl(int fd, unsigned long request, ...) {
  va_list rest;
  va_start(rest, request);
  void *argument = va_arg(rest, void *);
  va_end(rest);
  request = (uint32_t)request; /* As the kernel does. Older QEMUs pass an int, which is negative for a read. */
  if (request == KVM_GET_REGS || request == KVM_SET_REGS) {
    record_vcpu_copy(request == KVM_GET_REGS);
  }
  if (shared && shared->clock == CLOCK_COMPENSATED) {
    if (request == KVM_GET_CLOCK) {
      return get_kvmclock(fd, argument);
    }
    if (request == KVM_SET_CLOCK) {
      return set_kvmclock(fd, argument);
    }
    if (request == KVM_SET_MSRS && shared->state_taken_at != 0) {
      advance_tsc(fd, argument);
    }
  }
  return raw_ioctl(fd, request, argument);
}
#endif
