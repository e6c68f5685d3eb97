/* QEMU's timers, its lists of MSRs, and the engine's capture time: only the two offsets change, forward and within the limit. */
#include <time.h>

/* The host's clocks stand still, so that a seed always has the same result. */
#define HOST_NS 5000000000000ll
#define HOST_TICKS (2 * HOST_NS)
#define clock_gettime(clock, now) (*(now) = (struct timespec){ .tv_sec = HOST_NS / 1000000000 })
#define __builtin_ia32_rdtsc() HOST_TICKS
#include "guest-clock.c"
#include "driver.h"

#ifdef __x86_64__
int64_t timers_state[STATE_WORDS];
static uint32_t time_word, tick_word;

int64_t cpu_get_clock(void) {
  return HOST_NS + timers_state[time_word];
}
int64_t cpu_get_ticks(void) {
  return HOST_TICKS + timers_state[tick_word];
}

/* Without a vCPU the TSC has no frequency, so no entry may change. */
static void restore_msrs(void) {
  uint32_t count = draw(8);
  struct iovec list = draw_bytes(sizeof(struct kvm_msrs) + count * sizeof(struct kvm_msr_entry));
  struct kvm_msrs *msrs = list.iov_base;
  msrs->nmsrs = count;
  for (uint32_t index = 0; index < count; index++) {
    msrs->entries[index].index = (uint32_t)draw_unusual(MSR_TSC, 2);
  }
  struct iovec before = copy_bytes(msrs, list.iov_len);
  CHECK(ioctl(-1, KVM_SET_MSRS, msrs) == -1 && is_equal(list, before));
}

bool fuzz(void) {
  start_shim((char *[]){ nullptr });
  shared->clock = CLOCK_COMPENSATED;
  for (int word = 0; word < STATE_WORDS; word++) {
    timers_state[word] = (int64_t)draw_unusual(0, 2);
  }
  time_word = draw(STATE_WORDS);
  tick_word = draw(STATE_WORDS - 1);
  tick_word += tick_word >= time_word;
  timers_state[time_word] = -(int64_t)draw(10 * TOLERANCE);
  timers_state[tick_word] = -(int64_t)draw(10 * TOLERANCE);
  for (int step = 0; step < 20; step++) {
    const int64_t *before = copy_bytes(timers_state, sizeof timers_state).iov_base;
    shared->state_taken_at = draw_unusual(HOST_NS - draw(1000000000), 2);
    restore_msrs();
    on_state_change(nullptr, true, 0);
    for (uint32_t word = 0; word < STATE_WORDS; word++) {
      int64_t rate = shared->clock != CLOCK_COMPENSATED ? 0 : word == time_word ? 1 : word == tick_word ? 2 : 0;
      CHECK(timers_state[word] >= before[word] && timers_state[word] <= before[word] + rate * COMPENSATION_NS_MAX);
    }
  }
  return shared->clock == CLOCK_COMPENSATED;
}
#else
bool fuzz(void) {
  start_shim((char *[]){ nullptr });
  init_clock_compensation();
  return shared->clock == CLOCK_UNCOMPENSATED;
}
#endif
