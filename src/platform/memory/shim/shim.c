/*
 * Preload shim: loaded into QEMU with LD_PRELOAD, for eight tasks that an external process cannot perform.
 *
 *   1. Output gate: depending on `mode`, a packet that QEMU writes to a tap is passed, buffered in a shared-memory ring, or
 *      dropped. Only the engine releases buffered packets, so none leave if the engine dies.
 *   2. Guest memory: records its mappings and exports QEMU's dirty log (dirty-log.c). As a fallback it opens a userfaultfd, which
 *      the engine duplicates with pidfd_getfd to register and scan the memory.
 *   3. Event filter: while `quiet` is set, hides each checkpoint's STOP and RESUME events from QEMU's monitors.
 *   4. Shutdown filter: while `button_only` is set, rejects libvirt's shutdown through the guest agent.
 *   5. Clock compensation across checkpoints and takeovers: guest-clock.c.
 *   6. Resume filter: while `may_run` is MAY_RUN_NO, rejects libvirt's `cont`.
 *   7. Free page reporting: prevents QEMU from discarding the reported pages.
 *   8. Shorter checkpoint pauses: virtio-queues.c and virtio-notifiers.c.
 *
 * State is shared through the memfd "twinrun-shim", which the engine finds in /proc/PID/fd. shim.h defines its layout; the engine
 * accesses it in src/platform/memory/shim.ts and output-gate.ts.
 *
 * Ring: `head`, `released` and `tail` are byte counters modulo 2^32, whose low bits are the offset in the ring. A record is {u32
 * bytes, u32 fd} followed by the packet, padded to 8 bytes; bytes = SKIP means "wrap to the start". QEMU advances `head`. The
 * engine advances `released` *before* it writes a packet (at-most-once delivery, even if the engine dies in between) and `tail`
 * afterwards (so that the space is not reused during the write).
 *
 * Lock: QEMU holds `lock` while it writes one packet, because iothreads may write to taps without QEMU's big lock. The engine
 * takes it only to open the gate, so that no packet overtakes the buffered ones. QEMU never blocks on the engine: after a bounded
 * spin it gets EAGAIN, queues the packet and retries, as with a full tap.
 *
 * Lease: in this mode packets pass until `leased_until` and are buffered afterwards, so the gate closes if the engine dies or
 * hangs. While any packet is buffered, later ones are buffered too, to preserve their order.
 *
 * Direct system calls instead of dlsym let the shim work before libc is initialized, and in QEMU's seccomp sandbox.
 * The shim runs with the glibc of KubeVirt's launcher image, so build.sh rejects calls that need a recent one, such as fstat.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sched.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include "shim.h"

#define SKIP 0xffffffffu

struct shared *shared;
static uint8_t *ring;
/* The balloon has free page reporting. */
static bool keeps_pages;
/* The file behind each of `shared->mappings`; zeros for anonymous memory. */
static struct { dev_t device; ino_t inode; } mapped_files[MAPPINGS];

/* UFFD_USER_MODE_ONLY needs no capability, and loses nothing: with WP_ASYNC the kernel resolves faults itself. */
static void open_userfaultfd(void) {
  enum { USER_MODE_ONLY = 1 };
  struct uffdio_api api = { .api = UFFD_API,
    .features = 1u << 0 /* PAGEFAULT_FLAG_WP */ | 1u << 12 /* HUGETLBFS_SHMEM */ | 1u << 13 /* UNPOPULATED */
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

static bool is_wanted(void) {
  const char *name = program_invocation_short_name, *env = getenv("TWINRUN_SHIM");
  return strncmp(name, "qemu-system", 11) == 0 || strncmp(name, "qemu-kvm", 8) == 0 || (env && strcmp(env, "1") == 0);
}

/* True if an argument enables the balloon's free page reporting, as an option or in libvirt's JSON. */
static bool has_page_reporting(char **arguments) {
  static const char name[] = "free-page-reporting";
  for (; *arguments != NULL; arguments++) {
    for (const char *at = strstr(*arguments, name); at != NULL; at = strstr(at, name)) {
      at += sizeof name - 1;
      at += strspn(at, "\": =");
      if (strncmp(at, "false", 5) != 0 && strncmp(at, "off", 3) != 0) {
        return true;
      }
    }
  }
  return false;
}

/* Without strtoul, which needs glibc 2.38 at run time when it is compiled with that version or a later one. */
static uint32_t parse_ring_bytes(const char *text) {
  enum { MIN = 4096, MAX = 1 << 30 };
  uint64_t bytes = 0;
  for (; text != NULL && *text >= '0' && *text <= '9' && bytes <= MAX; text++) {
    bytes = bytes * 10 + (uint64_t)(*text - '0');
  }
  return bytes < MIN || bytes > MAX || (bytes & (bytes - 1)) ? RING_BYTES_DEFAULT : (uint32_t)bytes;
}

/* glibc passes the arguments of main to constructors. */
__attribute__((constructor)) static void start(int count, char **arguments) {
  if (!is_wanted()) {
    return;
  }
  keeps_pages = count > 0 && has_page_reporting(arguments);
  unsetenv("TWINRUN_SHIM"); /* Do not activate the shim in QEMU's helper programs. */
  const char *output = getenv("TWINRUN_OUTPUT");
  uint32_t ring_bytes = parse_ring_bytes(getenv("TWINRUN_RING_BYTES"));
  int fd = memfd_create("twinrun-shim", MFD_CLOEXEC);
  size_t bytes = RING_OFFSET + (size_t)ring_bytes;
  if (fd < 0 || ftruncate(fd, (off_t)bytes) != 0) {
    return;
  }
  void *at = (void *)syscall(SYS_mmap, NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (at == MAP_FAILED) {
    return;
  }
  struct shared *fresh = at;
  fresh->version = VERSION;
  fresh->ring_bytes = ring_bytes;
  fresh->ring_offset = RING_OFFSET;
  fresh->mode = !output ? MODE_OPEN
    : strcmp(output, "held") == 0 ? MODE_HELD
    : strcmp(output, "closed") == 0 ? MODE_CLOSED : MODE_OPEN;
  fresh->userfaultfd = -1;
  fresh->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  ring = (uint8_t *)at + RING_OFFSET;
  shared = fresh;
  __atomic_store_n(&fresh->magic, MAGIC, __ATOMIC_RELEASE); /* Written last, to publish the other fields. */
}

/* ---- 1. output gate ---- */

static bool is_tap(int fd) {
  struct stat info;
  return syscall(SYS_fstat, fd, &info) == 0 && S_ISCHR(info.st_mode) && info.st_rdev == makedev(10, 200);
}

static bool take_lock(void) {
  for (int tries = 0; tries < 2000; tries++) {
    uint32_t expected = LOCK_FREE;
    if (__atomic_compare_exchange_n(&shared->lock, &expected, LOCK_QEMU, false, __ATOMIC_SEQ_CST, __ATOMIC_RELAXED)) {
      return true;
    }
    sched_yield();
  }
  return false;
}

/* QEMU retries as soon as the tap is writable, which it always is. The short sleep avoids a busy loop. */
static ssize_t refuse(void) {
  nanosleep(&(struct timespec){ .tv_nsec = 200000 }, NULL);
  errno = EAGAIN;
  return -1;
}

static bool hold(int fd, const struct iovec *iov, int count, uint32_t bytes) {
  uint32_t head = shared->head, size = shared->ring_bytes, need = 8 + ((bytes + 7) & ~7u);
  uint32_t to_end = size - (head & (size - 1)), skip = need > to_end ? to_end : 0;
  if (need + skip > size - (head - __atomic_load_n(&shared->tail, __ATOMIC_SEQ_CST))) {
    __atomic_add_fetch(&shared->full, 1, __ATOMIC_RELAXED);
    return false;
  }
  if (skip) {
    memcpy(ring + (head & (size - 1)), &(uint32_t[2]){ SKIP, 0 }, 8);
    head += skip;
  }
  uint8_t *at = ring + (head & (size - 1));
  memcpy(at, &(uint32_t[2]){ bytes, (uint32_t)fd }, 8);
  at += 8;
  /* Gather the iovec (vnet header, fragments) into one record, because a tap expects one packet per write. */
  for (int i = 0; i < count; i++) {
    memcpy(at, iov[i].iov_base, iov[i].iov_len);
    at += iov[i].iov_len;
  }
  __atomic_add_fetch(&shared->packets_in, 1, __ATOMIC_RELAXED);
  __atomic_store_n(&shared->head, head + need, __ATOMIC_SEQ_CST);
  return true;
}

static bool passes(uint32_t mode) {
  struct timespec now;
  if (mode != MODE_LEASED || shared->head != __atomic_load_n(&shared->tail, __ATOMIC_SEQ_CST)
      || clock_gettime(CLOCK_MONOTONIC, &now) != 0) {
    return mode == MODE_OPEN;
  }
  uint32_t now_ms = (uint32_t)((uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000);
  return (int32_t)(__atomic_load_n(&shared->leased_until, __ATOMIC_SEQ_CST) - now_ms) > 0;
}

/* Takes the timestamp here, so that the measured latency includes the engine's scheduling delay. */
static void wake_engine(void) {
  struct timespec now = { 0 };
  if (__atomic_load_n(&shared->armed, __ATOMIC_SEQ_CST) && __atomic_exchange_n(&shared->armed, 0, __ATOMIC_SEQ_CST)) {
    clock_gettime(CLOCK_MONOTONIC, &now);
    __atomic_store_n(&shared->output_since, (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec, __ATOMIC_SEQ_CST);
    eventfd_write(shared->wake_fd, 1);
  }
}

static ssize_t gate(int fd, const struct iovec *iov, int count) {
  size_t bytes = 0;
  for (int i = 0; i < count; i++) {
    bytes += iov[i].iov_len;
  }
  if (!take_lock()) {
    return refuse();
  }
  ssize_t result = (ssize_t)bytes;
  bool refused = false;
  uint32_t mode = __atomic_load_n(&shared->mode, __ATOMIC_SEQ_CST);
  if (passes(mode)) {
    result = syscall(SYS_writev, fd, iov, count);
  } else if (mode == MODE_CLOSED) {
    __atomic_add_fetch(&shared->dropped, 1, __ATOMIC_RELAXED);
  } else if (bytes > shared->ring_bytes / 4) { /* Larger than a tap's maximum of 64 KiB. */
    errno = EMSGSIZE;
    result = -1;
  } else {
    refused = !hold(fd, iov, count, (uint32_t)bytes);
  }
  int error = errno;
  if (result >= 0 && !refused && mode != MODE_CLOSED) {
    __atomic_store_n(&shared->packets_sent, shared->packets_sent + 1, __ATOMIC_RELAXED); /* The lock admits one writer. */
  }
  __atomic_store_n(&shared->lock, LOCK_FREE, __ATOMIC_SEQ_CST);
  wake_engine();
  errno = error;
  return refused ? refuse() : result;
}

ssize_t writev(int fd, const struct iovec *iov, int count) {
  return shared && is_tap(fd) ? gate(fd, iov, count) : syscall(SYS_writev, fd, iov, count);
}

ssize_t write(int fd, const void *from, size_t bytes) {
  /* Shorter than an Ethernet header: mostly eventfds, which are too frequent for an fstat each. */
  return shared && bytes >= 14 && is_tap(fd) ? gate(fd, &(struct iovec){ (void *)from, bytes }, 1)
    : syscall(SYS_write, fd, from, bytes);
}

/* ---- 2. guest memory ---- */

/* RAM blocks are recognized by MAP_FIXED: QEMU reserves address space first and then maps each block into it. */
static void note_mapping(void *address, size_t bytes, int prot, int flags, int fd) {
  if (!shared || !(flags & MAP_FIXED) || !(prot & PROT_WRITE)) {
    return;
  }
  if (shared->userfaultfd < 0 && shared->userfault_error == 0) {
    open_userfaultfd(); /* Not in start(): with -daemonize the memory belongs to the forked child. */
  }
  if (shared->clock == CLOCK_UNKNOWN) {
    keep_guest_clock();
    offer_dirty_log();
    skip_unused_queues();
    disable_idle_ioeventfds();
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
  shared->mappings[slot] = (struct mapping){ (uintptr_t)address, bytes, kind,
    __atomic_add_fetch(&order, 1, __ATOMIC_RELAXED) };
  if (slot == count) {
    __atomic_store_n(&shared->mapping_count, count + 1, __ATOMIC_RELEASE);
  }
}

void *mmap(void *address, size_t bytes, int prot, int flags, int fd, off_t offset) {
  void *at = (void *)syscall(SYS_mmap, address, bytes, prot, flags, fd, offset);
  if (at != MAP_FAILED) {
    note_mapping(at, bytes, prot, flags, fd);
  }
  return at;
}
void *mmap64(void *address, size_t bytes, int prot, int flags, int fd, off_t offset) __attribute__((alias("mmap")));

static const struct mapping *find_mapping(const void *address) {
  for (uint32_t slot = 0; shared && slot < shared->mapping_count; slot++) {
    if ((uintptr_t)address - shared->mappings[slot].address < shared->mappings[slot].bytes) {
      return &shared->mappings[slot];
    }
  }
  return NULL;
}

/*
 * QEMU requests huge pages for all guest memory. In shared memory a single write would then dirty 2 MiB per checkpoint, and some
 * kernels miss such writes entirely (src/platform/memory/huge-pages.ts). Section 7 explains why discards are ignored.
 */
int madvise(void *address, size_t bytes, int advice) {
  const struct mapping *mapping = find_mapping(address);
  bool is_discard = advice == MADV_DONTNEED || advice == MADV_REMOVE;
  if (mapping != NULL && (advice == MADV_HUGEPAGE ? mapping->flags & MAPPING_SHARED : is_discard && keeps_pages)) {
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

/* ---- 3. event filter ---- */

/*
 * A STOP event is buffered until its cause is known. A checkpoint's STOP is followed by RESUME before any command response, and
 * both are dropped; only events of drained block jobs can come between them. Any other STOP is sent before the next response,
 * which belongs to the command that caused it. Otherwise libvirt would consider a paused guest running.
 */
enum { MONITORS = 8, LINE_BYTES = 160 };
enum event { OTHER, STOP, RESUME };
struct held_stop { size_t bytes; int fd; char line[LINE_BYTES]; };

static struct held_stop held_stops[MONITORS]; /* bytes = 0 marks a free one */
static uint32_t held_stops_count, held_stops_lock;

static bool ends_with(const char *line, size_t bytes, const char *tail, size_t tail_bytes) {
  return bytes > tail_bytes && memcmp(line + bytes - tail_bytes, tail, tail_bytes) == 0;
}

static bool begins_with(const struct msghdr *message, const char *start, size_t start_bytes) {
  const struct iovec *part = message->msg_iov;
  return message->msg_iovlen > 0 && part->iov_len >= start_bytes && memcmp(part->iov_base, start, start_bytes) == 0;
}

/* Matches exactly one event line: {"timestamp": {…}, "event": "STOP"}\r\n. Partial lines and batches are OTHER. */
static enum event read_event(const struct msghdr *message) {
  static const char start[] = "{\"timestamp\": {";
  static const char stop[] = "}, \"event\": \"STOP\"}\r\n", resume[] = "}, \"event\": \"RESUME\"}\r\n";
  if (message->msg_iovlen != 1 || message->msg_controllen != 0 || !begins_with(message, start, sizeof start - 1)) {
    return OTHER;
  }
  const char *line = message->msg_iov->iov_base;
  size_t bytes = message->msg_iov->iov_len;
  if (bytes > LINE_BYTES || memchr(line, '\n', bytes - 1) != NULL) {
    return OTHER;
  }
  if (ends_with(line, bytes, stop, sizeof stop - 1)) {
    return STOP;
  }
  return ends_with(line, bytes, resume, sizeof resume - 1) ? RESUME : OTHER;
}

static struct held_stop *find_held_stop(int fd) {
  for (struct held_stop *held = held_stops; held < held_stops + MONITORS; held++) {
    if (held->bytes != 0 && held->fd == fd) {
      return held;
    }
  }
  return NULL;
}

static void forget_held_stop(struct held_stop *held) {
  held->bytes = 0;
  __atomic_sub_fetch(&held_stops_count, 1, __ATOMIC_RELEASE);
}

static bool hold_stop(int fd, const struct iovec *line) {
  for (struct held_stop *held = held_stops; held < held_stops + MONITORS; held++) {
    if (held->bytes == 0) {
      memcpy(held->line, line->iov_base, line->iov_len);
      held->fd = fd;
      held->bytes = line->iov_len;
      __atomic_add_fetch(&held_stops_count, 1, __ATOMIC_RELEASE);
      return true;
    }
  }
  return false;
}

/* Returns true if the next message can be sent, or false with errno set. */
static bool send_held_stop(struct held_stop *held, int flags) {
  ssize_t sent = syscall(SYS_sendto, held->fd, held->line, held->bytes, flags, NULL, 0);
  if (sent < 0 && (errno == EAGAIN || errno == EINTR)) {
    return false;
  }
  if (sent >= 0 && (size_t)sent < held->bytes) {
    held->bytes -= (size_t)sent;
    memmove(held->line, held->line + sent, held->bytes);
    errno = EAGAIN;
    return false;
  }
  forget_held_stop(held); /* Sent, or the client has disconnected. */
  return true;
}

enum verdict { SEND, SWALLOW, TRY_AGAIN };

static enum verdict judge_message(int fd, const struct msghdr *message, int flags) {
  static const char greeting[] = "{\"QMP\": ", any_event[] = "{\"timestamp\": {";
  enum event event = read_event(message);
  struct held_stop *held = find_held_stop(fd);
  if (held != NULL && event == RESUME) {
    forget_held_stop(held);
    __atomic_add_fetch(&shared->quieted, 2, __ATOMIC_RELAXED);
    return SWALLOW;
  }
  if (held != NULL && begins_with(message, greeting, sizeof greeting - 1)) {
    forget_held_stop(held); /* A new client has reused the descriptor. */
  } else if (held != NULL && !begins_with(message, any_event, sizeof any_event - 1) && !send_held_stop(held, flags)) {
    return TRY_AGAIN;
  }
  return event == STOP && shared->quiet && hold_stop(fd, message->msg_iov) ? SWALLOW : SEND;
}

ssize_t sendmsg(int fd, const struct msghdr *message, int flags) {
  if (shared && (shared->quiet || __atomic_load_n(&held_stops_count, __ATOMIC_ACQUIRE) != 0)) {
    while (__atomic_exchange_n(&held_stops_lock, 1, __ATOMIC_ACQUIRE) != 0) {
      sched_yield();
    }
    enum verdict verdict = judge_message(fd, message, flags);
    __atomic_store_n(&held_stops_lock, 0, __ATOMIC_RELEASE);
    if (verdict != SEND) {
      return verdict == SWALLOW ? (ssize_t)message->msg_iov->iov_len : -1;
    }
  }
  return syscall(SYS_sendmsg, fd, message, flags);
}

/* ---- 4. shutdown filter ---- */

/*
 * libvirt shuts a guest down through the guest agent, and falls back to the ACPI power button. The engine cannot observe the
 * former, but receives POWERDOWN for the latter before the guest reacts. libvirt sends each command in a single write, after the
 * response to the previous one. Reboot requests pass.
 */
static bool is_shutdown(const struct msghdr *message, ssize_t bytes) {
  static const char command[] = "{\"execute\":\"guest-shutdown\",", mode[] = "\"mode\":\"powerdown\"";
  const struct iovec *line = message->msg_iov;
  return bytes > 0 && (size_t)bytes <= line->iov_len && begins_with(message, command, sizeof command - 1)
    && ends_with(line->iov_base, (size_t)bytes, "\n", 1) && memmem(line->iov_base, (size_t)bytes, mode, sizeof mode - 1) != NULL;
}

static bool is_agent_channel(int fd) {
  static const char name[] = "/org.qemu.guest_agent.0";
  struct sockaddr_un address = { 0 };
  socklen_t bytes = sizeof address;
  return syscall(SYS_getsockname, fd, &address, &bytes) == 0 && address.sun_family == AF_UNIX
    && ends_with(address.sun_path, strnlen(address.sun_path, sizeof address.sun_path), name, sizeof name - 1);
}

/* ---- 6. resume filter ---- */

/*
 * libvirt sends a command in a single write, but QEMU reads it byte by byte, so peek at it before the first read. The rest of the
 * line, which has the command's id, completes the error response. The engine's own `cont` has "arguments" and passes.
 */
static bool refuse_cont(int fd) {
  static const char command[] = "{\"execute\":\"cont\"", own[] = "{\"execute\":\"cont\",\"arguments\"";
  static const char refusal[] = "{\"error\": {\"class\": \"GenericError\", \"desc\": \"the guest has another side and has to stand "
    "still for now; it goes on by itself: kubectl twinrun status\"}";
  enum { COMMAND_BYTES = sizeof command - 1 };
  char line[LINE_BYTES] = { 0 };
  ssize_t bytes = syscall(SYS_recvfrom, fd, line, sizeof line, MSG_PEEK | MSG_DONTWAIT, NULL, NULL);
  const char *end = bytes > 0 ? memchr(line, '\n', (size_t)bytes) : NULL;
  if (end == NULL || memcmp(line, command, COMMAND_BYTES) != 0 || memcmp(line, own, sizeof own - 1) == 0) {
    return false;
  }
  bytes = syscall(SYS_recvfrom, fd, line, (size_t)(end + 1 - line), MSG_DONTWAIT, NULL, NULL);
  struct iovec answer[] = { { (void *)refusal, sizeof refusal - 1 }, { line + COMMAND_BYTES, (size_t)bytes - COMMAND_BYTES } };
  syscall(SYS_sendmsg, fd, &(struct msghdr){ .msg_iov = answer, .msg_iovlen = 2 }, MSG_DONTWAIT | MSG_NOSIGNAL);
  return true;
}

ssize_t recvmsg(int fd, struct msghdr *message, int flags) {
  static const char refusal[] = "{\"error\": {\"class\": \"GenericError\", \"desc\": \"the guest has two sides, and this one "
    "alone is to end: press its power button\"}}\n";
  if (shared && shared->may_run == MAY_RUN_NO && !(flags & MSG_PEEK) && refuse_cont(fd)) {
    errno = EAGAIN;
    return -1;
  }
  ssize_t bytes = syscall(SYS_recvmsg, fd, message, flags);
  if (!shared || !shared->button_only || (flags & MSG_PEEK) || !is_shutdown(message, bytes) || !is_agent_channel(fd)) {
    return bytes;
  }
  syscall(SYS_sendto, fd, refusal, sizeof refusal - 1, MSG_DONTWAIT | MSG_NOSIGNAL, NULL, 0);
  errno = EAGAIN; /* QEMU sees no data. */
  return -1;
}

/* ---- 7. free page reporting ---- */

/*
 * QEMU discards a reported page with madvise and by punching a hole in the backing file. That removes the page table entry, the
 * only record of a write since the last checkpoint. Soft-dirty bits are always lost; userfaultfd state is lost if the kernel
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
  if (keeps_pages && (mode & FALLOC_FL_PUNCH_HOLE) && is_guest_memory(fd)) {
    return 0;
  }
  return (int)syscall(SYS_fallocate, fd, mode, offset, bytes);
}
int fallocate64(int fd, int mode, off_t offset, off_t bytes) __attribute__((alias("fallocate")));
