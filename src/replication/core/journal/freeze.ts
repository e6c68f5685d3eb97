/**
 * File system freeze protocol, for application-consistent recovery points.
 *
 * The side that sends the points, usually the standby, requests the freeze, but the guest runs on the primary. So
 * messages travel between the engines (the guestFreeze frame), and from the primary's engine through its agent to a
 * one-shot process (main/freeze.ts), which thaws the guest even if all other processes die.
 *
 *   request  freeze  ------>
 *   update           <------  frozen     all earlier writes belong to the given epoch or an earlier one
 *            (the point is cut at the end of that epoch, or a later one)
 *   request  thaw    ------>
 *   update           <------  thawed     with a reason if the guest did not stay frozen until `thaw`
 *
 * `thawed` may arrive at any time, even instead of `frozen`. Without a response the guest is assumed to be thawed,
 * because no freeze lasts long.
 */
export type FreezeRequest = "freeze" | "thaw";

export type FreezeUpdate =
  | { readonly tag: "frozen" }
  /** `why`: the reason if the guest was not frozen when `thaw` arrived; otherwise empty. */
  | { readonly tag: "thawed"; readonly why: string };

/** A freeze message between engines; `epoch` is 0 where it does not apply. */
export type FreezeMessage = { readonly epoch: number } & ({ readonly tag: FreezeRequest } | FreezeUpdate);

/** The endpoint that freezes a guest on this host. */
export type FreezeTarget =
  /** The guest agent, through QEMU's socket for it. */
  | { readonly tag: "guestAgent"; readonly socketPath: string }
  /** KubeVirt's launcher, which holds that socket exclusively. */
  | {
      readonly tag: "launcher";
      readonly socketPath: string;
      /** The namespace of the VirtualMachineInstance. */
      readonly namespace: string;
      readonly name: string;
    };

/** IPC messages between an agent and main/freeze.ts. The process thaws the guest when the channel closes. */
export type ToFreezer = { readonly tag: FreezeRequest; readonly target: FreezeTarget };
export type FromFreezer = FreezeUpdate;

/** Maximum length of a reason, in characters. */
export const FREEZE_REASON_MAX = 512;
