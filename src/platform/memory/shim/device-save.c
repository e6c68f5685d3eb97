/*
 * Saves the devices of a paused VM for the shim's checkpoints.
 *
 * Before the first save comes a self-test. It compares every byte with the result of QEMU's own save command, on QEMU's own
 * descriptions, because a vendor can backport any change to any version. A shortcut that makes a difference is undone, also for
 * QEMU's saves. If the states differ without any shortcut, the save fails, and the engine falls back to QEMU's monitor.
 *
 * Every engine discards the shim's first save, so the self-test may drain and flush the disks.
 */
#define _GNU_SOURCE
#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include "vmstate.h"

enum { CLOCK_BYTES = 8, SELF_TEST_ATTEMPTS = 5 };
enum { SECTION_FULL = 0x04, SECTION_FOOTER = 0x7e, MARK_BYTES = 5 }; /* Each mark is followed by the section's number. */

QEMU_SYMBOL extern void global_state_store_running(void);
QEMU_SYMBOL extern void cpu_synchronize_all_states(void);
QEMU_SYMBOL extern int qemu_save_device_state(void *file, void **error); /* QEMU 10.0 and earlier have no `error`. */
/* For a VM that is paused already, it changes no run state and sends no event. */
QEMU_SYMBOL extern void qmp_xen_save_devices_state(const char *path, bool has_live, bool live, void **error);
QEMU_SYMBOL extern void error_report_err(void *error);
QEMU_SYMBOL extern void *qio_channel_file_new_fd(int fd);
QEMU_SYMBOL extern void *qemu_file_new_output(void *channel);
QEMU_SYMBOL extern void qemu_fflush(void *file);
QEMU_SYMBOL extern int qemu_fclose(void *file);
QEMU_SYMBOL extern void object_unref(void *object);

static const uint8_t stream_header[] = { 'Q', 'E', 'V', 'M', 0, 0, 0, 3 };
/* Each may need those before it. */
static const enum shortcut tested_shortcuts[] = { RING_ADDRESSES,   RING_SIZES,    PCI_QUEUES,
                                                  UNCREATED_QUEUES, CHIPSET_BLOCK, PLAIN_ARRAYS };
/* qemu_save_device_state of 11.1 leaves the header to its caller. */
static bool adds_header;

/* Returns one bit for each. */
static uint32_t list_active_shortcuts(void) {
  uint32_t shortcuts = 0;
  for (size_t i = 0; i < sizeof tested_shortcuts / sizeof *tested_shortcuts; i++) {
    shortcuts |= (uint32_t)is_shortcut_active(tested_shortcuts[i]) << tested_shortcuts[i];
  }
  return shortcuts;
}

static void take_shortcuts(uint32_t shortcuts) {
  taken_shortcuts = shortcuts;
  save_arrays_directly(shortcuts >> PLAIN_ARRAYS & 1);
}

static void log_error(void *error) {
  if (error != nullptr) {
    error_report_err(error);
  }
}

static bool save_once(void *file, uint32_t shortcuts) {
  global_state_store_running();
  /* The self-test could not notice a QEMU that leaves this to its caller, because QEMU's own save reads KVM's registers first. */
  cpu_synchronize_all_states();
  if (adds_header) {
    qemu_put_buffer(file, stream_header, sizeof stream_header);
  }
  take_shortcuts(shortcuts);
  void *error = nullptr;
  int result = qemu_save_device_state(file, &error);
  take_shortcuts(0);
  qemu_fflush(file);
  log_error(error);
  return result == 0;
}

/* ---- the states of the self-test ---- */

/* `data` is nullptr if the save has failed. */
struct state {
  uint8_t *data;
  size_t bytes;
};

static bool save_by_qemu(int fd) {
  char path[32];
  void *error = nullptr;
  snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
  qmp_xen_save_devices_state(path, true, false, &error);
  log_error(error);
  return error == nullptr;
}

static bool save_by_shim(int fd, uint32_t shortcuts) {
  int channel_fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
  if (channel_fd < 0) {
    return false;
  }
  void *channel = qio_channel_file_new_fd(channel_fd), *file = qemu_file_new_output(channel);
  object_unref(channel);
  bool is_saved = save_once(file, shortcuts);
  return qemu_fclose(file) == 0 && is_saved;
}

static struct state take_state(bool is_by_qemu, uint32_t shortcuts) {
  int fd = memfd_create("twinrun-self-test", MFD_CLOEXEC);
  bool is_saved = fd >= 0 && select_patches(shortcuts) && (is_by_qemu ? save_by_qemu(fd) : save_by_shim(fd, shortcuts));
  prepare_tpm_checkpoint(); /* Otherwise the next save would reach swtpm, whose state contains the time. */
  off_t bytes = is_saved ? lseek(fd, 0, SEEK_END) : 0;
  struct state state = { bytes > 0 ? malloc((size_t)bytes) : nullptr, (size_t)bytes };
  if (state.data != nullptr && pread(fd, state.data, state.bytes, 0) != bytes) {
    free(state.data);
    state.data = nullptr;
  }
  close(fd);
  return state;
}

/* ---- the comparison ---- */

/*
 * Compares a state with those saved before and after it, and returns the offset of the first difference, or SIZE_MAX. Clocks such
 * as the RTC run during a pause, so a byte in which those two differ is ignored, together with the lower digits of its number.
 */
static size_t find_difference(struct state before, struct state tested, struct state after) {
  size_t bytes = before.bytes < tested.bytes ? before.bytes : tested.bytes;
  for (size_t at = 0, clock_end = 0; at < bytes && at < after.bytes; at++) {
    if (at >= clock_end && before.data[at] != after.data[at]) {
      clock_end = at + CLOCK_BYTES;
    }
    if (at >= clock_end && tested.data[at] != before.data[at]) {
      return at;
    }
  }
  return before.bytes == tested.bytes && before.bytes == after.bytes ? SIZE_MAX : bytes - 1;
}

/* Sections have no length, so this searches backwards for a footer and a header. The name only serves a message. */
static void name_section(struct state state, size_t at, struct shortcut_report *report) {
  for (; at >= sizeof stream_header; at--) {
    const uint8_t *header = state.data + at;
    size_t length = at + MARK_BYTES < state.bytes ? header[MARK_BYTES] : 0;
    if (*header == SECTION_FULL && (at == sizeof stream_header || header[-MARK_BYTES] == SECTION_FOOTER) && length > 0
        && at + MARK_BYTES + length < state.bytes && isalnum(header[MARK_BYTES + length])) {
      snprintf(report->subject, sizeof report->subject, "%.*s", (int)length, header + MARK_BYTES + 1);
      return;
    }
  }
  strcpy(report->subject, "the header");
}

static struct shortcut_report compare_once(uint32_t shortcuts) {
  struct state before = take_state(true, 0), tested = take_state(false, shortcuts), after = take_state(true, 0);
  struct shortcut_report report = { .cause = CAUSE_SAVE_FAILED };
  if (before.data != nullptr && tested.data != nullptr && after.data != nullptr) {
    size_t at = find_difference(before, tested, after);
    report.cause = at == SIZE_MAX ? CAUSE_NONE : CAUSE_DIFFERENT;
    if (at != SIZE_MAX) {
      name_section(before, at, &report);
    }
  }
  free(before.data);
  free(tested.data);
  free(after.data);
  return report;
}

/* A comparison is repeated, because KVM's timer can raise and lower an interrupt line during it. */
static struct shortcut_report compare(uint32_t shortcuts) {
  struct shortcut_report report = compare_once(shortcuts);
  for (int attempt = 1; attempt < SELF_TEST_ATTEMPTS && report.cause != CAUSE_NONE; attempt++) {
    report = compare_once(shortcuts);
  }
  return report;
}

/* ---- the self-test ---- */

static void detect_header(void) {
  adds_header = false;
  struct state state = take_state(false, 0);
  adds_header = state.data != nullptr && (state.bytes < 4 || memcmp(state.data, stream_header, 4) != 0);
  free(state.data);
}

/* Adds one shortcut after the other, so that the last comparison that passes has exactly those that remain. */
static bool remove_faulty_shortcuts(void) {
  struct shortcut_report report = compare(0);
  if (report.cause != CAUSE_NONE) {
    return disable_shortcut(CHECKPOINTS, report.cause, report.subject);
  }
  uint32_t proven = 0;
  for (size_t i = 0; i < sizeof tested_shortcuts / sizeof *tested_shortcuts; i++) {
    enum shortcut shortcut = tested_shortcuts[i];
    if (!is_shortcut_active(shortcut)) {
      continue;
    }
    report = compare(proven | 1u << shortcut);
    if (report.cause == CAUSE_NONE) {
      proven |= 1u << shortcut;
    } else {
      disable_shortcut(shortcut, report.cause, report.subject);
    }
  }
  return true;
}

static bool passes_self_test(void) {
  detect_header();
  bool has_passed = compare(list_active_shortcuts()).cause == CAUSE_NONE || remove_faulty_shortcuts();
  return select_patches(list_active_shortcuts()) ? has_passed : disable_shortcut(CHECKPOINTS, CAUSE_READ_ONLY, "");
}

/* ---- entry points ---- */

const char *find_missing_save_symbol(void) {
  return FIND_MISSING(global_state_store_running, cpu_synchronize_all_states, qemu_save_device_state, qmp_xen_save_devices_state,
                      error_report_err, qio_channel_file_new_fd, qemu_file_new_output, qemu_put_buffer, qemu_fflush, qemu_fclose,
                      object_unref);
}

void apply_device_shortcuts(void) {
  if (!__atomic_load_n(&is_standby, __ATOMIC_RELAXED)) {
    select_patches(list_active_shortcuts()); /* Where this fails, QEMU's own description remains. */
  }
}

bool save_device_state(void *file) {
  static bool is_tested;
  if (!is_shortcut_active(CHECKPOINTS)) {
    enable_shortcut(CHECKPOINTS, nullptr); /* A new engine tries again after a failure. */
  }
  is_tested = is_tested || passes_self_test();
  return is_tested && (save_once(file, list_active_shortcuts()) || disable_shortcut(CHECKPOINTS, CAUSE_SAVE_FAILED, ""));
}
