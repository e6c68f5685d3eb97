/** Upgrade blockers: decides which of a standalone host's running VMs this agent would harm if it took them over. */

export type RunningGuest = {
  readonly guest: string;
  readonly args: readonly string[];
  readonly hasOutdatedShim: boolean;
  /** From the agent that runs now, if any. */
  readonly report: { readonly state: string; readonly tracker: string } | undefined;
};

const IN_SYNC_STATES = ["protected", "holding"];

/** Returns a message with the remedy for each blocker. */
export function listUpgradeBlockers(running: RunningGuest, allowsUserNetworking: boolean): readonly string[] {
  const { guest, args, hasOutdatedShim, report } = running;
  const blockers: string[] = [];
  if (hasOutdatedShim) {
    blockers.push(
      "its QEMU has the shim of a release before 0.5.0. Under 0.5.0, switch the VM over and back, or restart it",
    );
  }
  if (report?.tracker === "softDirty") {
    blockers.push(
      "it uses the tracker softDirty, which was removed. Under 0.5.0, set tracker: auto and restart the VM. " +
        "If that selects softDirty again, use a QEMU with modules, or Linux 6.7 or later",
    );
  }
  if (!allowsUserNetworking && hasUserNetworking(args) && IN_SYNC_STATES.includes(report?.state ?? "")) {
    blockers.push(
      "it has a NIC with user networking, and would lose its protection. Set allowUserNetworking: true, or remove the NIC",
    );
  }
  return blockers.map((blocker) => `VM ${guest}: ${blocker}`);
}

const hasUserNetworking = (args: readonly string[]): boolean =>
  args.some((arg, index) => /^--?(netdev|nic|net)$/.test(arg) && /(^|(^|,)type=)user(,|$)/.test(args[index + 1] ?? ""));
