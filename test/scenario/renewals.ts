/** The launchers of a simulated cluster, the agents' checks of trial VMIs, and switchovers that fail. */
import { trialGuestOf } from "../../src/api/guest-names.ts";
import type { GuestPair } from "../../src/api/guest-pair.ts";
import type { SideSwitchoverFailure } from "../../src/api/switchover-failure.ts";
import { OUTDATED_LABEL, vmiAnnotations } from "../../src/api/vmi-contract.ts";
import { encodeSwitchoverFailure } from "../../src/cluster/core/faults/switchover-tracker.ts";
import { type Json, readObject } from "../../src/lib/json-merge.ts";
import type { TrialPods } from "../../src/agent/core/trial-pods.ts";
import type { SimulatedCluster } from "./cluster.ts";

const LOAD_ERROR = "cannot load the VM's device state: Unknown savevm section";

export class SimulatedRenewals {
  /** `differs`: a QEMU of the current launcher cannot load the state of an outdated one. `unknown`: no check completes. */
  newLauncher = "fits";
  /** `abort`: the standby fails before the hand-over. `reboot`: it fails afterwards. `reboot-unreported`: its agent restarts too. */
  switchovers = "well";
  /** The engines have yet to verify a standby that 0.3.0 has resynced. */
  isVerificationRequired = false;
  readonly #cluster: SimulatedCluster;
  readonly #failures = new Map<string, SideSwitchoverFailure | undefined>();

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** Makes all VMIs look as if a release had created them that does not record its hook. */
  outdateHooks(): void {
    for (const { metadata } of this.#cluster.listKind("VirtualMachineInstance")) {
      const patch = { metadata: { annotations: { [vmiAnnotations.hookImage]: null } } };
      this.#cluster.patch(
        "VirtualMachineInstance",
        { namespace: metadata.namespace ?? "", name: metadata.name },
        patch,
      );
    }
    this.#cluster.log("cluster", "Twinrun has a new hook");
  }

  /** Whether the QEMU on the other node can follow the one on `primary`. */
  canFollow(pair: GuestPair, primary: string): boolean {
    const standby = pair.spec.sides.find(({ node }) => node !== primary)?.node ?? "";
    return this.newLauncher !== "differs" || this.#isOutdated(pair, primary) === this.#isOutdated(pair, standby);
  }

  #isOutdated({ spec }: GuestPair, node: string): boolean {
    const name = spec.sides.find((side) => side.node === node)?.vmi;
    return OUTDATED_LABEL in ((name && this.#cluster.get("VirtualMachineInstance", name)?.metadata.labels) ?? {});
  }

  /** True if the source has already carried out the pair's request, without success. */
  hasTried({ spec }: GuestPair, node: string): boolean {
    return this.#failures.get(`${spec.guest} ${node}`)?.rolesTerm === spec.roles.term;
  }

  recordFailure({ spec }: GuestPair, node: string, outcome: SideSwitchoverFailure["outcome"], term: number): void {
    if (this.switchovers === "reboot-unreported") {
      return;
    }
    const key = `${spec.guest} ${node}`;
    const message = `this replica is alone: the standby cannot follow: ${LOAD_ERROR}`;
    const conditions = [{ type: "InSync", status: "False", reason: "Unprotected", message }] as const;
    const failure = encodeSwitchoverFailure(
      { tag: "failed", outcome, term, rolesTerm: spec.roles.term },
      { node, report: { state: "alone", conditions }, before: this.#failures.get(key), now: this.#cluster.iso() },
    );
    this.#failures.set(key, failure);
  }

  report({ spec }: GuestPair, node: string, pods: TrialPods | undefined): Json {
    const switchoverFailure = this.#failures.get(`${spec.guest} ${node}`);
    const verification = this.isVerificationRequired ? { verification: { percent: 0, isRequired: true } } : {};
    return {
      ...verification,
      checksTrials: true,
      switchoverFailure,
      trial: pods && this.#check(spec.guest, node, pods),
    };
  }

  #check(guest: string, node: string, { namespace, uids }: TrialPods): Json | undefined {
    const pods = this.#cluster
      .listKind("VirtualMachineInstance")
      .filter((vmi) => vmi.metadata.namespace === namespace && this.#cluster.hasQemu(vmi))
      .filter(({ metadata }) => metadata.annotations?.[vmiAnnotations.guest] === trialGuestOf(guest))
      .flatMap(({ status }) => Object.entries(readObject(status, "activePods")));
    const [pod] = pods.find(([uid, podNode]) => podNode === node && uids.includes(uid)) ?? [];
    const message = { fits: "it loads", differs: LOAD_ERROR }[this.newLauncher] ?? "the scratch QEMU did not start";
    return pod === undefined ? undefined : { pod, outcome: this.newLauncher, message };
  }
}
