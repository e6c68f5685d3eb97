/*
 * Makes a test's QEMU faulty. It is linked with the shim, and acts just before the shim wakes the engine, which it does for every
 * checkpoint. The file RUN_DIRECTORY/GUEST.fault has one of these commands:
 *
 *   pin FD WORD VALUE    overwrites a 32-bit word of a memfd
 *   block FD WORD        makes that word name a blocking eventfd whose counter is full
 *   unseal FD NAME       replaces a memfd with one of the same size and header that can shrink
 *
 * QEMU also leaves the agent's cgroup for the one that QEMU_CGROUP_PROCS names, because a pod has a cgroup of its own.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static char fault_path[PATH_MAX];

[[gnu::constructor(101)]] static void leave_agent(void) {
  const char *directory = getenv("TWINRUN_RUN_DIRECTORY"), *guest = getenv("TWINRUN_GUEST");
  if (directory == nullptr || guest == nullptr) {
    return;
  }
  snprintf(fault_path, sizeof fault_path, "%s/%s.fault", directory, guest);
#ifdef QEMU_CGROUP_PROCS
  int fd = open(QEMU_CGROUP_PROCS, O_WRONLY | O_CLOEXEC);
  if (fd < 0 || syscall(SYS_write, fd, "0", 1) != 1) {
    abort();
  }
  close(fd);
#endif
}

static void unseal(int fd, const char *name) {
  char header[8192];
  struct stat file;
  if (syscall(SYS_fcntl, fd, F_GET_SEALS) == F_SEAL_SEAL) {
    return; /* Replaced already. */
  }
  int copy = memfd_create(name, MFD_CLOEXEC);
  if (fstat(fd, &file) != 0 || ftruncate(copy, file.st_size) != 0 || syscall(SYS_pread64, fd, header, sizeof header, 0) < 0
      || syscall(SYS_pwrite64, copy, header, sizeof header, 0) < 0 || syscall(SYS_dup3, copy, fd, O_CLOEXEC) < 0) {
    abort();
  }
  close(copy);
}

static int get_full_eventfd(void) {
  static int fd = -1;
  if (fd < 0) {
    fd = eventfd(0, EFD_CLOEXEC);
    syscall(SYS_write, fd, &(uint64_t){ UINT64_MAX - 1 }, sizeof(uint64_t));
  }
  return fd;
}

static void apply_fault(void) {
  char command[128] = { 0 }, name[64];
  int file = open(fault_path, O_RDONLY | O_CLOEXEC), fd;
  uint32_t word, value;
  if (file < 0) {
    return;
  }
  syscall(SYS_read, file, command, sizeof command - 1);
  close(file);
  if (sscanf(command, "pin %d %u %u", &fd, &word, &value) == 3) {
    syscall(SYS_pwrite64, fd, &value, sizeof value, 4L * word);
  } else if (sscanf(command, "block %d %u", &fd, &word) == 2) {
    value = (uint32_t)get_full_eventfd();
    syscall(SYS_pwrite64, fd, &value, sizeof value, 4L * word);
  } else if (sscanf(command, "unseal %d %63s", &fd, name) == 2) {
    unseal(fd, name);
  }
}

int __real_eventfd_write(int fd, eventfd_t count);

int __wrap_eventfd_write(int fd, eventfd_t count) {
  apply_fault();
  return __real_eventfd_write(fd, count);
}
