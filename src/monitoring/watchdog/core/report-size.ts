/**
 * Size budget of a watchdog report. The limit cannot be raised, because an older watchdog rejects a longer report entirely.
 */
import { type ToldAudience, type ToldMigration, type ToldServices } from "../../api/watchdog-report.ts";

/** Counts at least as many bytes as the text has in UTF-8. */
export const countNewsBytes = (text: string): number => text.replaceAll(/[^ -~]/g, "???").length;

/** Allocates the remaining bytes of a report. */
export class NewsRoom {
  #leftBytes: number;

  constructor(bytes: number) {
    this.#leftBytes = bytes;
  }

  /** Paused guests come first, because they are incidents. */
  fitMigrations(migrations: readonly ToldMigration[]): ToldMigration[] {
    return migrations
      .toSorted((one, other) => Number(other.isStill) - Number(one.isStill))
      .filter((migration) => this.#take(measure(migration)));
  }

  /** Lists all services before adding any messages: a short notification is better than none. */
  fitServices({ troubled, unclear }: ToldServices): ToldServices {
    const brief = troubled.map((whole) => ({ whole, short: { ...whole, says: "", remedy: "" } }));
    const named = brief.filter(({ short }) => this.#take(measure(short)));
    const told = named.map(({ whole, short }) => (this.#take(measure(whole) - measure(short)) ? whole : short));
    const kept = unclear.filter((name) => this.#take(measure(name)));
    const leftOutCount = troubled.length - told.length + unclear.length - kept.length;
    return { troubled: told, unclear: kept, leftOutCount };
  }

  fitAudiences(audiences: readonly ToldAudience[]): ToldAudience[] {
    return audiences
      .filter(({ labels }) => this.#take(measure({ labels, guests: [] })))
      .map(({ labels, guests }) => ({ labels, guests: guests.filter((guest) => this.#take(measure(guest))) }));
  }

  #take(bytes: number): boolean {
    const fits = bytes <= this.#leftBytes;
    this.#leftBytes -= fits ? bytes : 0;
    return fits;
  }
}

/** The bytes of an item of a list, with its comma. */
const measure = (item: unknown): number => countNewsBytes(JSON.stringify(item)) + 1;
