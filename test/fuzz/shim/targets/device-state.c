/*
 * The states that the self-test compares: it accepts a clock that runs, and finds any other difference from QEMU's own save. It
 * names the section, and removes only the shortcut that has caused the difference.
 */
#include "device-save.c"
#include <endian.h>
#include "driver.h"

enum { SECTION_BYTES = 200, REGISTER_AT = 12, CONTENT_AT = 16 };

static enum { FAULT_NONE, FAULT_BYTE, FAULT_LENGTH, FAULT_ERROR, FAULTS } fault;
/* CHECKPOINTS stands for a fault in every save of the shim. */
static enum shortcut faulty;
/* A stand-in for each shortcut's change to a description, which also affects QEMU's own save. */
static bool is_patched[SHORTCUTS];
static bool writes_header, reads_registers, has_logged_error;
static uint8_t sections[2][SECTION_BYTES];
static size_t clock_at, fault_at;
static uint64_t clock_ns;
static uint8_t kvm_register;

void global_state_store_running(void) {}
void object_unref(void *object) {}
void cpu_synchronize_all_states(void) {
  sections[0][REGISTER_AT] = kvm_register;
}
void error_report_err(void *error) {
  has_logged_error = true;
}
void qemu_fflush(void *file) {}
void *qio_channel_file_new_fd(int fd) {
  return (void *)(intptr_t)fd;
}
void *qemu_file_new_output(void *channel) {
  return channel;
}
int qemu_fclose(void *file) {
  return close((int)(intptr_t)file);
}
void qemu_put_buffer(void *file, const uint8_t *from, size_t bytes) {
  CHECK(write((int)(intptr_t)file, from, bytes) == (ssize_t)bytes);
}

static int write_sections(void *file, bool has_fault) {
  uint8_t *saved = copy_bytes(sections, sizeof sections).iov_base;
  clock_ns += 128 * draw(1000); /* Often the lowest byte differs only in the second of three saves. */
  memcpy(saved + clock_at, &(uint64_t){ htobe64(clock_ns) }, CLOCK_BYTES);
  saved[fault_at] ^= has_fault && fault == FAULT_BYTE;
  qemu_put_buffer(file, saved, sizeof sections - (has_fault && fault == FAULT_LENGTH));
  return has_fault && fault == FAULT_ERROR ? -1 : 0;
}
int qemu_save_device_state(void *file, void **error) {
  qemu_put_buffer(file, stream_header, writes_header ? sizeof stream_header : 0);
  if (reads_registers) {
    cpu_synchronize_all_states();
  }
  int result = write_sections(file, faulty == CHECKPOINTS || is_patched[faulty]);
  if (result != 0 && error != nullptr) {
    *error = "QEMU 11.1 leaves the message to its caller";
  }
  return result;
}
void qmp_xen_save_devices_state(const char *path, bool has_live, bool live, void **error) {
  CHECK(has_live && !live);
  void *file = qio_channel_file_new_fd(open(path, O_WRONLY | O_CREAT | O_TRUNC, 0660));
  qemu_put_buffer(file, stream_header, sizeof stream_header);
  cpu_synchronize_all_states();
  write_sections(file, is_patched[faulty]);
  qemu_fclose(file);
}

static void draw_sections(void) {
  for (uint8_t index = 0; index < 2; index++) {
    memset(sections[index], 'a' + (int)draw(26), SECTION_BYTES);
    memcpy(sections[index], (uint8_t[]){ SECTION_FULL, 0, 0, 0, index, 4, 'd', 'e', 'v', '0' + index }, 10);
    memcpy(sections[index] + SECTION_BYTES - MARK_BYTES, (uint8_t[]){ SECTION_FOOTER, 0, 0, 0, index }, MARK_BYTES);
  }
  size_t section = draw(2), span = SECTION_BYTES - CONTENT_AT - 3 * CLOCK_BYTES;
  clock_at = section * SECTION_BYTES + CONTENT_AT + draw(span);
  fault_at = draw(2) ? clock_at + 2 * CLOCK_BYTES : !section * SECTION_BYTES + CONTENT_AT + draw(span);
}

/* QEMU's own saves have read the registers for the self-test, so only a later save shows who reads them. */
static void check_registers(int fd) {
  uint8_t saved;
  kvm_register++;
  CHECK(lseek(fd, 0, SEEK_SET) == 0 && save_device_state(qio_channel_file_new_fd(fd)));
  CHECK(pread(fd, &saved, 1, sizeof stream_header + REGISTER_AT) == 1 && saved == kvm_register);
}

bool fuzz(void) {
  start_shim((char *[]){ nullptr });
  speedups = SPEEDUPS_ALL;
  for (size_t i = 0; i < COUNT(tested_shortcuts); i++) {
    enum shortcut shortcut = tested_shortcuts[i];
    CHECK(enable_shortcut(shortcut, nullptr) && add_patch(shortcut, &is_patched[shortcut], &(bool){ true }, 1) == CAUSE_NONE);
  }
  draw_sections();
  fault = draw(FAULTS);
  faulty = draw(4) == 0 ? CHECKPOINTS : PICK(tested_shortcuts);
  writes_header = draw(2);
  reads_registers = draw(2);
  int fd = memfd_create("state", 0);
  bool is_saved = save_device_state(qio_channel_file_new_fd(fd));
  CHECK(is_saved == (fault == FAULT_NONE || faulty != CHECKPOINTS) && taken_shortcuts == 0);
  CHECK((size_t)lseek(fd, 0, SEEK_CUR) == (is_saved ? sizeof stream_header + sizeof sections : 0));
  const struct shortcut_report *report = &shared->shortcuts[faulty];
  CHECK(report->cause == (fault == FAULT_NONE ? CAUSE_NONE : fault == FAULT_ERROR ? CAUSE_SAVE_FAILED : CAUSE_DIFFERENT));
  CHECK(has_logged_error == (fault == FAULT_ERROR)); /* The report refers to QEMU's log. */
  CHECK(fault != FAULT_BYTE || strcmp(report->subject, fault_at < SECTION_BYTES ? "dev0" : "dev1") == 0);
  for (size_t i = 0; i < COUNT(tested_shortcuts); i++) {
    enum shortcut shortcut = tested_shortcuts[i];
    bool remains = fault == FAULT_NONE || shortcut != faulty;
    CHECK(is_shortcut_active(shortcut) == remains && is_patched[shortcut] == remains);
  }
  if (is_saved) {
    check_registers(fd);
  }
  return is_saved;
}
