/** Raw readings of a server's parts, before evaluation. A value that could not be read is undefined. */

export const HARDWARE_SOURCES = ["memory", "raid", "disks", "ports", "sensors", "power"] as const;
export type HardwareSource = (typeof HARDWARE_SOURCES)[number];

type PartIdentity = {
  /** KIND/NAME, with @SLOT where that is known. */
  readonly part: string;
  /**
   * Identifier that is stable across reboots. A disk uses its serial number, so that a replacement starts with no history.
   */
  readonly id: string;
  /** The input may have nothing attached, so a bad reading counts only after a good one. */
  readonly mayBeUnconnected?: boolean;
};

export type SmartHealth = {
  /** Model and serial number, for the person who pulls the disk. */
  readonly label: string;
  /** The reason that the disk reports itself as failing. */
  readonly verdict: string | undefined;
  readonly usedPercent: number | undefined;
  /** An ATA attribute that is below its threshold. Only some of those fail the health check. */
  readonly failingAttribute: string | undefined;
  /** Sectors that cannot be read now. */
  readonly pendingCount: number;
  readonly isSolidState: boolean;
  /** Lifetime totals. */
  readonly counts: { readonly uncorrected: number | undefined; readonly remapped: number | undefined };
};

export type RaidReading = {
  readonly level: string;
  readonly state: string;
  readonly disksCount: number;
  readonly missingCount: number;
  readonly isRebuilding: boolean;
  readonly members: readonly { readonly name: string; readonly isFaulty: boolean; readonly disk: string }[];
};

export type MeasuredPart = PartIdentity &
  (
    | {
        readonly kind: "memory";
        readonly counts: { readonly corrected: number; readonly uncorrected: number };
        /** Time since the counters were reset. */
        readonly countedSeconds: number | undefined;
      }
    /** `isCovered`: all of the disk's data is in arrays that tolerate its loss. */
    | { readonly kind: "disk"; readonly health: SmartHealth | undefined; readonly isCovered: boolean }
    /** A disk to which the kernel sends no more requests. */
    | { readonly kind: "offlineDisk"; readonly state: string }
    | ({ readonly kind: "raid" } & RaidReading)
    | {
        readonly kind: "port";
        readonly counts: { readonly damaged: number; readonly carrierChanges: number };
        /** Undefined while the port is switched off. */
        readonly hasCarrier: boolean | undefined;
        readonly isInWorkingBond: boolean;
      }
    | {
        readonly kind: "temperature";
        readonly celsius: number | undefined;
        readonly criticalCelsius: number;
        /** The driver reports no critical limit, so `criticalCelsius` is an estimate. */
        readonly isLimitAssumed: boolean;
      }
    | { readonly kind: "fan"; readonly rpm: number | undefined; readonly hasAlarm: boolean; readonly isOff: boolean }
    | { readonly kind: "power"; readonly hasInput: boolean }
    | { readonly kind: "ups"; readonly isDischarging: boolean }
  );

/** `unread`: the part is present, but does not respond. */
export type PartReading = MeasuredPart | (PartIdentity & { readonly kind: "unread" });

/** A source that did not respond is omitted. */
export type HardwareReadings = Readonly<Partial<Record<HardwareSource, readonly PartReading[]>>>;

const clean = (text: string): string => text.replaceAll(/[^\w.:#/-]+/g, "_").slice(0, 100);

/** The slot is in the name, because names are all that a notification may carry out of the cluster. */
export const formatPartName = (kind: string, name: string, slot?: string): string =>
  `${kind}/${clean(name)}${slot === undefined || slot === "" ? "" : `@${clean(slot)}`}`;

/** Counts how many more members an md array can lose in the worst case. Below 0 it has lost data, or may have. */
export function countSpareMembers({ level, disksCount, missingCount }: RaidReading): number {
  // Linux does not report which members of a RAID 10 are each other's copy, so the worst case counts.
  const tolerated: Readonly<Record<string, number>> = {
    raid1: disksCount - 1,
    raid4: 1,
    raid5: 1,
    raid6: 2,
    raid10: 1,
  };
  return (tolerated[level] ?? 0) - missingCount;
}
