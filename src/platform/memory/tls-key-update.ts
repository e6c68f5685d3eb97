/**
 * TLS 1.3 key updates, through the OpenSSL that Node exports. Node has no call for them, and does not reveal a socket's SSL object.
 * OpenSSL does: it passes each new one to the constructors of application data, and Node creates it along with the socket.
 */
import koffi from "koffi";
import type { KeyUpdater } from "../net/key-limit.ts";

const CRYPTO_EX_INDEX_SSL = 0;
const SSL_KEY_UPDATE_REQUESTED = 1;

type Address = number | bigint;

/** Call it once per process, because OpenSSL never forgets a constructor. If Node lacks the functions, no update succeeds. */
export function createKeyUpdater(): KeyUpdater {
  try {
    return bindOpenSsl();
  } catch {
    return (open) => ({ socket: open(), updateKeys: () => false }); // key-limit.ts then closes a connection at the limit.
  }
}

function bindOpenSsl(): KeyUpdater {
  const node = koffi.load(null);
  // SAFETY: the prototypes are those of OpenSSL 1.1.1 and 3.
  const addIndex = node.func("int CRYPTO_get_ex_new_index(int, long, void *, void *, void *, void *)");
  const keyUpdate = node.func("int SSL_key_update(uintptr_t ssl, int type)") as (ssl: Address, type: number) => number;
  const clearErrors = node.func("void ERR_clear_error()") as () => void;
  const constructor = koffi.pointer(koffi.proto("void", ["uintptr_t", "void *", "void *", "int", "long", "void *"]));

  let created: Address[] | undefined;
  // SAFETY: the callback stays registered for the life of the process, and only stores an address.
  addIndex(
    CRYPTO_EX_INDEX_SSL,
    0,
    null,
    koffi.register((ssl: Address) => void created?.push(ssl), constructor),
    null,
    null,
  );

  return (open) => {
    const addresses: Address[] = [];
    created = addresses;
    try {
      const socket = open();
      const ssl = addresses.length === 1 ? addresses[0] : undefined;
      const updateKeys = (): boolean => {
        // SAFETY: Node frees the SSL object only after it has destroyed the socket, and uses it only on this thread.
        const hasBegun = ssl !== undefined && !socket.destroyed && keyUpdate(ssl, SSL_KEY_UPDATE_REQUESTED) === 1;
        clearErrors(); // Node would blame its next operation for a refusal.
        return hasBegun;
      };
      return { socket, updateKeys };
    } finally {
      created = undefined;
    }
  };
}
