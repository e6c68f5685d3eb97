/* The memory that the shim's checkpoints share with the engine, and the signal that wakes the engine. See capture.h. */
#define _GNU_SOURCE
#include <sys/eventfd.h>
#include <sys/file.h>
#include <unistd.h>
#include "capture.h"

enum { CAPTURE_VERSION = 1 };

struct capture *capture;
static int memfd = -1, progress_fd;

void signal_engine(void) {
  eventfd_write(progress_fd, 1);
}

/* An engine locks the memfd, and the lock ends with its process. */
bool has_engine(void) {
  if (flock(memfd, LOCK_SH | LOCK_NB) != 0) {
    return true;
  }
  flock(memfd, LOCK_UN);
  return false;
}

int open_capture(int permit_fd) {
  progress_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  capture = progress_fd < 0 ? nullptr : map_shared_memory("twinrun-capture", sizeof *capture, &memfd);
  if (capture == nullptr) {
    close(progress_fd);
    return -1;
  }
  capture->version = CAPTURE_VERSION;
  capture->permit_fd = (uint32_t)permit_fd;
  capture->progress_fd = (uint32_t)progress_fd;
  return memfd;
}
