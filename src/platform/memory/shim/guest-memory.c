/*
 * Records the mappings of guest memory, and prevents the huge pages and discards that would hide writes to it. As a fallback for
 * QEMU's dirty log it opens a userfaultfd, which the engine duplicates with pidfd_getfd to register and scan the memory.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "shim.h"

static void (*on_first_mapping)(void);
/* The balloon has free page reporting. */
static bool ignores_discards;
/* The file behind each of `shared->mappings`; zeros for anonymous memory. */
static struct {
  dev_t device;
  ino_t inode;
} mapped_files[MAPPINGS];

/* True if an argument enables the balloon's free page reporting, as an option or in libvirt's JSON. */
static bool has_page_reporting(char **arguments) {
  static const char name[] = "free-page-reporting";
  for (; *arguments != nullptr; arguments++) {
    for (const char *at = strstr(*arguments, name); at != nullptr; at = strstr(at, name)) {
      at += sizeof name - 1;
      at += strspn(at, "\": =");
      if (strncmp(at, "false", 5) != 0 && strncmp(at, "off", 3) != 0) {
        return true;
      }
    }
  }
  return false;
}

void watch_guest_memory(char **arguments, void (*notify)(void)) {
  ignores_discards = arguments != nullptr && has_page_reporting(arguments);
  on_first_mapping = notify;
}

/* ---- mappings ---- */

/* UFFD_USER_MODE_ONLY needs no capability, and loses nothing: with WP_ASYNC the kernel resolves faults itself. */
static void open_userfaultfd(void) {
  enum { USER_MODE_ONLY = 1 };
  struct uffdio_api api = { .api = UFFD_API,
                            .features =
                              1u << 0 /* PAGEFAULT_FLAG_WP */ | 1u << 12 /* HUGETLBFS_SHMEM */ | 1u << 13 /* UNPOPULATED */
                              | 1u << 15 /* ASYNC */ };
  int fd = (int)syscall(SYS_userfaultfd, O_CLOEXEC | O_NONBLOCK | USER_MODE_ONLY);
  if (fd >= 0 && ioctl(fd, UFFDIO_API, &api) == 0) {
    shared->userfaultfd = fd;
    return;
  }
  shared->userfault_error = errno;
  if (fd >= 0) {
    close(fd);
  }
}

/* RAM blocks are recognized by MAP_FIXED: QEMU reserves address space first and then maps each block into it. */
static void record_mapping(void *address, size_t bytes, int prot, int flags, int fd) {
  if (!shared || !(flags & MAP_FIXED) || !(prot & PROT_WRITE)) {
    return;
  }
  if (shared->userfaultfd < 0 && shared->userfault_error == 0) {
    open_userfaultfd(); /* Not in start(): with -daemonize the memory belongs to the forked child. */
  }
  void (*notify)(void) = on_first_mapping;
  on_first_mapping = nullptr;
  if (notify != nullptr) {
    notify();
  }
  static uint32_t order;
  uint32_t count = shared->mapping_count, slot = 0;
  while (slot < count && shared->mappings[slot].bytes != 0 && shared->mappings[slot].address != (uintptr_t)address) {
    slot++;
  }
  if (slot == MAPPINGS) {
    shared->mappings_lost++;
    return;
  }
  uint32_t kind = flags & MAP_SHARED ? MAPPING_SHARED : 0;
  if (kind && syscall(SYS_madvise, address, bytes, MADV_NOHUGEPAGE) == 0) {
    kind |= MAPPING_NEVER_HUGE;
  }
  struct stat file;
  bool has_file = !(flags & MAP_ANONYMOUS) && syscall(SYS_fstat, fd, &file) == 0;
  mapped_files[slot].device = has_file ? file.st_dev : 0;
  mapped_files[slot].inode = has_file ? file.st_ino : 0;
  shared->mappings[slot] = (struct mapping){ (uintptr_t)address, bytes, kind, __atomic_add_fetch(&order, 1, __ATOMIC_RELAXED) };
  if (slot == count) {
    __atomic_store_n(&shared->mapping_count, count + 1, __ATOMIC_RELEASE);
  }
}

void *mmap(void *address, size_t bytes, int prot, int flags, int fd, off_t offset) {
  void *at = (void *)syscall(SYS_mmap, address, bytes, prot, flags, fd, offset);
  if (at != MAP_FAILED) {
    record_mapping(at, bytes, prot, flags, fd);
  }
  return at;
}
[[gnu::alias("mmap")]] void *mmap64(void *address, size_t bytes, int prot, int flags, int fd, off_t offset);

static const struct mapping *find_mapping(const void *address) {
  for (uint32_t slot = 0; shared && slot < shared->mapping_count; slot++) {
    if ((uintptr_t)address - shared->mappings[slot].address < shared->mappings[slot].bytes) {
      return &shared->mappings[slot];
    }
  }
  return nullptr;
}

/*
 * QEMU requests huge pages for all guest memory. In shared memory a single write would then dirty 2 MiB per checkpoint, and some
 * kernels miss such writes entirely (src/platform/memory/huge-pages.ts). The next section explains why discards are ignored.
 */
int madvise(void *address, size_t bytes, int advice) {
  const struct mapping *mapping = find_mapping(address);
  bool is_discard = advice == MADV_DONTNEED || advice == MADV_REMOVE;
  if (mapping != nullptr && (advice == MADV_HUGEPAGE ? mapping->flags & MAPPING_SHARED : is_discard && ignores_discards)) {
    return 0;
  }
  return (int)syscall(SYS_madvise, address, bytes, advice);
}

int munmap(void *address, size_t bytes) {
  for (uint32_t slot = 0; shared && slot < shared->mapping_count; slot++) {
    struct mapping *mapping = &shared->mappings[slot];
    if (mapping->address >= (uintptr_t)address && mapping->address < (uintptr_t)address + bytes) {
      mapping->bytes = 0;
    }
  }
  return (int)syscall(SYS_munmap, address, bytes);
}

/* ---- free page reporting ---- */

/*
 * QEMU discards a reported page with madvise and by punching a hole in the backing file. That removes the page table entry, the
 * only record of a write since the last checkpoint. The state of userfaultfd is lost if the kernel
 * frees the empty page table, which PAGEMAP_SCAN then skips. A guest with init_on_free relies on freed pages being zero, but the
 * standby would retain their old content. So discards are ignored, as any host may do. Without free page reporting, ballooned
 * pages are still discarded, because no guest relies on their content.
 */
static bool is_guest_memory(int fd) {
  struct stat file;
  if (!shared || syscall(SYS_fstat, fd, &file) != 0) {
    return false;
  }
  for (uint32_t slot = 0; slot < shared->mapping_count; slot++) {
    if (shared->mappings[slot].bytes != 0 && mapped_files[slot].device == file.st_dev && mapped_files[slot].inode == file.st_ino) {
      return true;
    }
  }
  return false;
}

int fallocate(int fd, int mode, off_t offset, off_t bytes) {
  if (ignores_discards && (mode & FALLOC_FL_PUNCH_HOLE) && is_guest_memory(fd)) {
    return 0;
  }
  return log_activity(fd, offset, (size_t)bytes) ? (int)syscall(SYS_fallocate, fd, mode, offset, bytes) : -1;
}
[[gnu::alias("fallocate")]] int fallocate64(int fd, int mode, off_t offset, off_t bytes);
