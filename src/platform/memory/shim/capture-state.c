/* Saves QEMU's devices into shared memory, and finds their changes while it overwrites the previous state. */
#define _GNU_SOURCE
#include <string.h>
#include <sys/uio.h>
#include "capture.h"

enum { PADDINGS_MAX = 256 };

QEMU_SYMBOL extern void *qio_channel_file_new_fd(int fd);
QEMU_SYMBOL extern void *qemu_file_new_output(void *channel);

static int stream_fd = -1;
/* That of the current save may exceed the buffer. */
static size_t state_bytes, encoded_bytes;
/* The blocks that any save has changed since the last encoded one. */
static uint32_t changed[STATE_BYTES_MAX / BLOCK_BYTES / MASK_BLOCKS];
/* The ranges that the last save has filled with zeros. They are most of the state, and need not be compared again. */
static struct range {
  size_t at, bytes;
} paddings[PADDINGS_MAX];
static size_t paddings_count, known_paddings_count;

static void merge(const uint8_t *data, size_t at, size_t end) {
  for (size_t bytes; at < end; at += bytes, data += bytes) {
    uint8_t *old = capture->state + at;
    bytes = BLOCK_BYTES - at % BLOCK_BYTES < end - at ? BLOCK_BYTES - at % BLOCK_BYTES : end - at;
    if (bytes == BLOCK_BYTES ? block_differs(old, data) : memcmp(old, data, bytes) != 0) {
      memcpy(old, data, bytes);
      changed[at / BLOCK_BYTES / MASK_BLOCKS] |= 1u << at / BLOCK_BYTES % MASK_BLOCKS;
    }
  }
}

/* Returns true if the previous save had the same padding. */
static bool record_padding(struct range range) {
  if (paddings_count == PADDINGS_MAX) {
    return false;
  }
  struct range *known = &paddings[paddings_count++];
  bool is_known = paddings_count <= known_paddings_count && known->at == range.at && known->bytes == range.bytes;
  *known = range;
  return is_known;
}

bool is_capture_stream(int fd) {
  return fd >= 0 && fd == stream_fd;
}

ssize_t write_capture_stream(const struct iovec *iov, int count) {
  size_t before = state_bytes;
  for (int i = 0; i < count; state_bytes += iov[i++].iov_len) {
    size_t end = state_bytes + iov[i].iov_len;
    if (end <= STATE_BYTES_MAX
        && !(is_queue_padding(iov[i].iov_base) && record_padding((struct range){ state_bytes, iov[i].iov_len }))) {
      merge(iov[i].iov_base, state_bytes, end);
    }
  }
  return (ssize_t)(state_bytes - before);
}

uint32_t save_devices(void) {
  static void *file;
  if (file == nullptr) {
    file = qemu_file_new_output(qio_channel_file_new_fd(stream_fd));
  }
  known_paddings_count = paddings_count;
  state_bytes = paddings_count = 0;
  if (!save_device_state(file)) {
    return 0;
  }
  if (state_bytes > STATE_BYTES_MAX) {
    return disable_shortcut(CHECKPOINTS, CAUSE_TOO_LARGE, "");
  }
  size_t record_at = find_cache_record_space(capture->state, state_bytes);
  if (record_at != 0) {
    merge((const uint8_t *)shared->cache_record, record_at, record_at + sizeof shared->cache_record);
  }
  return (uint32_t)state_bytes;
}

bool encode_state(bool has_base) {
  bool is_delta = has_base && state_bytes == encoded_bytes;
  size_t blocks = (state_bytes + BLOCK_BYTES - 1) / BLOCK_BYTES;
  uint8_t *to = capture->state_changes;
  for (size_t first = 0; is_delta && first < blocks; first += MASK_BLOCKS) {
    /* A save in between may have been longer. */
    uint32_t mask = changed[first / MASK_BLOCKS] & (blocks - first < MASK_BLOCKS ? (1u << (blocks - first)) - 1 : UINT32_MAX);
    capture->state_masks[first / MASK_BLOCKS] = mask;
    for (; mask != 0; mask &= mask - 1) {
      to = mempcpy(to, capture->state + (first + (size_t)__builtin_ctz(mask)) * BLOCK_BYTES, BLOCK_BYTES);
    }
  }
  memset(changed, 0, sizeof changed);
  encoded_bytes = state_bytes;
  return is_delta;
}

void init_state_capture(int fd) {
  stream_fd = fd;
}
