/* The self-test of a changed description: QEMU saves a made-up device with and without the change. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include "vmstate.h"

enum { SAMPLE_BYTES_MAX = 128 << 10 };

QEMU_SYMBOL extern int vmstate_save_state(void *file, void *description, void *device, void *json, void *error);
QEMU_SYMBOL extern void *qio_channel_file_new_fd(int fd);
QEMU_SYMBOL extern void *qemu_file_new_output(void *channel);
QEMU_SYMBOL extern int qemu_fclose(void *file);
QEMU_SYMBOL extern void object_unref(void *object);

const char *find_missing_sample_symbol(void) {
  return FIND_MISSING(vmstate_save_state, qio_channel_file_new_fd, qemu_file_new_output, qemu_fclose, object_unref);
}

/* Returns the length of the stream, or -1. */
static ssize_t save(void **description, void *device, uint8_t *stream) {
  int fd = memfd_create("twinrun-queues", MFD_CLOEXEC), channel_fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
  ssize_t bytes = -1;
  if (channel_fd >= 0) {
    void *channel = qio_channel_file_new_fd(channel_fd), *file = qemu_file_new_output(channel);
    object_unref(channel);
    int error = vmstate_save_state(file, description, device, nullptr, nullptr);
    bytes = qemu_fclose(file) == 0 && error == 0 ? pread(fd, stream, SAMPLE_BYTES_MAX, 0) : -1;
  }
  close(fd);
  return bytes;
}

/* QEMU's hooks must not get a made-up device. It calls `needed` only for a subsection, so those are left out. */
bool saves_same_bytes(void **description, int fields_word, const void *stock, const void *changed, void *device) {
  uint8_t *expected = malloc(2 * SAMPLE_BYTES_MAX);
  if (expected == nullptr) {
    return false;
  }
  uint8_t *actual = expected + SAMPLE_BYTES_MAX;
  const void *copy[DESCRIPTION_WORDS];
  memcpy(copy, description, sizeof copy);
  copy[fields_word + 1] = nullptr;
  copy[fields_word] = stock;
  ssize_t bytes = save((void **)copy, device, expected);
  copy[fields_word] = changed;
  bool is_same = bytes > 0 && bytes < SAMPLE_BYTES_MAX && save((void **)copy, device, actual) == bytes
                 && memcmp(expected, actual, (size_t)bytes) == 0;
  free(expected);
  return is_same;
}
