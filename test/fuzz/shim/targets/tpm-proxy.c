/* swtpm's control protocol: a cached blob is swtpm's last response, and is used only for a checkpoint of an unchanged TPM. */
#include "tpm.c"
#include "driver.h"

static int control[2], data[2];
static struct iovec responses[BLOB_SAVESTATE + 1];

struct tpm_list *qmp_query_tpm(void **error) {
  static struct tpm_list list;
  list.value = calloc(1, sizeof *list.value);
  return &list;
}
void *qemu_find_tpm_be(const char *id) {
  return control;
}
void tpm_backend_finish_sync(void *backend) {}

static void pass_data_socket(void) {
  alignas(struct cmsghdr) char space[CMSG_SPACE(sizeof(int))] = { 0 };
  struct iovec request = mutate(&(uint32_t){ htobe32(CMD_SET_DATAFD) }, 4);
  struct msghdr message = { .msg_iov = &request, .msg_iovlen = 1, .msg_control = space, .msg_controllen = sizeof space };
  struct cmsghdr *rights = CMSG_FIRSTHDR(&message);
  *rights = (struct cmsghdr){ .cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS };
  memcpy(CMSG_DATA(rights), &data[1], sizeof(int));
  CHECK(sendmsg(control[0], &message, 0) > 0 && is_equal(receive_as_peer(control[1]), request));
}

static void send_control(struct iovec request) {
  /* The result comes first, because the shim waits for one during a boot. */
  CHECK(send(control[1], zeros, RESULT_BYTES, 0) == RESULT_BYTES);
  send_as_qemu(control[0], request);
  receive_as_peer(control[0]);
  receive_as_peer(control[1]);
}

static struct iovec draw_response(void) {
  uint32_t bytes = draw(50) ? draw(300) : BLOB_BYTES_MAX - 100 + draw(200), header[4] = { 0, 0, bytes, bytes };
  for (size_t index = 0; index < COUNT(header); index++) {
    header[index] = htobe32((uint32_t)draw_unusual(header[index], 10));
  }
  struct iovec response = draw_bytes(sizeof header + bytes);
  memcpy(response.iov_base, header, sizeof header);
  /* QEMU reads no more than the header announces. */
  response.iov_len = sizeof header + (be32toh(header[3]) < bytes ? be32toh(header[3]) : bytes);
  return response;
}

/* Returns whether the blob came from the cache. */
static bool save_blob(uint32_t type) {
  send_as_qemu(control[0], copy_bytes((uint32_t[]){ htobe32(CMD_GET_STATEBLOB), 0, htobe32(type), 0 }, 16));
  bool is_cached = receive_as_peer(control[1]).iov_len == 0;
  struct iovec response = responses[type] = is_cached ? responses[type] : draw_response();
  CHECK(response.iov_len > 0);
  CHECK(!is_cached || response.iov_len == BLOB_HEADER_BYTES + read_word(response.iov_base, 3));
  for (size_t at = 0, bytes; at < response.iov_len; at += bytes) {
    bytes = 1 + draw(response.iov_len - at) % 50000;
    struct iovec expected = { (char *)response.iov_base + at, bytes }, buffer = draw_bytes(bytes);
    CHECK(is_cached || send(control[1], expected.iov_base, bytes, 0) == (ssize_t)bytes);
    CHECK(receive_as_qemu(control[0], buffer) == (ssize_t)bytes && is_equal(buffer, expected));
  }
  return is_cached;
}

static void send_mutated_control(void) {
  static const uint32_t commands[] = { CMD_INIT, CMD_GET_STATEBLOB, CMD_SET_STATEBLOB, CMD_SET_DATAFD, CMD_LOCK_STORAGE };
  uint32_t request[4] = { htobe32(PICK(commands)) };
  request[2] = htobe32(draw(6));
  send_control(mutate(request, draw(2) ? 8 : 16));
}

bool fuzz(void) {
  start_shim((char *[]){ nullptr });
  speedups = draw(4) != 0 ? SPEEDUPS_ALL : SPEEDUPS_OFF;
  CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, control) == 0 && socketpair(AF_UNIX, SOCK_STREAM, 0, data) == 0);
  while (!shared->has_tpm) {
    pass_data_socket();
  }
  send_mutated_control();
  send_control(copy_bytes((uint32_t[]){ htobe32(CMD_INIT), 0 }, 8));
  bool has_cached = false;
  for (int step = 0; step < 12; step++) {
    while (draw(3) == 0) {
      send_mutated_control();
    }
    if (draw(4) == 0) {
      send_as_qemu(data[0], draw_bytes(10));
      CHECK(shared->tpm_command != 0 && send(data[1], zeros, 10, 0) == 10);
      CHECK(receive_as_qemu(data[0], draw_bytes(10)) == 10 && shared->tpm_command == 0);
      memset(responses, 0, sizeof responses);
    }
    bool is_migration = draw(4) == 0;
    if (!is_migration) {
      prepare_tpm_checkpoint();
    }
    for (uint32_t type = BLOB_PERMANENT; type <= BLOB_SAVESTATE; type++) {
      bool is_cached = save_blob(type);
      CHECK(!is_cached || (speedups == SPEEDUPS_ALL && !is_migration));
      has_cached |= is_cached;
    }
  }
  return has_cached;
}
