/** The key with which the operator signs restore grants (api/restore-grant.ts). No pod mounts its Secret, so no node has it. */
import { createPrivateKey, generateKeyPairSync, type KeyObject } from "node:crypto";
import { OPERATOR_FIELD_MANAGER } from "../../api/custom-resource.ts";
import type { SignRestoreGrant } from "../../api/restore-grant.ts";
import { encodeData, MANAGED_LABELS, readSecretText, type SecretObject } from "../../cluster/certificates/ca-secret.ts";
import { cachedKinds } from "../../cluster/informers/object-caches.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { encodeRestoreKey, signRestoreTerms } from "../client/grant-signature.ts";

type Options = {
  readonly cluster: Pick<Cluster, "read" | "create">;
  readonly namespace: string;
  readonly log: Log;
};

const SECRET = "twinrun-restore-key";
const ENTRY = "restore.key";

export class RestoreKey {
  readonly #options: Options;
  #key: KeyObject | undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  readonly sign: SignRestoreGrant = (terms) => this.#key && signRestoreTerms(terms, this.#key);

  /** Reads the Secret, or creates it, and returns the public key. Never rejects, because recovery points do not need the key. */
  async reconcile(): Promise<string | undefined> {
    const { cluster, namespace, log } = this.#options;
    try {
      const stored = await cluster.read<SecretObject>({ kind: cachedKinds.secret, namespace, name: SECRET });
      this.#key = parseKey(readSecretText(stored ?? (await this.#create()), ENTRY));
      if (this.#key === undefined) {
        log.warn({}, `Secret ${SECRET} has no Ed25519 key in ${ENTRY}: restore it, or delete it to get a new key`);
      }
    } catch (error) {
      log.warn({ error }, `cannot read or create Secret ${SECRET}; retrying`);
    }
    return this.#key && encodeRestoreKey(this.#key);
  }

  #create(): Promise<SecretObject> {
    const { cluster, namespace } = this.#options;
    const pem = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" });
    const metadata = { name: SECRET, namespace, labels: MANAGED_LABELS };
    const secret = { apiVersion: "v1", kind: "Secret", metadata, type: "Opaque", data: encodeData({ [ENTRY]: pem }) };
    return cluster.create<SecretObject>(secret, { fieldManager: OPERATOR_FIELD_MANAGER });
  }
}

function parseKey(pem: string): KeyObject | undefined {
  try {
    const key = createPrivateKey(pem);
    return key.asymmetricKeyType === "ed25519" ? key : undefined;
  } catch {
    return undefined;
  }
}
