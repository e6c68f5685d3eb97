/** The remedies that several messages name, so that a new command changes them all. The chart's are in templates/_remedies.tpl. */

export type NamedVm = { readonly name: string; readonly namespace?: string | undefined };

/** For a process that does not know the ProtectedVM's name. */
export const ANY_VM: NamedVm = { name: "NAME" };

const formatPluginCommand = (verb: string, { name, namespace }: NamedVm, ...words: readonly string[]): string =>
  ["kubectl twinrun", verb, name, ...words, ...(namespace === undefined ? [] : ["-n", namespace])].join(" ");

export const formatResizeCommand = (vm: NamedVm, flags: string): string => formatPluginCommand("resize", vm, flags);

/** For a change that `resize` cannot make. */
export const formatStoppedChange = (change: string): string =>
  `stop the VM (kubectl twinrun stop), ${change}, and start it again`;

/** `component` is NODE/COMPONENT; without it the command clears all faults of the VM. */
export const formatClearFaultsCommand = (vm: NamedVm, ...component: readonly string[]): string =>
  formatPluginCommand("faults clear", vm, ...component);

export const formatUnprotectCommand = (vm: NamedVm, flag: "--restart" | "--keep-vm"): string =>
  formatPluginCommand("unprotect", vm, flag);

/** For a VirtualMachine whose protection has ended without a restart. */
export const formatReleasedRestart = ({ name, namespace = "default" }: NamedVm): string =>
  `virtctl restart ${name} -n ${namespace}`;

type Override = {
  /** Selects the retired replica that had this claim. */
  readonly retired?: string | undefined;
  /** The plugin refuses an override while the other replica's node is up, unless it is told otherwise. */
  readonly mayPeerBeUp?: boolean;
};

export const formatForceOwnerCommand = (vm: NamedVm, node: string, { retired, mayPeerBeUp }: Override = {}): string =>
  `${formatPluginCommand("failover", vm)} --force-owner ${node}${retired === undefined ? "" : ` --retired ${retired}`} ` +
  `--reason TEXT${mayPeerBeUp === true ? " --i-know-the-other-side-is-down" : ""}`;

/** The override on hosts without Kubernetes. */
export const formatForceOwnerRequest = (guest: string, replica: string): string =>
  `POST /guests/${guest}/force-owner?reason=TEXT to the agent of ${replica}`;

/** The ways to end a dispute between the replicas' disks. Only the resync overwrites anything. */
export const formatDisputeCommands = (vm: NamedVm): string =>
  `to keep the primary's data, run ${formatPluginCommand("resync", vm)}; ` +
  `to keep the standby's, run ${formatPluginCommand("switchover", vm)} before that`;

/** The same on hosts without Kubernetes. */
export const formatDisputeRequests = (guest: string): string =>
  "to keep the primary's data, request a full resync by changing fullResync in its assignment file; " +
  `to keep the standby's, switch over before that with POST /guests/${guest}/switchover to the primary's agent`;
