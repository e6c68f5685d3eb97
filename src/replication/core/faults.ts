/**
 * Faults reported by engines and agents: a component, a code and a human-readable message.
 *
 * A fault is reported each time it is detected, and fault-log.ts deduplicates the reports. Its entry in
 * fault-catalogue.ts defines when it clears: automatically, once the side works or is in sync again, or when its
 * reporter sends a repair.
 */

/** A component of one side of a guest. The name after the slash comes from the assignment. */
export type FaultComponent =
  /** The node itself or all network paths to it, which are indistinguishable from outside. */
  | "host"
  | "agent"
  | "engine"
  | "qemu"
  | "devices"
  | "memory"
  | `disk/${string}`
  | `link/${string}`
  | `uplink/${string}`;

export type FaultCode =
  /** host: its agent unexpectedly stopped responding on all links at once. */
  | "HostSilent"
  /** host: the node is NotReady or was deleted. */
  | "NodeAway"
  /** agent: it exited and stayed down for longer than a restart takes. */
  | "AgentSilent"
  /** engine: it exited unexpectedly, or hung. */
  | "EngineFailed"
  /** qemu: it exited, or its monitor closed, unexpectedly. */
  | "QemuDied"
  /** devices: a device was hot-plugged or unplugged, so the two sides differ. */
  | "DevicesChanged"
  /** disk: its volume returned an error. */
  | "DiskFailed"
  /** disk: its volume is out of space. */
  | "DiskFull"
  /** disk: its volume responds much more slowly than before. */
  | "DiskSlow"
  /** memory, disk: the standby's content differed from the guest's for no known reason. */
  | "StandbyDiffers"
  /** link: it receives nothing while another link to the same peer works. */
  | "LinkDown"
  /** uplink: the node has no network path to the guest's clients. */
  | "UplinkDown";

export type Fault = {
  readonly component: FaultComponent;
  readonly code: FaultCode;
  /** The symptom. The text must be stable while the fault lasts; the fix comes from the catalogue. */
  readonly message: string;
  /** The node of the component, if that is not the node that reports the fault. */
  readonly node?: string | undefined;
};

/** A repair ends the fault with this code or, without a code, every fault of the component. */
export type Repair = {
  readonly component: FaultComponent;
  readonly code?: FaultCode | undefined;
  readonly node?: string | undefined;
};
