/** Client for a layer that the storage daemon exports over NBD. Requests pass the gate, and writes update the allocation map. */
import { present } from "../../../lib/assert.ts";
import type { NbdClient } from "../../../platform/qemu/nbd-client.ts";
import type { ChainMap } from "./chain-map.ts";
import { type DiskPart, splitParts } from "./disk-parts.ts";
import type { RequestGate } from "./request-gate.ts";

/** The size limit of requests without data; the protocol allows 4 GiB. */
const RANGE_BYTES_MAX = 1024 * 1024 * 1024;
/** Only larger reads consult the map first: small ones are mostly of data. */
const UNMAPPED_BYTES_MAX = 1024 * 1024;

export class LayerClient {
  readonly #client: NbdClient;
  readonly #gate: RequestGate;
  readonly #map: ChainMap | undefined;

  /** An export that is only written needs no `map`. */
  constructor(client: NbdClient, gate: RequestGate, map?: ChainMap) {
    this.#client = client;
    this.#gate = gate;
    this.#map = map;
  }

  get bytes(): number {
    return this.#client.bytes;
  }

  get map(): ChainMap {
    return present(this.#map, "an export that is listed has a map");
  }

  /** The data must not change until the write completes. */
  async write(offset: number, data: Buffer): Promise<void> {
    this.#map?.recordWrite({ offset, bytes: data.length });
    await this.#gate.pass(() => this.#client.write(offset, data));
  }

  async zero(offset: number, bytes: number): Promise<void> {
    for (const part of splitParts({ offset, bytes }, RANGE_BYTES_MAX)) {
      await this.#gate.pass(() => this.#client.zero(part));
    }
  }

  /** Resolves with "zeros" if the whole range is a hole. */
  async read(offset: number, bytes: number): Promise<Buffer | "zeros"> {
    const isHole = bytes > UNMAPPED_BYTES_MAX && (await this.#map?.listData({ offset, bytes }))?.length === 0;
    return isHole && this.#client.isOpen ? "zeros" : this.#gate.pass(() => this.#client.read({ offset, bytes }));
  }

  /** Afterwards all completed writes are in the file, and synced unless the layer is volatile. */
  async flush(): Promise<void> {
    await this.#gate.pass(() => this.#client.flush());
  }

  /** The allocated ranges of the top `layersCount` layers, in order. The top layer is the export's own. */
  listAllocated(part: DiskPart, layersCount = 1): Promise<readonly DiskPart[]> {
    return this.map.listAllocated(part, layersCount);
  }

  close(): void {
    this.#client.close();
  }
}
