/* QEMU's disk requests and the engine's slots: both ends of a write are marked, and nothing is written outside the tables. */
#include "activity-log.c"
#include <stdio.h>
#include <sys/mman.h>
#include "driver.h"

enum { LOG_BYTES = TABLES_OFFSET + 2 * EXTENTS };

static struct stat read_status(int fd) {
  struct stat file;
  CHECK(fstat(fd, &file) == 0);
  return file;
}

static int open_slot(struct slot *slot, int image) {
  static uint8_t unmarked[LOG_BYTES];
  snprintf(slot->path, sizeof slot->path, "/dev/shm/twinrun-fuzz-XXXXXX");
  int log = mkstemp(slot->path);
  CHECK(write(log, memset(unmarked, 1, LOG_BYTES), LOG_BYTES) == LOG_BYTES);
  slot->device = read_status(image).st_dev;
  slot->inode = read_status(image).st_ino;
  slot->log_inode = read_status(log).st_ino + (draw(10) == 0);
  slot->extent_shift = (uint32_t)draw_unusual(22, 4);
  slot->request = activity->requests = 1;
  open_activity_logs();
  CHECK(unlink(slot->path) == 0);
  return log;
}

static void check_mark(const struct slot *slot, int log, uint64_t offset) {
  uint64_t extent = offset >> slot->extent_shift % 64;
  uint8_t mark;
  CHECK(pread(log, &mark, 1, TABLES_OFFSET + slot->generation % 2 * EXTENTS + (extent < EXTENTS ? extent : EXTENTS - 1)) == 1);
  CHECK(mark == 0);
}

bool fuzz(void) {
  start_shim((char *[]){ "qemu", nullptr });
  uint32_t index = draw(SLOTS);
  activity->slot_count = (uint32_t)draw_unusual(index + 1, 4);
  struct slot *slot = &activity->slots[index];
  int image = memfd_create("image", 0), log = open_slot(slot, image);
  bool is_open = slot->served == 1 && slot->error == 0;
  for (int step = 0; step < 40; step++) {
    slot->generation += draw(4) == 0;
    uint64_t offset = draw_unusual(512ull * draw(1 << 27), 4), bytes = draw_unusual(draw(8 << 20), 8);
    struct iovec parts[] = { { nullptr, bytes / 2 }, { nullptr, bytes - bytes / 2 } };
    bool is_vector = draw(2);
    struct iocb request = {
      .aio_lio_opcode = is_vector ? IOCB_CMD_PWRITEV : IOCB_CMD_PWRITE,
      .aio_fildes = image,
      .aio_buf = (uintptr_t)parts,
      .aio_nbytes = is_vector ? COUNT(parts) : bytes,
      .aio_offset = (int64_t)offset,
    };
    CHECK(log_request(&request));
    if (is_open && slot->generation != 0 && (int64_t)offset >= 0 && (int64_t)bytes > 0) {
      check_mark(slot, log, offset);
      check_mark(slot, log, offset + bytes - 1);
    }
  }
  CHECK(read_status(log).st_size == LOG_BYTES);
  return is_open;
}
