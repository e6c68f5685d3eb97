/* Seeded fuzz driver. Usage: TARGET FIRST_SEED COUNT. Prints the number of seeds in which the shim accepted an input. */
#include "shim.c"
#include <stdio.h>
#include <sys/wait.h>
#include "driver.h"

enum { EXIT_ACCEPTED = 10, EXIT_REJECTED, HANG_SECONDS = 60 };

static unsigned short random_state[3];

void start_shim(char **arguments) {
  int count = 0;
  while (arguments[count] != nullptr) {
    count++;
  }
  setenv("TWINRUN_SHIM", "1", 1);
  start(count, arguments);
  CHECK(shared != nullptr);
}

void fail_check(const char *file, int line, const char *condition) {
  fprintf(stderr, "%s:%d: check failed: %s\n", file, line, condition);
  _exit(1);
}

uint32_t draw(size_t limit) {
  return (uint32_t)(erand48(random_state) * (double)limit);
}

uint64_t draw_unusual(uint64_t usual, uint32_t odds) {
  static const int exponents[] = { 0, 1, 2, 3, 4, 6, 8, 10, 12, 14, 16, 20, 30, 31, 32, 40, 63 };
  if (draw(odds) != 0) {
    return usual;
  }
  uint64_t value = 1ull << PICK(exponents);
  value = value + draw(3) - 1;
  return draw(4) == 0 ? -value : value;
}

static struct iovec allocate(size_t bytes) {
  void *data = malloc(bytes);
  CHECK(data != nullptr);
  return (struct iovec){ data, bytes };
}

struct iovec draw_bytes(size_t bytes) {
  struct iovec data = allocate(bytes);
  /* Runs of one value, often zero, because the shim treats blocks of zeros specially. */
  for (size_t at = 0, run; at < bytes; at += run) {
    run = draw(2) ? 1 : 1 + draw(bytes - at < 2000 ? bytes - at : 2000);
    memset((uint8_t *)data.iov_base + at, draw(2) ? 0 : (int)draw(256), run);
  }
  return data;
}

struct iovec copy_bytes(const void *data, size_t bytes) {
  struct iovec copy = allocate(bytes);
  memcpy(copy.iov_base, data, bytes);
  return copy;
}

struct iovec mutate(const void *data, size_t bytes) {
  uint8_t *edited = memcpy(allocate(8 * bytes).iov_base, data, bytes);
  for (uint32_t edits = draw(2) ? 0 : 1 + draw(3); edits > 0; edits--) {
    size_t at = draw(bytes), length = draw(bytes - at);
    switch (draw(4)) {
    case 0:
      edited[at] = (uint8_t)(draw(2) ? draw(256) : (uint8_t)PICK("\n\r\"{},:z"));
      break;
    case 1:
      memmove(edited + at + length, edited + at, bytes - at);
      bytes += length;
      break;
    case 2:
      memmove(edited + at, edited + at + length, bytes - at - length);
      bytes -= length;
      break;
    default:
      bytes = at + 1;
    }
  }
  struct iovec copy = copy_bytes(edited, bytes);
  free(edited);
  return copy;
}

char *mutate_text(const char *text) {
  struct iovec mutated = mutate(text, strlen(text));
  return strndup(mutated.iov_base, mutated.iov_len);
}

void split_bytes(struct iovec whole, struct iovec parts[PARTS]) {
  for (size_t index = 0, at = 0; index < PARTS; at += parts[index++].iov_len) {
    size_t bytes = index == PARTS - 1 ? whole.iov_len - at : draw(whole.iov_len - at + 1);
    parts[index] = bytes == 0 ? (struct iovec){ 0 } : copy_bytes((uint8_t *)whole.iov_base + at, bytes);
  }
}

void send_as_qemu(int fd, struct iovec data) {
  CHECK(sendmsg(fd, &(struct msghdr){ .msg_iov = &data, .msg_iovlen = 1 }, 0) == (ssize_t)data.iov_len);
}

ssize_t receive_as_qemu(int fd, struct iovec buffer) {
  return recvmsg(fd, &(struct msghdr){ .msg_iov = &buffer, .msg_iovlen = 1 }, MSG_DONTWAIT);
}

struct iovec receive_as_peer(int fd) {
  static uint8_t data[1 << 16];
  ssize_t bytes = recv(fd, data, sizeof data, MSG_DONTWAIT);
  return copy_bytes(data, bytes < 0 ? 0 : (size_t)bytes);
}

bool is_equal(struct iovec one, struct iovec other) {
  return one.iov_len == other.iov_len && memcmp(one.iov_base, other.iov_base, one.iov_len) == 0;
}

int main(int count, char **arguments) {
  CHECK(count == 3);
  int accepted = 0;
  for (long seed = atol(arguments[1]), end = seed + atol(arguments[2]); seed < end; seed++) {
    if (fork() == 0) {
      /* Spread the bits, because neighboring states begin with similar numbers. */
      uint64_t state = (uint64_t)seed * 0x9e3779b97f4a7c15u;
      state ^= state >> 29;
      memcpy(random_state, &state, sizeof random_state);
      alarm(HANG_SECONDS);
      _exit(fuzz() ? EXIT_ACCEPTED : EXIT_REJECTED);
    }
    int status;
    CHECK(wait(&status) > 0);
    if (status != W_EXITCODE(EXIT_ACCEPTED, 0) && status != W_EXITCODE(EXIT_REJECTED, 0)) {
      fprintf(stderr, "seed %ld failed with wait status %d. To repeat it: %s %ld 1\n", seed, status, arguments[0], seed);
      return 1;
    }
    accepted += WEXITSTATUS(status) == EXIT_ACCEPTED;
  }
  printf("%d\n", accepted);
  return 0;
}
