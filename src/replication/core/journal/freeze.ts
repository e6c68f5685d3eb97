/**
 * How a guest's file systems are frozen for a recovery point, so that files on its disks are as a backup tool would want them.
 *
 * The side that sends the guest's points wants it, which is the standby as a rule; the guest runs at the primary. So the words go
 * from engine to engine (the frame guestFreeze), and from the primary's engine over its agent to a process that freezes this one
 * guest once (main/freeze.ts), and thaws it whatever becomes of all others.
 *
 *   wish  freeze  ------>
 *   news          <------  frozen     all that was written before belongs to the epoch that is named, or an earlier one
 *         (the point is cut at the end of that epoch, or a later one)
 *   wish  thaw    ------>
 *   news          <------  thawed     with the reason if the guest was not frozen all the time until `thaw` came
 *
 * `thawed` may come at any time, also instead of `frozen`. Who hears nothing takes the guest for thawed: nothing else would ever
 * be true for long.
 */
export type FreezeRequest = "freeze" | "thaw";

export type FreezeUpdate =
  | { readonly tag: "frozen" }
  /** `why`: the guest was not frozen when `thaw` came, or never; empty if it was. */
  | { readonly tag: "thawed"; readonly why: string };

/** What engines tell each other about a freeze; `epoch` is 0 where it has no meaning. */
export type FreezeWord = { readonly epoch: number } & ({ readonly tag: FreezeRequest } | FreezeUpdate);

/** Who freezes a guest that runs on this host. */
export type FreezeTarget =
  /** The agent in the guest, through the socket that QEMU listens on for it. */
  | { readonly tag: "guestAgent"; readonly socketPath: string }
  /** KubeVirt's launcher, which has that socket for itself. */
  | {
      readonly tag: "launcher";
      readonly socketPath: string;
      /** The namespace of the VirtualMachineInstance. */
      readonly namespace: string;
      readonly name: string;
    };

/** Between an agent and main/freeze.ts, over Node's IPC channel; the process thaws the guest when that ends. */
export type ToFreezer = { readonly tag: FreezeRequest; readonly target: FreezeTarget };
export type FromFreezer = FreezeUpdate;

/** The most characters that a reason may have. */
export const FREEZE_REASON_MAX = 512;
