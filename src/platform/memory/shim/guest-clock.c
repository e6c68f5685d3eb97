/*
 * The guest's clocks go on through checkpoints and takeovers as if there had been none: no loss, no step back, no drift.
 *
 * QEMU stops its virtual clock (HPET, PM timer, PIT, and the TSC where it is emulated) with the guest, and under KVM it sets kvmclock
 * back to what it read while the guest stood. A dozen checkpoints a second would cost the guest a fifth of its time.
 *
 * The virtual clock is the host's and an offset. A guest that goes on after a checkpoint gets the very offset it had before, so
 * nothing is measured and errors cannot add up. QEMU calls on_state_change, before any device's, once its clocks run again and before
 * a virtual CPU does: the guest never sees another time. Under KVM the kernel's clocks run on by themselves during a checkpoint; QEMU
 * is only kept from setting kvmclock back, and saves it as of the stop.
 *
 * After a takeover (`state_taken_at` tells when, on this host's clock, the state that is loaded was taken) every clock is put forward
 * by what passed since. KVM ignores a TSC that QEMU restores when it is within a second of its own, and leaves that one: hence
 * set_tsc.
 *
 * A guest that somebody paused stands still as ever; so does one whose disk failed. No more than MADE_UP_NS_MAX is made up for: the
 * timekeeping of Linux before 6.10 is made for jumps of less than ten minutes.
 *
 * What is used of QEMU is what it exports to its modules. Where in `timers_state` the offsets are is not assumed but found by their
 * values, and if there is any doubt nothing is written: then `clock` says so.
 */
#include "shim.h"
#ifndef __x86_64__
/* What follows knows the clocks of x86 alone. */
void keep_guest_clock(void) {
  shared->clock = CLOCK_LOSES;
}
#else
#include <limits.h>
#include <linux/kvm.h>
#include <stdarg.h>
#include <stdbool.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define MADE_UP_NS_MAX 300000000000ll
enum { STATE_WORDS = 12, SLACK = 100000, MSR_TSC = 0x10 };

extern int64_t timers_state[STATE_WORDS] OF_QEMU;
extern const char RunState_lookup[] OF_QEMU;
extern const char *qapi_enum_lookup(const void *lookup, int value) OF_QEMU;
extern int64_t cpu_get_clock(void) OF_QEMU;
extern int64_t cpu_get_ticks(void) OF_QEMU;
extern void *qemu_add_vm_change_state_handler_prio(void (*callback)(void *, bool, int), void *opaque, int priority) OF_QEMU;

struct clock { int64_t *offset, kept; };
static struct clock time_clock, tick_clock;
static struct { int64_t ns, ticks; } started;
static bool is_ours;                                  /* The guest stands for a checkpoint, or because the engine stopped it. */
static enum { SET, LEAVE } kvmclock;                  /* What becomes of it when QEMU sets it. */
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

static int64_t limit(int64_t lost) {
  return lost < 0 ? 0 : lost < MADE_UP_NS_MAX ? lost : MADE_UP_NS_MAX;
}

/* The one word that is the difference between the guest's clock and the host's, while both run. */
static int64_t *find_offset(int64_t (*read_guest)(void), int64_t (*read_host)(void)) {
  int64_t *found = NULL, before = read_host(), guest = read_guest(), after = read_host();
  for (int64_t *word = timers_state; word < timers_state + STATE_WORDS; word++) {
    if (*word >= guest - after - SLACK && *word <= guest - before + SLACK) {
      if (found != NULL) {
        return NULL;
      }
      found = word;
    }
  }
  return found;
}

static void put_forward(int64_t ns) {
  double ticks_per_ns = (double)(read_ticks() - started.ticks) / (double)(read_ns() - started.ns);
  *time_clock.offset += ns;
  *tick_clock.offset += (int64_t)((double)ns * ticks_per_ns);
}

static bool find_offsets(void) {
  if (time_clock.offset == NULL) {
    time_clock.offset = find_offset(cpu_get_clock, read_ns);
    tick_clock.offset = find_offset(cpu_get_ticks, read_ticks);
  }
  return time_clock.offset != NULL && tick_clock.offset != NULL;
}

static void go_on(void) {
  int64_t lost = time_clock.kept - *time_clock.offset;
  if (shared->state_taken_at != 0) {
    kvmclock_lost = limit(read_ns() - (int64_t)shared->state_taken_at);
    put_forward(kvmclock_lost);
  } else if (is_ours && lost > MADE_UP_NS_MAX) {
    kvmclock_lost = MADE_UP_NS_MAX;
    put_forward(MADE_UP_NS_MAX);
  } else if (is_ours) {
    kvmclock = LEAVE;
    *time_clock.offset = time_clock.kept;
    *tick_clock.offset = tick_clock.kept;
  }
  time_clock.kept = *time_clock.offset;
  tick_clock.kept = *tick_clock.offset;
}

/* In QEMU's main thread, under its big lock. */
static void on_state_change(void *opaque, bool running, int state) {
  (void)opaque;
  if (!running) {
    is_ours = shared->own_stop || strcmp(qapi_enum_lookup(RunState_lookup, state), "save-vm") == 0;
    return;
  }
  kvmclock = SET;
  kvmclock_lost = 0;
  if (find_offsets()) {
    go_on();
  } else {
    shared->clock = CLOCK_LOSES;
  }
  is_ours = false;
  shared->state_taken_at = 0;
}

void keep_guest_clock(void) {
  if (!timers_state || !RunState_lookup || !qapi_enum_lookup || !cpu_get_clock || !cpu_get_ticks
      || !qemu_add_vm_change_state_handler_prio) {
    shared->clock = CLOCK_LOSES;
    return;
  }
  shared->clock = CLOCK_KEPT;
  started.ns = read_ns();
  started.ticks = read_ticks();
  qemu_add_vm_change_state_handler_prio(on_state_change, NULL, INT_MIN);
}

/* ---- KVM ---- */

static int call(int fd, unsigned long request, void *argument) {
  return (int)syscall(SYS_ioctl, fd, request, argument);
}

/* So that what QEMU restores a moment later, for this virtual CPU and the others, is what KVM has, and all get the same offset. */
static void set_tsc(int vcpu, uint64_t wanted) {
  struct { struct kvm_msrs head; struct kvm_msr_entry entry; } own = { .head.nmsrs = 1, .entry.index = MSR_TSC };
  uint64_t offset;
  struct kvm_device_attr attribute = { .group = KVM_VCPU_TSC_CTRL, .attr = KVM_VCPU_TSC_OFFSET, .addr = (uintptr_t)&offset };
  if (call(vcpu, KVM_GET_DEVICE_ATTR, &attribute) == 0 && call(vcpu, KVM_GET_MSRS, &own) == 1) {
    offset += wanted - own.entry.data;
    call(vcpu, KVM_SET_DEVICE_ATTR, &attribute);
  }
}

static void put_tsc_forward(int vcpu, struct kvm_msrs *msrs) {
  for (struct kvm_msr_entry *entry = msrs->entries; entry < msrs->entries + msrs->nmsrs; entry++) {
    if (entry->index == MSR_TSC) {
      int64_t khz = call(vcpu, KVM_GET_TSC_KHZ, NULL), lost = limit(read_ns() - (int64_t)shared->state_taken_at);
      entry->data += khz > 0 ? (uint64_t)(lost / 1000 * khz / 1000) : 0;
      if (!is_tsc_set) {
        set_tsc(vcpu, entry->data);
        is_tsc_set = true;
      }
    }
  }
}

static int get_kvmclock(int fd, struct kvm_clock_data *data) {
  int result = call(fd, KVM_GET_CLOCK, data);
  if (result >= 0 && is_ours) {
    data->clock = kvmclock_at_stop;
  } else if (result >= 0) {
    kvmclock_at_stop = data->clock;
  }
  return result;
}

static int set_kvmclock(int fd, const struct kvm_clock_data *data) {
  struct kvm_clock_data later = *data;
  later.clock += (uint64_t)kvmclock_lost;
  return kvmclock == LEAVE ? 0 : call(fd, KVM_SET_CLOCK, &later);
}

int ioctl(int fd, unsigned long request, ...) {
  va_list rest;
  va_start(rest, request);
  void *argument = va_arg(rest, void *);
  va_end(rest);
  if (shared && shared->clock == CLOCK_KEPT) {
    if (request == KVM_GET_CLOCK) {
      return get_kvmclock(fd, argument);
    }
    if (request == KVM_SET_CLOCK) {
      return set_kvmclock(fd, argument);
    }
    if (request == KVM_SET_MSRS && shared->state_taken_at != 0) {
      put_tsc_forward(fd, argument);
    }
  }
  return call(fd, request, argument);
}
#endif
