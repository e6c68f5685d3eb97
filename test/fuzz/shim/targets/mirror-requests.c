/* A mirror's requests and the engine's words: each request takes one path with all its data, and only the ring's get its reply. */
#include "write-ring.c"
#include <sys/mman.h>
#include "driver.h"

static uint32_t tail;

static void read_ring(void *target, size_t bytes) {
  for (size_t at = 0; at < bytes; at++) {
    ((uint8_t *)target)[at] = ring->data[tail++ % DATA_BYTES];
  }
}

/* Skips flushes. False if the ring has no write. */
static bool has_write(uint64_t offset, struct iovec data) {
  struct record record = { .type = RECORD_FLUSH };
  while (record.type == RECORD_FLUSH && tail != ring->head) {
    read_ring(&record, sizeof record);
  }
  if (record.type == RECORD_FLUSH) {
    return false;
  }
  struct iovec copy = draw_bytes(data.iov_len);
  read_ring(copy.iov_base, copy.iov_len);
  CHECK(record.type == RECORD_WRITE && record.offset == offset && record.bytes == data.iov_len && is_equal(copy, data));
  return true;
}

static bool offer_ring(int qemu, int engine, int image) {
  uint8_t offer[TOKEN_BYTES + 1], disk = (uint8_t)draw_unusual(draw(DISKS), 8);
  struct stat file;
  CHECK(fstat(image, &file) == 0);
  ring->images[disk % DISKS].device = file.st_dev;
  ring->images[disk % DISKS].inode = file.st_ino;
  memcpy(offer, memset(ring->token, 7, TOKEN_BYTES), TOKEN_BYTES);
  offer[TOKEN_BYTES] = disk;
  CHECK(write(engine, offer, sizeof offer) == sizeof offer);
  CHECK(receive_as_qemu(qemu, draw_bytes(sizeof offer)) == sizeof offer);
  CHECK((find_link(qemu) != nullptr) == (disk < DISKS));
  return disk < DISKS;
}

static bool send_write(int qemu, int engine, uint64_t cookie) {
  uint64_t offset = draw_unusual(512ull * draw(1 << 20), 8);
  struct iovec data = draw_bytes(draw(4) == 0 ? 1 + draw(2000) : 512 * (1 + draw(16))), parts[PARTS];
  struct nbd_request request = { htobe32(NBD_REQUEST_MAGIC), 0, htobe16(NBD_WRITE), cookie, htobe64(offset), 0 };
  request.bytes = htobe32((uint32_t)data.iov_len);
  record_image_write(3, (off_t)offset, data.iov_len);
  send_as_qemu(qemu, copy_bytes(&request, sizeof request));
  split_bytes(data, parts);
  CHECK(sendmsg(qemu, &(struct msghdr){ .msg_iov = parts, .msg_iovlen = PARTS }, 0) == (ssize_t)data.iov_len);
  bool is_in_ring = has_write(offset, data);
  CHECK(receive_as_peer(engine).iov_len == (is_in_ring ? 0 : sizeof request + data.iov_len));

  struct nbd_reply expected = { htobe32(NBD_REPLY_MAGIC), 0, cookie }, reply;
  if (!is_in_ring) {
    CHECK(receive_as_qemu(qemu, draw_bytes(4)) < 0 && write(engine, &expected, sizeof expected) == sizeof expected);
  }
  for (size_t at = 0, bytes; at < sizeof reply; at += bytes) {
    bytes = 1 + draw(sizeof reply - at);
    CHECK(receive_as_qemu(qemu, (struct iovec){ (uint8_t *)&reply + at, bytes }) == (ssize_t)bytes);
  }
  CHECK(memcmp(&reply, &expected, sizeof reply) == 0);
  return is_in_ring;
}

bool fuzz(void) {
  start_shim((char *[]){ "qemu", nullptr });
  int sockets[2], image = memfd_create("image", 0);
  CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, sockets) == 0);
  /* Near the end of the data and of the counters. */
  tail = ring->head = ring->completed_head = ring->confirmed = -16 * draw(4096);
  bool is_linked = offer_ring(sockets[0], sockets[1], image), has_used_ring = false;
  for (uint64_t cookie = 0; is_linked && cookie < 40; cookie++) {
    ring->takes_writes = draw(8) != 0;
    ring->limit = tail + (uint32_t)draw_unusual(DATA_BYTES / 2, 4);
    bool is_in_ring = send_write(sockets[0], sockets[1], cookie);
    CHECK(!is_in_ring || !are_writes_confirmed());
    ring->confirmed = ring->head;
    if (draw(3) == 0) {
      bool needs_record = find_link(sockets[0])->has_unflushed;
      CHECK(fdatasync(image) == 0 && are_writes_confirmed() == !(needs_record && ring->takes_writes));
    }
    has_used_ring |= is_in_ring;
  }
  /* Anything else on that socket is refused or passed on. */
  struct iovec garbage = draw_bytes(1 + draw(64));
  sendmsg(sockets[0], &(struct msghdr){ .msg_iov = &garbage, .msg_iovlen = 1 }, 0);
  CHECK(close(sockets[0]) == 0 && find_link(sockets[0]) == nullptr && reserved_bytes == 0);
  return has_used_ring;
}
