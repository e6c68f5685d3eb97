/* The VM's packets: those that the gate accepts are in the ring, intact and in order, also when its counters wrap. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include "driver.h"

enum { RING_BYTES = 4096, PACKETS = 60 };

static void release_packet(int tap, struct iovec expected) {
  uint8_t *ring = (uint8_t *)shared + RING_OFFSET;
  if (*(uint32_t *)(ring + shared->tail % RING_BYTES) == UINT32_MAX) {
    shared->tail += RING_BYTES - shared->tail % RING_BYTES;
  }
  uint32_t *record = (uint32_t *)(ring + shared->tail % RING_BYTES);
  CHECK(shared->tail % RING_BYTES + 8 + record[0] <= RING_BYTES);
  CHECK(record[1] == (uint32_t)tap && is_equal((struct iovec){ record + 2, record[0] }, expected));
  shared->tail += 8 + (record[0] + 7) / 8 * 8;
}

bool fuzz(void) {
  setenv("TWINRUN_RING_BYTES", "4096", 1);
  setenv("TWINRUN_OUTPUT", "held", 1);
  start_shim((char *[]){ nullptr });
  /* The gate only looks at the device number. Nothing can be sent through this descriptor. */
  int tap = open("/dev/net/tun", O_PATH);
  CHECK(tap >= 0);
  shared->head = shared->tail = -8 * draw(2000);
  struct iovec held[PACKETS], parts[PARTS];
  size_t count = 0, released = 0;
  for (int step = 0; step < PACKETS; step++) {
    struct iovec packet = draw_bytes(draw(draw(4) ? 1100 : 20));
    split_bytes(packet, parts);
    if (writev(tap, parts, PARTS) == (ssize_t)packet.iov_len) {
      held[count++] = packet;
    } else {
      CHECK(packet.iov_len > RING_BYTES / 4 ? errno == EMSGSIZE : errno == EAGAIN && released < count);
    }
    while (released < count && (step == PACKETS - 1 || draw(2))) {
      release_packet(tap, held[released++]);
    }
  }
  CHECK(shared->head == shared->tail && shared->packets_in == count);
  return shared->full > 0;
}
