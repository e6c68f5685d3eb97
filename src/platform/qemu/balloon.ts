/** Memory statistics from the guest's balloon driver. They require a polling interval on the balloon device. */
import type { MachineDevice } from "./machine.ts";
import type { QmpClient } from "./qmp-client.ts";

export type BalloonReading = {
  readonly availableBytes?: number | undefined;
  readonly swappedInBytes?: number | undefined;
};

type GuestStats = { readonly stats?: Readonly<Record<string, unknown>> };

/** Sends no command for a machine without a balloon. Rejects with QmpFailure. */
export async function readBalloon(
  qmp: Pick<QmpClient, "execute">,
  devices: readonly MachineDevice[],
): Promise<BalloonReading> {
  const path = devices.find(({ model }) => model.startsWith("virtio-balloon"))?.path;
  if (path === undefined) {
    return {};
  }
  if (Number(await qmp.execute("qom-get", { path, property: "guest-stats-polling-interval" })) === 0) {
    return {};
  }
  const { stats = {} } = (await qmp.execute("qom-get", { path, property: "guest-stats" })) as GuestStats;
  return {
    availableBytes: parseStatistic(stats["stat-available-memory"]),
    swappedInBytes: parseStatistic(stats["stat-swap-in"]),
  };
}

/** QEMU returns 2^64 - 1 for an unreported value, and the guest can report any number. */
const parseStatistic = (value: unknown): number | undefined =>
  typeof value === "number" && Number.isSafeInteger(value) && value >= 0 ? value : undefined;
