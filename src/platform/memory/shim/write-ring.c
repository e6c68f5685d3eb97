/*
 * Write ring: answers the NBD writes of a disk's mirror inside QEMU, and passes them to the engine in shared memory, together with
 * the VM's flushes. A mirror never forwards a flush, so those are taken from fdatasync.
 *
 * The engine offers the ring in the NBD handshake. A request that the ring does not take goes to the socket, where the engine can
 * delay its reply. So no write waits here. The engine empties the ring before it reads from a socket, which preserves the order
 * of any two requests of which one was made after the other had completed.
 *
 * QEMU skips a flush if no write to the image has completed since the previous flush began. That previous flush therefore also
 * stands for each write that the image had by then, and the mirror had not yet sent. There is none while the ring takes all writes,
 * because the mirror then sends without yielding. Otherwise every request counts as followed by a flush, until the
 * first write that has reached the image after the flush is sent. The image has then changed, so the next flush is not skipped.
 *
 * The memfd "twinrun-writes" is a `struct ring`, mirrored in ../write-ring.ts. Positions are byte counters modulo 2^32.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <errno.h>
#include <linux/futex.h>
#include <sched.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include "shim.h"

enum { DISKS = 64, DATA_BYTES = 4 << 20, WRITE_BYTES_MAX = 2 << 20, TOKEN_BYTES = 16 };
enum { PACE_MS_MAX = 1000, PACE_POLL_NS = 20000000, GATHER_NS = 150000, GATHER_STEPS_MAX = 5 };
enum { RECORD_WRITE = 1, RECORD_FLUSH = 2 };
/* QEMU has at most NBD_REQUESTS_MAX in flight on a connection. */
enum { NBD_REQUEST_MAGIC = 0x25609513, NBD_REPLY_MAGIC = 0x67446698, NBD_WRITE = 1, NBD_REQUESTS_MAX = 16 };
enum { LATE_NONE, LATE_UNTIL_NEXT_WRITE, LATE_UNTIL_MARKER };

/* A write's data follows, and is a multiple of this size. A flush also covers the first `offset` requests on the disk's socket. */
struct record {
  uint8_t disk, type;
  uint16_t zero;
  uint32_t bytes;
  uint64_t offset;
};
struct [[gnu::packed]] nbd_request {
  uint32_t magic;
  uint16_t flags, type;
  uint64_t cookie, offset;
  uint32_t bytes;
};
struct nbd_reply {
  uint32_t magic, error;
  uint64_t cookie;
};

struct ring {
  /* Written by QEMU. */
  uint32_t head, wake_fd;
  uint32_t completed_head; /* The records before it may have completed for the VM without waiting for the standby. */
  uint32_t paused_head;    /* `head` during the last checkpoint that the shim encoded */
  uint32_t sleepers;       /* threads that wait on `confirmed` as a futex */
  uint32_t pad1[11];
  /* 64: written by the engine. */
  uint32_t takes_writes, limit; /* A write may end at `limit`, which leaves space for the flushes. */
  uint32_t confirmed;           /* The standby has acknowledged the records before it. */
  uint32_t armed, wake_at;      /* If armed, the engine is woken once `head` has reached `wake_at`. */
  uint32_t pad2[11];
  uint8_t token[TOKEN_BYTES], pad3[112]; /* 128 */
  uint8_t is_linked[DISKS], pad4[704];   /* 256: written by QEMU */
  struct {
    uint64_t device, inode; /* The inode of a block device is 0. */
  } images[DISKS];          /* 1024 */
  alignas(4096) uint8_t data[DATA_BYTES];
};
static_assert(offsetof(struct ring, images) == 1024 && offsetof(struct ring, data) == 4096, "layout is shared with write-ring.ts");

static struct ring *ring;
/* Protects the ring's head and the links. Flushes and some writes to an image run on QEMU's worker threads. */
static uint32_t lock;
/* Space for the writes of which only the request has been sent. */
static uint32_t reserved_bytes;
static uint32_t links_count;

/* The NBD connection of a disk. */
static struct link {
  int fd;              /* 0 if there is none */
  struct record write; /* Its data is sent next, unless it has no bytes. */
  bool is_write_late;
  struct nbd_reply replies[NBD_REQUESTS_MAX];
  uint32_t reply_bytes_queued, reply_bytes_read;
  uint64_t socket_requests, socket_bytes_unsent, socket_reply_bytes_unread;
  bool has_used_socket, has_unflushed;     /* since the last flush */
  uint32_t unflushed_count, flushed_count; /* the ring's writes since the last flush record, and before it */
  uint32_t flushed_head;                   /* the position after its record */
  uint32_t late_writes;
  int image_fd;
  uint64_t marker_from, marker_to; /* the first write to the image since the flush */
} links[DISKS];

#define LOAD(field) __atomic_load_n(&(field), __ATOMIC_SEQ_CST)
#define STORE(field, value) __atomic_store_n(&(field), value, __ATOMIC_SEQ_CST)

static void lock_ring(void) {
  while (__atomic_exchange_n(&lock, 1, __ATOMIC_ACQUIRE) != 0) {
    sched_yield();
  }
}

static void unlock_ring(void) {
  __atomic_store_n(&lock, 0, __ATOMIC_RELEASE);
}

static bool has_reached(uint32_t position, uint32_t target) {
  return (int32_t)(position - target) >= 0;
}

void init_write_ring(void) {
  int wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK), fd;
  ring = wake_fd < 0 ? nullptr : map_shared_memory("twinrun-writes", sizeof *ring, &fd);
  if (ring != nullptr) {
    ring->wake_fd = (uint32_t)wake_fd;
  }
}

bool has_write_ring(void) {
  return ring != nullptr;
}

bool are_writes_confirmed(void) {
  return ring == nullptr || has_reached(LOAD(ring->confirmed), LOAD(ring->completed_head));
}

void mark_write_ring(void) {
  if (ring != nullptr) {
    STORE(ring->paused_head, LOAD(ring->head));
  }
}

/* ---- records; the caller holds the lock ---- */

/* GCC's analyzer does not see that `first` is at most `bytes`, and reports a read beyond a record. */
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wanalyzer-use-of-uninitialized-value"
static uint32_t copy_to_ring(uint32_t position, const void *from, size_t bytes) {
  size_t at = position % DATA_BYTES, first = bytes < DATA_BYTES - at ? bytes : DATA_BYTES - at;
  if (bytes > 0) {
    memcpy(ring->data + at, from, first);
    memcpy(ring->data, (const uint8_t *)from + first, bytes - first);
  }
  return position + (uint32_t)bytes;
}
#pragma GCC diagnostic pop

static void append_flush(struct link *link) {
  struct record flush = { .disk = (uint8_t)(link - links), .type = RECORD_FLUSH, .offset = link->socket_requests };
  STORE(ring->head, copy_to_ring(ring->head, &flush, sizeof flush));
  STORE(link->flushed_head, ring->head);
  link->flushed_count = link->unflushed_count;
  STORE(link->unflushed_count, 0);
  link->has_unflushed = false;
}

static void append_write(struct link *link, const struct msghdr *message) {
  uint32_t head = copy_to_ring(ring->head, &link->write, sizeof link->write);
  for (size_t index = 0; index < message->msg_iovlen; index++) {
    head = copy_to_ring(head, message->msg_iov[index].iov_base, message->msg_iov[index].iov_len);
  }
  STORE(ring->head, head);
  STORE(link->unflushed_count, link->unflushed_count + 1);
  link->has_unflushed = true;
  if (link->is_write_late) {
    append_flush(link);
  }
  STORE(ring->completed_head, ring->head);
}

static void cancel_reservation(struct link *link) {
  reserved_bytes -= link->write.bytes == 0 ? 0 : (uint32_t)sizeof link->write + link->write.bytes;
  link->write.bytes = 0;
}

static void wake_ring_engine(bool is_urgent) {
  if (LOAD(ring->armed) && (is_urgent || has_reached(LOAD(ring->head), LOAD(ring->wake_at)))
      && __atomic_exchange_n(&ring->armed, 0, __ATOMIC_SEQ_CST)) {
    eventfd_write((int)ring->wake_fd, 1);
  }
}

/* ---- the mirror's connection ---- */

static struct link *find_link(int fd) {
  for (struct link *link = links, *end = links + LOAD(links_count); fd > 0 && link < end; link++) {
    if (LOAD(link->fd) == fd) {
      return link;
    }
  }
  return nullptr;
}

/* The offer is the content of an NBD_REP_INFO of an unknown type, which QEMU reads at once and ignores. */
static void accept_offer(int fd, const uint8_t *offer) {
  uint8_t disk = offer[TOKEN_BYTES];
  if (fd > 0 && ring->token[0] != 0 && memcmp(offer, ring->token, TOKEN_BYTES) == 0 && disk < DISKS) {
    lock_ring();
    cancel_reservation(&links[disk]);
    links[disk] = (struct link){ .fd = fd, .has_unflushed = links[disk].has_unflushed, .flushed_head = links[disk].flushed_head };
    STORE(links_count, disk < links_count ? links_count : disk + 1u);
    STORE(ring->is_linked[disk], 1);
    unlock_ring();
  }
}

static bool is_late(struct link *link, uint64_t offset, uint32_t bytes) {
  /* The mirror does not begin a write while an overlapping one is in flight, so this is the marker itself or a later one. */
  if (link->late_writes == LATE_UNTIL_MARKER && offset < link->marker_to && link->marker_from < offset + bytes) {
    STORE(link->late_writes, LATE_NONE);
  }
  return link->late_writes != LATE_NONE;
}

static bool fits_ring(const struct link *link, uint32_t bytes) {
  uint32_t end = ring->head + reserved_bytes + (uint32_t)sizeof(struct record) + bytes;
  return LOAD(ring->takes_writes) && bytes > 0 && bytes <= WRITE_BYTES_MAX && bytes % sizeof(struct record) == 0
         && has_reached(LOAD(ring->limit), end)
         && link->reply_bytes_queued - link->reply_bytes_read <= sizeof link->replies - sizeof *link->replies;
}

/* Returns true if the ring takes the request. */
static bool route_request(struct link *link, const struct nbd_request *request) {
  uint64_t offset = be64toh(request->offset);
  uint32_t bytes = be32toh(request->bytes);
  bool is_write = be16toh(request->type) == NBD_WRITE, is_flushed = is_late(link, offset, bytes);
  if (is_write && fits_ring(link, bytes)) {
    link->write = (struct record){ .disk = (uint8_t)(link - links), .type = RECORD_WRITE, .bytes = bytes, .offset = offset };
    link->is_write_late = is_flushed;
    link->replies[link->reply_bytes_queued / sizeof *link->replies % NBD_REQUESTS_MAX] =
      (struct nbd_reply){ htobe32(NBD_REPLY_MAGIC), 0, request->cookie };
    reserved_bytes += (uint32_t)sizeof link->write + bytes;
    return true;
  }
  link->socket_requests++;
  link->socket_bytes_unsent = sizeof *request + (is_write ? bytes : 0);
  link->socket_reply_bytes_unread += sizeof(struct nbd_reply);
  link->has_used_socket = link->has_unflushed = true;
  if (is_flushed) {
    append_flush(link);
  }
  return false;
}

/* QEMU sends a request in one call, and a write's data in the next. Returns 0 if the socket has to be used. */
static ssize_t take_message(struct link *link, const struct msghdr *message) {
  size_t bytes = sum_bytes(message->msg_iov, message->msg_iovlen);
  struct nbd_request request;
  if (link->write.bytes != 0 && bytes == link->write.bytes) {
    append_write(link, message);
    cancel_reservation(link);
    link->reply_bytes_queued += sizeof(struct nbd_reply);
    return (ssize_t)bytes;
  }
  if (link->write.bytes != 0 || message->msg_iovlen != 1 || bytes != sizeof request) {
    return -1;
  }
  memcpy(&request, message->msg_iov->iov_base, sizeof request);
  return be32toh(request.magic) != NBD_REQUEST_MAGIC ? -1 : route_request(link, &request) ? (ssize_t)bytes : 0;
}

bool send_to_mirror(int fd, const struct msghdr *message, int flags, ssize_t *result) {
  struct link *link = find_link(fd);
  if (link == nullptr) {
    return false;
  }
  *result = 0;
  if (link->socket_bytes_unsent == 0) {
    lock_ring();
    *result = take_message(link, message);
    unlock_ring();
  }
  if (*result > 0) {
    wake_ring_engine(false);
  } else if (*result < 0) {
    errno = EPROTO;
  } else if ((*result = syscall(SYS_sendmsg, fd, message, flags)) > 0) {
    link->socket_bytes_unsent -= (uint64_t)*result < link->socket_bytes_unsent ? (uint64_t)*result : link->socket_bytes_unsent;
  }
  return true;
}

/* QEMU waits for the socket only while a reply is due there, and reads the ring's replies when that one wakes it. */
size_t reply_from_ring(int fd, struct msghdr *message) {
  struct link *link = find_link(fd);
  if (link == nullptr || link->reply_bytes_read == link->reply_bytes_queued || message->msg_iovlen == 0
      || link->socket_reply_bytes_unread % sizeof(struct nbd_reply) != 0) {
    return 0;
  }
  size_t at = link->reply_bytes_read % sizeof link->replies, left = sizeof(struct nbd_reply) - at % sizeof(struct nbd_reply);
  size_t bytes = message->msg_iov->iov_len < left ? message->msg_iov->iov_len : left;
  if (bytes > 0) {
    memcpy(message->msg_iov->iov_base, (const uint8_t *)link->replies + at, bytes);
    link->reply_bytes_read += (uint32_t)bytes;
    message->msg_controllen = 0;
    message->msg_flags = 0;
  }
  return bytes;
}

void record_mirror_input(int fd, const struct msghdr *message, size_t bytes) {
  struct link *link = find_link(fd);
  /* The rest of the handshake arrives while no reply is due. */
  if (link != nullptr && bytes <= link->socket_reply_bytes_unread) {
    lock_ring();
    link->socket_reply_bytes_unread -= bytes;
    link->has_used_socket = true;
    unlock_ring();
  } else if (ring != nullptr && bytes == TOKEN_BYTES + 1 && message->msg_iov->iov_len == bytes) {
    accept_offer(fd, message->msg_iov->iov_base);
  }
}

/* QEMU corks and uncorks the socket for each write, which a Unix socket does not even support. */
int setsockopt(int fd, int level, int name, const void *value, socklen_t bytes) {
  return level != SOL_SOCKET && find_link(fd) != nullptr ? 0 : (int)syscall(SYS_setsockopt, fd, level, name, value, bytes);
}

int close(int fd) {
  struct link *link = find_link(fd);
  if (link != nullptr) {
    lock_ring();
    cancel_reservation(link);
    STORE(link->fd, 0);
    STORE(ring->is_linked[link - links], 0);
    unlock_ring();
  }
  return (int)syscall(SYS_close, fd);
}

/* ---- the image ---- */

void record_image_write(int fd, off_t offset, size_t bytes) {
  for (struct link *link = links, *end = links + LOAD(links_count); bytes > 0 && link < end; link++) {
    if (LOAD(link->late_writes) == LATE_UNTIL_NEXT_WRITE && LOAD(link->image_fd) == fd) {
      lock_ring();
      link->marker_from = (uint64_t)offset;
      link->marker_to = (uint64_t)offset + bytes;
      STORE(link->late_writes, LATE_UNTIL_MARKER);
      unlock_ring();
    }
  }
}

/* Also while the disk has no connection: its earlier writes may still be flushed. */
static struct link *find_image_link(int fd) {
  struct stat file;
  if (LOAD(links_count) == 0 || syscall(SYS_fstat, fd, &file) != 0) {
    return nullptr;
  }
  uint64_t device = S_ISBLK(file.st_mode) ? file.st_rdev : file.st_dev, inode = S_ISBLK(file.st_mode) ? 0 : file.st_ino;
  for (uint32_t disk = 0; disk < LOAD(links_count); disk++) {
    if (ring->images[disk].device == device && ring->images[disk].inode == inode) {
      return &links[disk];
    }
  }
  return nullptr;
}

/* Not has_reached, because an idle disk's position may be any number of bytes behind. */
static bool is_flush_in_flight(const struct link *link, uint32_t confirmed) {
  return LOAD(link->flushed_head) - confirmed - 1 < LOAD(ring->head) - confirmed;
}

static bool is_paced(void) {
  return LOAD(shared->mode) == MODE_CONFIRMED && LOAD(ring->takes_writes);
}

/* The wait is limited, because the engine may have died. No client sees the flush complete in that case. */
static void await_previous_flush(const struct link *link) {
  double until_ms = read_clock_ms(CLOCK_MONOTONIC) + PACE_MS_MAX;
  __atomic_add_fetch(&ring->sleepers, 1, __ATOMIC_SEQ_CST);
  for (uint32_t confirmed = LOAD(ring->confirmed);
       is_paced() && is_flush_in_flight(link, confirmed) && read_clock_ms(CLOCK_MONOTONIC) < until_ms;
       confirmed = LOAD(ring->confirmed)) {
    syscall(SYS_futex, &ring->confirmed, FUTEX_WAIT, confirmed, &(struct timespec){ .tv_nsec = PACE_POLL_NS });
  }
  __atomic_sub_fetch(&ring->sleepers, 1, __ATOMIC_SEQ_CST);
}

/* Clients that were answered together commit together, but their writes arrive one by one. Waits until they have stopped. */
static void gather_writes(const struct link *link, uint32_t seen_count) {
  for (int step = 0; step < GATHER_STEPS_MAX && is_paced(); step++) {
    uint32_t count = LOAD(link->unflushed_count);
    if (count == seen_count || count >= link->flushed_count) {
      return;
    }
    seen_count = count;
    nanosleep(&(struct timespec){ .tv_nsec = GATHER_NS }, nullptr);
  }
}

static void publish_flush(struct link *link) {
  lock_ring();
  if (link->has_unflushed) {
    append_flush(link);
  }
  unlock_ring();
  wake_ring_engine(is_paced());
}

/*
 * A flush's record may be anywhere between its start and its end. At the start it lets an idle standby sync meanwhile. At the end it
 * also covers the writes that have completed since. The standby repeats flushes one by one, so while packets wait for them, a flush
 * ends only when the standby has completed the disk's previous one. Concurrent commits then share one sync there.
 */
int fdatasync(int fd) {
  struct link *link = find_image_link(fd);
  if (link == nullptr) {
    return (int)syscall(SYS_fdatasync, fd);
  }
  lock_ring();
  bool is_congested = link->has_used_socket || link->socket_reply_bytes_unread > 0, needs_record = link->has_unflushed;
  link->has_used_socket = false;
  STORE(link->image_fd, fd);
  STORE(link->late_writes, is_congested ? LATE_UNTIL_NEXT_WRITE : LATE_NONE);
  uint32_t count = link->unflushed_count;
  /* If the last record covered more writes, some are probably still to come. */
  bool is_early = needs_record && is_paced() && count >= link->flushed_count && !is_flush_in_flight(link, LOAD(ring->confirmed));
  unlock_ring();
  if (is_early) {
    publish_flush(link);
  }

  int result = (int)syscall(SYS_fdatasync, fd), error = errno;

  if (needs_record && !is_early) {
    gather_writes(link, count);
    await_previous_flush(link);
    publish_flush(link);
  }
  lock_ring();
  /* If no packet is to wait for it, `completed_head` still has to follow, or the counters would wrap past it. */
  uint32_t confirmed = LOAD(ring->confirmed);
  uint32_t position = LOAD(ring->takes_writes) && is_flush_in_flight(link, confirmed) ? link->flushed_head : confirmed;
  if (!has_reached(ring->completed_head, position)) {
    STORE(ring->completed_head, position);
  }
  unlock_ring();
  errno = error;
  return result;
}
