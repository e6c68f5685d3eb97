/** Prometheus metrics of a vault. Those of guests are collected at scrape time. */
import type { VaultConfig } from "../api/vault-config.ts";
import { type Counter, MetricsRegistry } from "../../platform/telemetry/metrics.ts";
import { evaluatePointFreshness } from "./guests/rpo-monitor.ts";
import { effectiveRpoSeconds } from "./guests/machine-plan.ts";
import { measureVaultMemory } from "./guests/memory-monitor.ts";
import { isStartUnconfirmed } from "./guests/guest-record.ts";
import { sumDays } from "./guests/rpo-days.ts";
import type { GuestCopyState } from "./guests/vault-copies.ts";
import type { VaultGuest } from "./guests/vault-guest.ts";

export class VaultMetrics {
  readonly receivedBytes: Counter;
  readonly refusals: Counter;
  readonly copiedBytes: Counter;
  readonly #config: () => VaultConfig;
  readonly #listGuests: () => readonly VaultGuest[];
  readonly #copyOf: (guest: VaultGuest) => GuestCopyState | null;
  readonly #registry = new MetricsRegistry();

  constructor(
    config: () => VaultConfig,
    listGuests: () => readonly VaultGuest[],
    copyOf: (guest: VaultGuest) => GuestCopyState | null,
  ) {
    this.#config = config;
    this.#listGuests = listGuests;
    this.#copyOf = copyOf;
    this.receivedBytes = this.#registry.counter({
      name: "twinrun_vault_received_bytes_total",
      help: "Bytes received from source sites for recovery points, as transferred.",
      labelNames: ["site"],
    });
    this.refusals = this.#registry.counter({
      name: "twinrun_vault_refusals_total",
      help: "Requests of sources and readers that were refused, by reason.",
      labelNames: ["code"],
    });
    this.copiedBytes = this.#registry.counter({
      name: "twinrun_vault_copied_bytes_total",
      help: "Bytes of recovery point layers uploaded to the S3 store.",
      labelNames: ["site"],
    });
  }

  write(): string {
    const guests = new MetricsRegistry();
    const gauge = gaugesOf(guests);
    const age = gauge("twinrun_vault_guest_point_age_seconds", "Age of the latest recovery point.");
    const rpo = gauge("twinrun_vault_guest_objective_seconds", "RPO: the maximum age of the latest recovery point.");
    const late = gauge("twinrun_vault_guest_late", "1 while the latest recovery point is older than the RPO.");
    const outside = gauge(
      "twinrun_vault_guest_outside_objective_seconds",
      "Seconds of RPO violation in the last 400 days.",
    );
    const points = gauge("twinrun_vault_guest_points", "Number of stored recovery points.");
    const used = gauge("twinrun_vault_guest_used_bytes", "Space used by the recovery points on the vault's disk.");
    const skew = gauge(
      "twinrun_vault_guest_source_ahead_seconds",
      "Offset of the source's clock from the vault's; positive if it is ahead.",
    );
    const tested = gauge("twinrun_vault_guest_test_passed", "1 if the VM passed its last boot test, else 0.");
    const testedAt = gauge(
      "twinrun_vault_guest_test_timestamp_seconds",
      "Time of the last boot test, in seconds since 1970.",
    );
    const copyAge = gauge("twinrun_vault_guest_copy_age_seconds", "Age of the latest point in the S3 store.");
    const copyLate = gauge(
      "twinrun_vault_guest_copy_late",
      "1 while a point has waited to be copied for more than twice as long as configured.",
    );
    const nowMs = Date.now();
    for (const guest of this.#listGuests()) {
      const copy = this.#copyOf(guest);
      if (copy !== null) {
        copyLate(guest, copy.isLate ? 1 : 0);
      }
      if (copy !== null && copy.newest !== null) {
        copyAge(guest, (nowMs - Date.parse(copy.newest.at)) / 1_000);
      }
      const { record, history } = guest;
      age(guest, guest.ageMs(nowMs) / 1_000);
      rpo(guest, effectiveRpoSeconds(this.#config(), guest));
      late(guest, evaluatePointFreshness(this.#config(), guest, nowMs) === "Late" ? 1 : 0);
      outside(guest, sumDays(history.days, "").outsideSeconds);
      points(guest, guest.points.length);
      used(guest, guest.usedBytes + guest.memory.usedBytes);
      skew(guest, record.sourceAheadMs / 1_000);
      if (history.lastTest !== undefined) {
        tested(guest, history.lastTest.result === "Passed" ? 1 : 0);
        testedAt(guest, Date.parse(history.lastTest.at) / 1_000);
      }
    }
    return this.#registry.write() + guests.write() + formatWarningMetrics(this.#listGuests());
  }
}

function gaugesOf(
  registry: MetricsRegistry,
): (name: string, help: string) => (guest: VaultGuest, value: number) => void {
  return (name, help) => {
    const family = registry.gauge({ name, help, labelNames: ["site", "guest"] });
    return ({ record, label: guest }, value) => family.set(value, { site: record.site, guest });
  };
}

function formatWarningMetrics(guests: readonly VaultGuest[]): string {
  const registry = new MetricsRegistry();
  const gauge = gaugesOf(registry);
  const damaged = gauge("twinrun_vault_guest_damaged_points", "Stored points that are known to be damaged.");
  const unusual = gauge(
    "twinrun_vault_guest_unusual_change",
    "1 for a day after the VM wrote far more incompressible data than usual.",
  );
  const unconfirmed = gauge(
    "twinrun_vault_guest_failover_unconfirmed",
    "1 while the VM's failover awaits confirmation, because the vault may have been restored.",
  );
  const { neededBytes, limitBytes } = measureVaultMemory(guests);
  registry
    .gauge({
      name: "twinrun_vault_memory_needed_bytes",
      help: "Estimated peak memory of the vault with its current disks.",
    })
    .set(neededBytes);
  registry
    .gauge({
      name: "twinrun_vault_memory_limit_bytes",
      help: "Memory limit of the vault's cgroup, or else of its host.",
    })
    .set(limitBytes);
  for (const guest of guests) {
    unconfirmed(guest, isStartUnconfirmed(guest.record) ? 1 : 0);
    damaged(guest, guest.damagedPoints.length);
    unusual(guest, guest.unusualChange === undefined ? 0 : 1);
  }
  return registry.write();
}
