/**
 * Contract between the operator, the hook and the agent for a protected VirtualMachineInstance of KubeVirt.
 *
 * The operator writes the annotations before it creates the VMI; KubeVirt hands the whole VMI to the hook, which edits the
 * domain by them; the agent finds that QEMU by its environment and its second monitor. They are fixed for the life of a VMI:
 * a standby that took over keeps `standby`, because it records how its QEMU was started.
 */

/** Annotations of the VMI (of a VM's template, where there is a VM). */
export const vmiAnnotations = {
  /** The guest that this VMI is a side of: the same on both VMIs, a name as in the assignment file. */
  guest: "twinrun.dev/guest",
  /** One of {@link VMI_SHAPES}. */
  startedAs: "twinrun.dev/started-as",
  /** `NAMESPACE/NAME` of the ProtectedVM; for the operator and for people. */
  protectedVm: "twinrun.dev/protected-vm",
  /** The hardware that the VMI must match, because the guest was started with it elsewhere (running-machine.ts). */
  runningMachine: "twinrun.dev/running-machine",
  /** The CPU of both replicas, which replaces that of the node (pinned-cpu.ts). `runningMachine` overrides it. */
  cpu: "twinrun.dev/cpu",
  /** The TSC frequency of the running VM in Hz, which replaces the one that KubeVirt gives this instance. */
  tscFrequency: "twinrun.dev/tsc-frequency",
  /** The replica's MAC addresses on OVN networks (mac-translation.ts). */
  macTranslation: "twinrun.dev/mac-translation",
  /** Present if the hook adds the CD drive (cd-drive.ts). */
  cdDrive: "twinrun.dev/cd-drive",
  /** The image of the hook, and so of the shim, that the VMI was created with. */
  hookImage: "twinrun.dev/hook-image",
  /** Written by the user. `all` allows the shim's speed-ups on an untested QEMU. A typo means `off`, and cannot prevent a start. */
  speedups: "twinrun.dev/speedups",
} as const;

/** Label with the guest's name, on every object that the operator creates for it. */
export const GUEST_LABEL = "twinrun.dev/guest";

/** The label of a trial VMI, which is no replica: the uid of the standby whose successor it stands for. */
export const TRIAL_LABEL = "twinrun.dev/trial";

/** KubeVirt's label of an instance that runs in a launcher of an earlier version. */
export const OUTDATED_LABEL = "kubevirt.io/outdatedLauncherImage";

/** KubeVirt's label of an instance's pod: the uid of the instance. */
export const CREATED_BY_LABEL = "kubevirt.io/created-by";

export const VMI_SHAPES = ["primary", "standby"] as const;
export type VmiShape = (typeof VMI_SHAPES)[number];

/** A guest's name is restricted because it goes into paths, environments and quorum records. */
export const GUEST_NAME_PATTERN = /^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$/;

/** QEMU's second monitor, as seen inside the pod's compute container; the first one is libvirt's. */
export const QMP_PATH_IN_POD = "/var/run/kubevirt-private/twinrun.qmp";

/** The environment of a QEMU that the hook prepared; the agent looks for it in /proc. */
export const qemuEnvironment = {
  guest: "TWINRUN_GUEST",
  node: "TWINRUN_NODE",
  macTranslation: "TWINRUN_MAC_TRANSLATION",
  speedups: "TWINRUN_SPEEDUPS",
} as const;

/** A directory of the pod that QEMU and the engine share for sockets and pipes; the agent creates it, owned by QEMU's user. */
export const SHARED_DIRECTORY_IN_POD = "/var/run/kubevirt-private/twinrun";

/** The name of a disk's or an interface's device in QEMU; libvirt calls it a user alias. */
export const qemuDeviceOf = (name: string): string => `ua-${name}`;
