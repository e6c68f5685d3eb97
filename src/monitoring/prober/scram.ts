/** The client's half of SCRAM-SHA-256 (RFC 5802 and 7677) without channel binding, as PostgreSQL uses it. */
import { createHash, createHmac, pbkdf2, randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { ProbeFailure } from "./probe-failure.ts";
import { prepareScramPassword } from "./saslprep.ts";

/** The server chooses how long the client computes. PostgreSQL defaults to 4,096 iterations. */
const ITERATIONS_MAX = 1_000_000;

const sign = (key: Buffer, text: string): Buffer => createHmac("sha256", key).update(text).digest();

/** One per probe. It caches the salted password, whose derivation costs more than the rest of a login. */
export class ScramClient {
  #nonce = "";
  #salted: { readonly cacheKey: string; readonly key: Buffer } | undefined;

  /** Starts a login. The user name is empty, because PostgreSQL takes it from the startup message. */
  encodeFirst(): string {
    this.#nonce = randomBytes(18).toString("base64");
    return `n,,n=,r=${this.#nonce}`;
  }

  /** Returns the response to the server's challenge, and the expected server signature. Rejects with a ProbeFailure. */
  async encodeFinal(challenge: string, password: string): Promise<{ readonly final: string; readonly proof: string }> {
    const [, nonce = "", salt = "", count] = /^r=([!-+\--~]+),s=([A-Za-z0-9+/=]+),i=([1-9]\d*)$/.exec(challenge) ?? [];
    if (!nonce.startsWith(this.#nonce) || !(Number(count) <= ITERATIONS_MAX)) {
      const message = `the SCRAM challenge is malformed or has over ${ITERATIONS_MAX} iterations: check scram_iterations`;
      throw new ProbeFailure("LoginFailed", message);
    }
    const salted = await this.#salt(password, salt, Number(count));
    const finalWithoutProof = `c=biws,r=${nonce}`;
    const authMessage = `n=,r=${this.#nonce},${challenge},${finalWithoutProof}`;
    const clientKey = sign(salted, "Client Key");
    const signature = sign(createHash("sha256").update(clientKey).digest(), authMessage);
    const clientProof = Buffer.from(clientKey.map((byte, index) => byte ^ (signature[index] ?? 0)));
    return {
      final: `${finalWithoutProof},p=${clientProof.toString("base64")}`,
      proof: `v=${sign(sign(salted, "Server Key"), authMessage).toString("base64")}`,
    };
  }

  async #salt(password: string, salt: string, iterations: number): Promise<Buffer> {
    const cacheKey = `${iterations},${salt},${password}`;
    if (this.#salted?.cacheKey !== cacheKey) {
      const prepared = prepareScramPassword(password);
      const key = await promisify(pbkdf2)(prepared, Buffer.from(salt, "base64"), iterations, 32, "sha256");
      this.#salted = { cacheKey, key };
    }
    return this.#salted.key;
  }
}
