/*
 * Proxy between QEMU and swtpm. QEMU saves a TPM by requesting three blobs on swtpm's control socket (swtpm_ioctls(3)). The proxy
 *
 *   - completes the current TPM command before the engine copies memory. The response is written to guest memory, and QEMU itself
 *     waits for it only after that copy;
 *   - publishes the current command, so that the engine can postpone a checkpoint instead of pausing the VM until it ends;
 *   - repeats the blobs of the last checkpoint while the TPM is unused. swtpm writes a file for each save, and since 0.8 also
 *     releases its lock file, often on network storage. The blobs do not age: libtpms adds the elapsed time when it loads them;
 *   - responds with empty blobs for a TPM that has not started, whose refusal would hang QEMU. So a standby can save and load its
 *     own state to boot, and swtpm then starts from its file;
 *   - discards the volatile state at a boot. A power loss during a save leaves it in a file, and swtpm would resume from that.
 *
 * QEMU serializes its control commands, and sends none for a save while a TPM command runs. Nothing here needs a lock.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "shortcuts.h"

enum { CMD_INIT = 2, CMD_GET_STATEBLOB = 12, CMD_SET_STATEBLOB = 13, CMD_SET_DATAFD = 16, CMD_LOCK_STORAGE = 19 };
enum { BLOB_PERMANENT = 1, BLOB_VOLATILE, BLOB_SAVESTATE };
enum { INIT_DELETE_VOLATILE = 1, RESULT_NO_BLOB = 0x800, RESULT_BYTES = 4, BLOB_HEADER_BYTES = 16, BLOB_BYTES_MAX = 256 << 10 };

struct tpm_list {
  struct tpm_list *next;
  struct {
    char *id;
  } *value;
};
QEMU_SYMBOL extern struct tpm_list *qmp_query_tpm(void **error);
QEMU_SYMBOL extern void *qemu_find_tpm_be(const char *id);
QEMU_SYMBOL extern void tpm_backend_finish_sync(void *backend);

/* swtpm's responses: u32 result, flags, total length and length, big-endian, followed by the blob. */
static struct blob {
  size_t bytes;
  uint8_t response[BLOB_BYTES_MAX];
} blobs[BLOB_SAVESTATE], *recording;
static const uint8_t zeros[BLOB_HEADER_BYTES];
static struct {
  const uint8_t *at;
  size_t bytes;
} replay;

static int last_pair[2] = { -1, -1 }, control_fd = -1, data_fd = -1;
static ino_t control_inode;
static bool is_started, is_loading, is_checkpoint, is_locked;

static uint32_t read_word(const void *bytes, size_t index) {
  uint32_t word;
  memcpy(&word, (const uint8_t *)bytes + index * sizeof word, sizeof word);
  return be32toh(word);
}

static ino_t read_inode(int fd) {
  struct stat info;
  return syscall(SYS_fstat, fd, &info) == 0 ? info.st_ino : 0;
}

/* ---- discovery: QEMU creates a socket pair for TPM commands, and passes one end over the control socket ---- */

int socketpair(int domain, int type, int protocol, int fds[2]) {
  int result = (int)syscall(SYS_socketpair, domain, type, protocol, fds);
  if (result == 0) {
    memcpy(last_pair, fds, sizeof last_pair);
  }
  return result;
}

static void detect_sockets(int fd, const struct msghdr *message) {
  const struct cmsghdr *control = CMSG_FIRSTHDR(message);
  if (control != nullptr && control->cmsg_type == SCM_RIGHTS && memcmp(CMSG_DATA(control), &last_pair[1], sizeof(int)) == 0
      && message->msg_iov->iov_len == 4 && read_word(message->msg_iov->iov_base, 0) == CMD_SET_DATAFD && qmp_query_tpm
      && qemu_find_tpm_be && tpm_backend_finish_sync) {
    control_fd = fd;
    control_inode = read_inode(fd);
    data_fd = last_pair[0];
    shared->has_tpm = 1;
    enable_shortcut(TPM_CACHE, nullptr);
  }
}

/* ---- blob cache ---- */

static void clear_blobs(void) {
  for (size_t index = 0; index < BLOB_SAVESTATE; index++) {
    blobs[index].bytes = 0;
  }
}

static bool is_complete(const struct blob *blob) {
  uint32_t result = read_word(blob->response, 0);
  return blob->bytes == BLOB_HEADER_BYTES + (size_t)read_word(blob->response, 3) && (result == 0 || result == RESULT_NO_BLOB);
}

static bool respond(const uint8_t *response, size_t bytes) {
  replay.at = response;
  replay.bytes = bytes;
  return true;
}

/* A migration always reaches swtpm, which has to release its lock for the target. */
static bool respond_with_blob(uint32_t type) {
  if (type < BLOB_PERMANENT || type > BLOB_SAVESTATE) {
    return false;
  }
  if (!is_started) {
    return respond(zeros, BLOB_HEADER_BYTES);
  }
  struct blob *blob = &blobs[type - BLOB_PERMANENT];
  bool is_cached = is_shortcut_active(TPM_CACHE) && is_checkpoint && is_complete(blob);
  is_checkpoint &= type != BLOB_SAVESTATE;
  if (is_cached) {
    return respond(blob->response, blob->bytes);
  }
  blob->bytes = 0;
  recording = blob;
  is_locked = false;
  return false;
}

void prepare_tpm_checkpoint(void) {
  static void *backend;
  if (data_fd < 0) {
    return;
  }
  if (backend == nullptr) {
    backend = qemu_find_tpm_be(qmp_query_tpm(nullptr)->value->id); /* QEMU supports one TPM. */
  }
  tpm_backend_finish_sync(backend);
  is_checkpoint = true;
}

/* ---- boot ---- */

/* An empty blob makes swtpm ignore the file, even a damaged one, and the flag removes it. QEMU reads the second response. */
static bool send_cold_init(void) {
  uint32_t clear[] = { htobe32(CMD_SET_STATEBLOB), 0, htobe32(BLOB_VOLATILE), 0 }, result;
  uint32_t init[] = { htobe32(CMD_INIT), htobe32(INIT_DELETE_VOLATILE) };
  if (send(control_fd, clear, sizeof clear, MSG_NOSIGNAL) < 0) {
    return false;
  }
  while (recv(control_fd, &result, sizeof result, 0) < 0 && (errno == EAGAIN || errno == EINTR)) {
    poll(&(struct pollfd){ .fd = control_fd, .events = POLLIN }, 1, -1);
  }
  return send(control_fd, init, sizeof init, MSG_NOSIGNAL) > 0;
}

/* ---- entry points ---- */

/* The body of CMD_SET_STATEBLOB also passes through here. It is longer than any command. */
static bool intercept_control(const struct iovec *request) {
  uint32_t command = request->iov_len == 8 || request->iov_len == 16 ? read_word(request->iov_base, 0) : 0;
  recording = nullptr;
  replay.bytes = 0;
  if (command == CMD_GET_STATEBLOB && request->iov_len == 16) {
    return respond_with_blob(read_word(request->iov_base, 2));
  }
  bool was_locked = is_locked, was_loading = is_loading;
  is_locked = command == CMD_LOCK_STORAGE; /* QEMU sends it each time the VM resumes after a save. */
  if (is_locked) {
    return was_locked && respond(zeros, RESULT_BYTES);
  }
  clear_blobs();
  is_loading = command != CMD_INIT && (was_loading || command == CMD_SET_STATEBLOB);
  is_started |= command == CMD_INIT;
  return command == CMD_INIT && !was_loading && send_cold_init();
}

bool intercept_tpm_send(int fd, const struct msghdr *message) {
  static uint32_t commands_count;
  if (fd < 0 || message->msg_iovlen != 1) {
    return false;
  }
  if (data_fd < 0) {
    detect_sockets(fd, message);
  } else if (fd == data_fd) {
    clear_blobs();
    __atomic_store_n(&shared->tpm_command, ++commands_count, __ATOMIC_SEQ_CST);
  } else if (fd == control_fd && read_inode(fd) == control_inode) { /* QEMU reuses the number after swtpm has exited. */
    return intercept_control(message->msg_iov);
  }
  return false;
}

size_t replay_tpm_response(int fd, struct msghdr *message) {
  if (fd != control_fd || replay.bytes == 0) {
    return 0;
  }
  size_t bytes = message->msg_iov->iov_len < replay.bytes ? message->msg_iov->iov_len : replay.bytes;
  memcpy(message->msg_iov->iov_base, replay.at, bytes);
  message->msg_controllen = 0;
  message->msg_flags = 0;
  respond(replay.at + bytes, replay.bytes - bytes);
  return bytes;
}

void record_tpm_response(int fd, const struct msghdr *message, size_t bytes) {
  if (fd == data_fd) {
    __atomic_store_n(&shared->tpm_command, 0, __ATOMIC_SEQ_CST);
  } else if (fd == control_fd && recording != nullptr) {
    bool fits = bytes <= message->msg_iov->iov_len && bytes <= BLOB_BYTES_MAX - recording->bytes;
    if (fits) {
      memcpy(recording->response + recording->bytes, message->msg_iov->iov_base, bytes);
      recording->bytes += bytes;
    }
    if (!fits || is_complete(recording)) {
      recording = nullptr;
    }
  }
}
