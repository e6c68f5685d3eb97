/*
 * Enforces the engine's backpressure: counts the dirty pages every `check_us`, and holds the vCPUs of a VM that has `budget_pages` of
 * them until its next checkpoint. The engine cannot do that itself, because it is busiest just then.
 *
 * The run state, the clocks, I/O and the monitors continue during a hold. It is interrupted after HOLD_MS_MAX, so that the
 * guest's watchdogs stay quiet. If the engine has not confirmed it by then, or has died, the budget ends until the
 * next checkpoint.
 */
#define _GNU_SOURCE
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>
#include "capture.h"

enum { HOLD_MS_MAX = 1000, HOLD_POLL_US = 20000, BREAK_US = 5000, CHECK_US_MAX = 100000, GAP_COUNTS_MIN = 4 };

QEMU_SYMBOL extern bool tcg_allowed;

static int timer_fd;
static bool is_held, is_abandoned, is_writing;
static uint32_t counted_pages;
static double renewed_at, hold_ends_at, counted_cpu_ms, count_took_ms;

/* 0 stops the timer. */
static void wake_in(uint32_t us) {
  timerfd_settime(timer_fd, 0, &(struct itimerspec){ .it_value = { us / 1000000, us % 1000000 * 1000 } }, nullptr);
}

static bool has_budget(void) {
  return __atomic_load_n(&capture->budget_pages, __ATOMIC_SEQ_CST) != 0 && !is_abandoned;
}

/*
 * A VM that writes little is counted less and less often in a long epoch, such as after its last request. A count blocks QEMU's
 * devices for a time that grows with the memory, so the gap is always a multiple of that.
 */
static uint32_t plan_check_us(void) {
  double us = is_writing ? 0 : (read_clock_ms(CLOCK_MONOTONIC) - renewed_at) * 1000 / 4;
  double planned_us = us > CHECK_US_MAX ? CHECK_US_MAX : us > capture->check_us ? us : capture->check_us;
  double least_us = GAP_COUNTS_MIN * count_took_ms * 1000;
  return (uint32_t)(planned_us > least_us ? planned_us : least_us);
}

static double read_other_threads_cpu_ms(void) {
  return read_clock_ms(CLOCK_PROCESS_CPUTIME_ID) - read_clock_ms(CLOCK_THREAD_CPUTIME_ID);
}

static void release(void) {
  if (is_held && runstate_is_running()) {
    resume_all_vcpus();
  }
  is_held = false;
}

/*
 * Only a VM that has had CPU time is examined. That spares an idle one, and on a saturated host TCG's vCPUs would otherwise be paused
 * again before they have run. But CPU time lags by a scheduler tick, so one that is known to write is examined without it.
 */
static void check_budget(void) {
  bool has_run = is_writing || read_other_threads_cpu_ms() - counted_cpu_ms >= capture->check_us / 1000.0 / 4;
  if (!has_run || !runstate_is_running()) {
    return;
  }
  bool must_pause = &tcg_allowed != nullptr && tcg_allowed;
  if (must_pause) {
    pause_all_vcpus();
  }
  double before_ms = read_clock_ms(CLOCK_THREAD_CPUTIME_ID);
  sync_dirty_log();
  uint32_t count = count_dirty_pages();
  count_took_ms = read_clock_ms(CLOCK_THREAD_CPUTIME_ID) - before_ms;
  counted_cpu_ms = read_other_threads_cpu_ms();
  is_writing = count - counted_pages > capture->budget_pages / 16;
  counted_pages = count;
  if (count < capture->budget_pages) {
    if (must_pause) {
      resume_all_vcpus();
    }
    return;
  }
  pause_all_vcpus();
  double now = read_clock_ms(CLOCK_MONOTONIC);
  is_held = true;
  hold_ends_at = now + HOLD_MS_MAX;
  capture->held_at = capture->held_at == 0 ? now : capture->held_at;
  __atomic_store_n(&capture->is_hold_confirmed, 0, __ATOMIC_SEQ_CST);
  signal_engine();
}

static void on_timer(void *opaque) {
  (void)opaque;
  uint64_t expirations;
  if (read(timer_fd, &expirations, sizeof expirations) < 0) {
    return; /* A checkpoint has rearmed the timer. */
  }
  is_abandoned |= !has_engine();
  if (is_held && read_clock_ms(CLOCK_MONOTONIC) >= hold_ends_at) {
    is_abandoned |= !__atomic_load_n(&capture->is_hold_confirmed, __ATOMIC_SEQ_CST);
    release();
    wake_in(BREAK_US);
    return;
  }
  if (is_held && runstate_is_running()) {
    pause_all_vcpus(); /* A reset or a `cont` resumes them. */
  } else if (has_budget()) {
    check_budget();
  }
  apply_page_budget();
}

void apply_page_budget(void) {
  if (has_budget()) {
    wake_in(is_held ? HOLD_POLL_US : plan_check_us());
    return;
  }
  release();
  capture->held_at = 0;
}

void renew_page_budget(void) {
  is_writing = is_held;
  counted_pages = 0;
  count_took_ms /= 2; /* Otherwise one slow count could keep all shorter epochs from being counted. */
  renewed_at = read_clock_ms(CLOCK_MONOTONIC);
  is_held = is_abandoned = false;
  counted_cpu_ms = read_other_threads_cpu_ms();
  apply_page_budget();
}

bool init_page_budget(void) {
  timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
  if (timer_fd >= 0) {
    qemu_set_fd_handler(timer_fd, on_timer, nullptr, nullptr);
  }
  return timer_fd >= 0;
}
