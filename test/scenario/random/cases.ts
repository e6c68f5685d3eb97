/** Generates a test case from a seed: a VM, and a sequence of operations and faults. See world.ts for what a step may be. */
import { Random } from "../../../src/lib/random.ts";
import { FIRMWARE_DISK } from "../volumes.ts";

export type Setup = {
  /** A template with a DataVolume or with the user's claim, or a VirtualMachine that is stopped or running. */
  readonly source: "template" | "claim" | "adopted" | "live";
  readonly mode?: "FaultTolerant" | "HighAvailability";
  readonly nodesCount?: number;
  readonly hasVault?: boolean;
  readonly hasAddedDisk?: boolean;
  /** Each replica has a claim for the firmware state. */
  readonly hasTpm?: boolean;
  /** Each claim is bound to the node of its first VMI, and is lost with that server. */
  readonly hasLocalVolumes?: boolean;
  /** The quorum's etcd has its members on node-a, node-b and the node witness. Otherwise it is external. */
  readonly hasWitness?: boolean;
  /** The operator dies after every action. */
  readonly operatorDies?: boolean;
  /** How long QEMU outlives the deletion of its VMI. */
  readonly graceSeconds?: number;
  /** There are no faults, and only operations that must never stop the VM. */
  readonly isOnline?: boolean;
};

/** Each step is one or more commands, separated by semicolons. */
export type TestCase = { readonly setup: Setup; readonly steps: readonly string[] };

type Pick = <Item>(...items: readonly [Item, ...Item[]]) => Item;
type Choices = readonly [() => string, ...(() => string)[]];

const MODES = ["FaultTolerant", "FaultTolerant", "HighAvailability"] as const;
const CACHED_KINDS = ["GuestPair", "ProtectedVM", "VirtualMachineInstance", "PersistentVolumeClaim"] as const;

function listSteps(
  pick: Pick,
  { source, hasVault, hasTpm }: Setup,
): Record<"online" | "offline" | "obstacles" | "faults", Choices> {
  const node = (): string => pick("P", "P", "S");
  const when = (): string => pick(',"restartAt":"NOW"', ',"restartAt":"NOW"', "");
  const hasMachine = source === "adopted" || source === "live";
  const restart = (): string =>
    pick(
      "twinrun restart db",
      'twinrun resize db {"cpus":3,"restartAt":"NOW"}',
      hasVault === true ? "twinrun restore db good" : "twinrun restart db force",
    );
  const obstacle = (): string => pick(`cordon ${node()}`, "cordon P; cordon S", "quorum off");
  const lose = (): string => pick("empty-volume", "empty-volume", "foreign-volume");
  const disk = (): string => pick("system", hasTpm === true ? FIRMWARE_DISK : "logs");
  const storage = (slot: string): string => `"${slot}":{"storageClassName":"${pick("nvme", "nvme", "sata")}"}`;
  return {
    online: [
      () => "annotate db twinrun.dev/switchover-to S",
      () => `twinrun resize db {"growDisks":{"system":"${pick(12, 15, 18)}Gi"}}`,
      () => `twinrun resize db {"cpus":${pick(2, 4)}}`,
      () => `maintain ${node()}`,
      () => pick(`drain ${node()}`, "outdate", "new-operator"),
      () => `spec db {"mode":"${pick(...MODES)}"}`,
      () => `twinrun ${pick("pause db", "resume db", "start db", "snapshot db one")}`,
      () => pick("release", "new-operator", hasMachine ? "delete db" : "heal"),
      () => `move ${node()}`,
      () =>
        `spec db {"storage":{${pick(storage("first"), storage("second"), `${storage("first")},${storage("second")}`)}}}`,
    ],
    offline: [
      () => `twinrun ${pick("stop db", "stop db force", "start db", "start db", "restart db force", "reset db")}`,
      () => `twinrun ${pick("stop", "start", "restart")} db`,
      () => (hasMachine ? `virtctl ${pick("stop", "start", "restart")} db` : "shutdown P"),
      () => pick("shutdown P", "annotate db twinrun.dev/failover-from P", `agent ${node()} off`),
      () => `twinrun resize db {"cpus":${pick(1, 2, 4)}${when()}}`,
      () => `twinrun resize db {"addDisks":{"logs":"9Gi"}${when()}}`,
      () =>
        `twinrun resize db ${pick(`{"removeDisks":["logs"]${when()}}`, '{"removeDisks":["logs"],"restartAt":"NOW"}', '{"cancel":true}')}`,
      () => pick("delete db", "release", `spec db {"failover":{"reprotect":"Manual"}}`),
      restart,
      () => `twinrun resize db {"cpus":5,"restartAt":"SOON"}; wait 3; ${obstacle()}; wait 30`,
      () => `${obstacle()}; wait 20; ${restart()}`,
    ],
    obstacles: [
      obstacle,
      () => `lag ${pick(...CACHED_KINDS, "DataVolume", "VirtualMachine", "Node")} ${pick(1, 2, 4)}`,
      () => pick("operator off", "heal"),
      () => "heal",
    ],
    faults: [
      () => `power ${node()} off`,
      () => `power ${node()} off`,
      () => pick(`kill ${node()}`, `delete-instance ${node()}`, `crash-agent ${node()}`),
      () => pick("quota", "vault off", "fail-starts no image", "mute P", "mute S"),
      () => pick(`${lose()} ${node()}`, `empty-volume ${node()} ${disk()}`, "swap-volumes P S"),
      () => `power P off; power S off; ${lose()} ${node()}; wait 8; power P on; power S on`,
      () => `power P off; wait ${pick(8, 70)}; override ${pick("S", "S", "retired")}`,
      () => `power S off; wait 8; power P off; power S on; wait ${pick(8, 70)}; override S`,
      () => `override ${pick("P", "S", "retired")}`,
      () => "heal",
    ],
  };
}

/** Work on servers, from states that are legal but not fresh. */
function listServerSteps(pick: Pick, { hasWitness }: Setup): Choices {
  const node = (): string => pick("P", "S");
  const work = (): string => pick(`replace ${node()}`, `replace ${node()}`, `service ${node()}`);
  const between = (): string => `${pick("replace-members", "replace-members", "wait 0")}; wait ${pick(0, 9, 40)}`;
  const attach = (): string => `${pick("attach", "attach now")}; wait ${pick(1, 4, 30)}`;
  const stop = (): string => `twinrun stop db; wait ${pick(2, 15, 15)}`;
  const withoutQuorum = hasWitness === true ? "power witness off" : "quorum off";
  return [
    work,
    () => pick(`replace P; ${between()}; replace S`, `replace S; ${between()}; replace P`),
    () => `${stop()}; ${pick(`replace P; ${between()}; replace S`, `replace S; ${between()}; replace P`)}`,
    () => `${stop()}; ${pick(attach(), `empty-volume ${node()}`, "wait 0")}; ${work()}`,
    () => `${attach()}; ${pick(work(), "wait 0")}`,
    () => pick(stop(), "twinrun start db", 'twinrun resize db {"removeDisks":["archive"],"restartAt":"NOW"}'),
    () => pick("power P off; wait 15; replace P", "power S off; wait 15; replace S"),
    () => `${withoutQuorum}; ${work()}`,
    () => pick(withoutQuorum, "heal", "heal"),
  ];
}

/**
 * Every fifth seed is online, and every third has a TPM. Of those that are not online, every fourth restores a backup of its
 * objects, and every second works on servers.
 */
export function generateCase(seed: number): TestCase {
  const random = new Random(seed);
  const pick: Pick = (...items) => items[random.below(items.length)] ?? items[0];
  const hasServerWork = seed % 2 === 1 && seed % 5 !== 0;
  const setup: Setup = {
    source: pick("template", "template", "claim", "adopted", "adopted", "live"),
    mode: pick(...MODES),
    nodesCount: pick(2, 3, 3),
    hasVault: random.chance(0.4),
    hasAddedDisk: random.chance(0.4),
    operatorDies: random.chance(0.15),
    graceSeconds: pick(0, 0, 6),
    hasTpm: seed % 3 === 0,
    isOnline: seed % 5 === 0,
    hasLocalVolumes: hasServerWork,
    hasWitness: hasServerWork && random.chance(0.6),
  };
  const { online, offline, obstacles, faults } = listSteps(pick, setup);
  const steps = Array.from({ length: 3 + random.below(7) }, () => {
    const choices =
      setup.isOnline === true
        ? pick(online, online, obstacles)
        : pick(online, online, offline, offline, obstacles, faults, faults);
    const step = pick(...(hasServerWork && random.chance(0.4) ? listServerSteps(pick, setup) : choices))();
    return `${step}; wait ${pick(0, 1, 1, 2, 3, 4, 6, 9, 14, 25, 25, 80)}`;
  });
  if (seed % 4 !== 0 || setup.isOnline === true) {
    return { setup, steps };
  }
  const backupAt = random.below(steps.length);
  const restoreAt = backupAt + 1 + random.below(steps.length - backupAt);
  return { setup, steps: steps.toSpliced(restoreAt, 0, "restore").toSpliced(backupAt, 0, "backup") };
}
