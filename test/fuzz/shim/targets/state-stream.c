/* The device states that QEMU writes, however they are divided: shared memory has each, and their deltas bring a standby to it. */
#include "virtio-queues.c"
#include <sys/mman.h>
#define save_device_state write_drawn_state
bool write_drawn_state(void *file);
#include "capture-state.c"
#include "driver.h"

enum { SECTIONS_MAX = 2 * PADDINGS_MAX + 100, SECTION_BYTES_MAX = 300 };

static struct iovec sections[SECTIONS_MAX];
static size_t sections_count;
static bool is_too_long;

void *qio_channel_file_new_fd(int fd) {
  return sections;
}
void *qemu_file_new_output(void *channel) {
  return channel;
}
bool write_drawn_state(void *file) {
  for (size_t at = 0, count; at < sections_count; at += count) {
    count = 1 + draw(sections_count - at);
    write_capture_stream(sections + at, (int)count);
  }
  if (is_too_long) {
    CHECK(write_capture_stream(&(struct iovec){ malloc(STATE_BYTES_MAX), STATE_BYTES_MAX }, 1) == STATE_BYTES_MAX);
  }
  return true;
}

static void draw_section(struct iovec *section) {
  size_t bytes = section->iov_len > 0 && draw(4) ? section->iov_len : 1 + draw(SECTION_BYTES_MAX);
  *section = draw(2) ? draw_bytes(bytes) : (struct iovec){ zeros, bytes };
}

static void check_state(const uint8_t *state, size_t bytes) {
  for (const struct iovec *section = sections; section < sections + sections_count; state += section++->iov_len) {
    CHECK(memcmp(state, section->iov_base, section->iov_len) == 0);
    bytes -= section->iov_len;
  }
  CHECK(bytes == 0);
}

static void apply_delta(uint8_t *standby, size_t bytes) {
  const uint8_t *from = capture->state_changes;
  for (size_t block = 0; block * BLOCK_BYTES < bytes || block % MASK_BLOCKS != 0; block++) {
    if (capture->state_masks[block / MASK_BLOCKS] >> block % MASK_BLOCKS & 1) {
      CHECK(block * BLOCK_BYTES < bytes);
      memcpy(standby + block * BLOCK_BYTES, from, BLOCK_BYTES);
      from += BLOCK_BYTES;
    }
  }
}

bool fuzz(void) {
  static uint8_t standby[STATE_BYTES_MAX];
  capture = mmap(nullptr, sizeof *capture, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  size_t usual_count = draw(10) ? 1 + draw(12) : SECTIONS_MAX - 1;
  for (size_t at = 0; at <= usual_count; at++) {
    draw_section(&sections[at]);
  }
  bool has_delta = false;
  for (int step = 0; step < 30; step++) {
    sections_count = usual_count + (draw(5) == 0);
    draw_section(&sections[draw(sections_count)]);
    is_too_long = draw(40) == 0;
    uint32_t bytes = save_devices();
    CHECK((bytes == 0) == is_too_long);
    if (is_too_long || draw(3) == 0) {
      continue;
    }
    check_state(capture->state, bytes);
    if (encode_state(draw(10) != 0)) {
      apply_delta(standby, bytes);
      check_state(standby, bytes);
      has_delta = true;
    } else {
      memcpy(standby, capture->state, bytes);
    }
  }
  return has_delta;
}
