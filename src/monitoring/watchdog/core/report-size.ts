/**
 * Size budget of a watchdog report. The limit cannot be raised, because an older watchdog rejects a longer report entirely.
 */
import type {
  ReportedAudience,
  ReportedMigration,
  ReportedProbeWarning,
  ReportedServices,
  WatchdogReport,
} from "../../api/watchdog-report.ts";

/** Counts at least as many bytes as the text has in UTF-8. */
export const countReportBytes = (text: string): number => text.replaceAll(/[^ -~]/g, "???").length;

/** Allocates the remaining bytes of a report. */
export class ReportBudget {
  #remainingBytes: number;

  constructor(bytes: number) {
    this.#remainingBytes = bytes;
  }

  /** Paused guests (`isStill`) come first, because they are incidents. */
  fitMigrations(migrations: readonly ReportedMigration[]): ReportedMigration[] {
    return migrations
      .toSorted((a, b) => Number(b.isStill) - Number(a.isStill))
      .filter((migration) => this.#reserve(measure(migration)));
  }

  /** Lists all services before adding any messages: a short notification is better than none. */
  fitServices({ troubled, unclear }: ReportedServices): ReportedServices {
    const variants = troubled.map((full) => ({ full, short: { ...full, says: "", remedy: "" } }));
    const included = variants.filter(({ short }) => this.#reserve(measure(short)));
    const reported = included.map(({ full, short }) => (this.#reserve(measure(full) - measure(short)) ? full : short));
    const fitting = unclear.filter((name) => this.#reserve(measure(name)));
    const leftOutCount = troubled.length - reported.length + unclear.length - fitting.length;
    return { troubled: reported, unclear: fitting, leftOutCount };
  }

  fitAudiences(audiences: readonly ReportedAudience[]): ReportedAudience[] {
    return audiences
      .filter(({ labels }) => this.#reserve(measure({ labels, guests: [] })))
      .map(({ labels, guests }) => ({ labels, guests: guests.filter((guest) => this.#reserve(measure(guest))) }));
  }

  fitProbeWarnings(warnings: readonly ReportedProbeWarning[]): WatchdogReport["probeWarnings"] {
    const listed = warnings.filter((warning) => this.#reserve(measure(warning)));
    return warnings.length === 0 ? undefined : { listed, isCutOff: listed.length < warnings.length };
  }

  #reserve(bytes: number): boolean {
    const fits = bytes <= this.#remainingBytes;
    this.#remainingBytes -= fits ? bytes : 0;
    return fits;
  }
}

/** The bytes of an item of a list, with its comma. */
const measure = (item: unknown): number => countReportBytes(JSON.stringify(item)) + 1;
