/*
 * Runs one job on a second thread while QEMU's main thread does something else. If that thread has not begun by the time the result
 * is needed, the main thread runs the job itself, so a host without a free CPU loses nothing.
 */
#define _GNU_SOURCE
#include <linux/futex.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "capture.h"

enum { JOB_NONE, JOB_QUEUED, JOB_RUNNING };

/* From GLib, because pthread_create would tie the shim to the glibc that it was built with. */
QEMU_SYMBOL extern void *g_thread_try_new(const char *name, void *(*run)(void *), void *argument, void **error);

static uint32_t state;
static void (*job)(void);

static bool try_job(void) {
  uint32_t queued = JOB_QUEUED;
  if (!__atomic_compare_exchange_n(&state, &queued, JOB_RUNNING, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) {
    return false;
  }
  job();
  __atomic_store_n(&state, JOB_NONE, __ATOMIC_SEQ_CST);
  return true;
}

static void *serve_jobs(void *unused) {
  for (;;) {
    uint32_t seen = __atomic_load_n(&state, __ATOMIC_SEQ_CST);
    if (seen != JOB_QUEUED) {
      syscall(SYS_futex, &state, FUTEX_WAIT_PRIVATE, seen, nullptr);
    } else if (try_job()) {
      syscall(SYS_futex, &state, FUTEX_WAKE_PRIVATE, 1);
    }
  }
  return unused;
}

/* Like QEMU's own threads it blocks signals. QEMU's function for that would abort at the pod's limit of processes. */
static void start_thread(void) {
  sigset_t all, before;
  sigfillset(&all);
  sigprocmask(SIG_SETMASK, &all, &before);
  if (g_thread_try_new("twinrun-pages", serve_jobs, nullptr, nullptr) == nullptr) {
    disable_shortcut(PAGE_THREAD, CAUSE_NO_RESOURCE, "thread");
  }
  sigprocmask(SIG_SETMASK, &before, nullptr);
}

void start_job(void (*run)(void)) {
  if (job == nullptr && enable_shortcut(PAGE_THREAD, FIND_MISSING(g_thread_try_new))) {
    start_thread();
  }
  job = run;
  __atomic_store_n(&state, JOB_QUEUED, __ATOMIC_SEQ_CST);
  syscall(SYS_futex, &state, FUTEX_WAKE_PRIVATE, 1);
}

void finish_job(void) {
  try_job();
  while (__atomic_load_n(&state, __ATOMIC_SEQ_CST) != JOB_NONE) {
    syscall(SYS_futex, &state, FUTEX_WAIT_PRIVATE, JOB_RUNNING, nullptr);
  }
}
