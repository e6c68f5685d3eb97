/** Factory for a simulated engine's session ends (replication/engine/session/session-endpoints.ts). */
import type {
  PrimaryEvents,
  SessionEndpoints,
  SessionStart,
  StandbyEvents,
} from "../../src/replication/engine/session/sessions.ts";
import type { StandbyPosition, SyncBasis } from "../../src/replication/core/messages.ts";
import type { SimAttachedGuest } from "./attached-guest.ts";
import type { SimHost } from "./host.ts";
import type { SimLinks } from "./links.ts";
import type { SimProcess } from "./process.ts";
import { SimReception, SimReplication } from "./replication.ts";
import type { World } from "./world.ts";

export class SimSessionEnds implements SessionEndpoints<SimReplication, SimReception> {
  readonly #parts: { readonly world: World; readonly host: SimHost; readonly process: SimProcess };
  readonly #attached: SimAttachedGuest;
  readonly #links: SimLinks;
  /** The data that the standby is missing; it outlives a session. */
  readonly #missing = { missingPages: new Set<number>(), missingBlocks: new Set<number>() };

  constructor(
    parts: { readonly world: World; readonly host: SimHost; readonly process: SimProcess },
    attached: SimAttachedGuest,
    links: SimLinks,
  ) {
    this.#parts = parts;
    this.#attached = attached;
    this.#links = links;
  }

  preparePrimary({ session, link }: SessionStart, events: PrimaryEvents): (() => SimReplication) | undefined {
    const { guest } = this.#attached;
    const endpoint = this.#links.find(link);
    if (guest === undefined || endpoint === undefined) {
      return undefined;
    }
    return () => new SimReplication({ ...this.#parts, ...this.#missing, guest, session, endpoint, events });
  }

  /** Mirrors are ready immediately. */
  waitUntilReady(): Promise<void> {
    return Promise.resolve();
  }

  onCopyFailed(): Promise<void> {
    return Promise.resolve();
  }

  resume(end: SimReplication, link: string, from: number): void {
    const endpoint = this.#links.find(link);
    if (endpoint !== undefined) {
      end.resume(endpoint, from);
    }
  }

  openStandby({ session }: SessionStart, ram: SyncBasis, events: StandbyEvents): SimReception | undefined {
    const { guest } = this.#attached;
    return guest === undefined
      ? undefined
      : new SimReception({ ...this.#parts, guest, session, isWithoutMemory: ram.tag === "firmware", events });
  }

  closeLink(link: string): void {
    this.#links.closeLink(link);
  }

  /** Saves the position only if all writes reach the disk before the process exits. */
  saveHolding(holding: StandbyPosition): Promise<void> {
    const { host, process } = this.#parts;
    const { guest } = this.#attached;
    return new Promise((resolve) => {
      host.afterWrites(() => {
        process.enter(() => {
          host.savedPosition = { guest, holding };
          resolve();
        });
      });
    });
  }
}
