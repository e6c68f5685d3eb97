/** Fault catalogue: the automatic action, the remedy and the recovery condition for each kind of fault. */
import { ANY_VM, formatResizeCommand } from "../../../api/remedies.ts";
import type { FaultCode } from "../../../replication/core/faults.ts";

export type FaultEntry = {
  /** The automatic action, worded to apply to either side. */
  readonly done: string;
  readonly remedy: string;
  /**
   * Recovery condition. working: the side's engine and QEMU run again. inSync: the side is back in sync. disksHealthy:
   * the side's current engine reports healthy disks. explicitRepair: the component that detected the fault reports the repair
   * explicitly.
   */
  readonly endsWith: "working" | "inSync" | "disksHealthy" | "explicitRepair";
};

export const FAULTS: Readonly<Record<FaultCode, FaultEntry>> = {
  HostSilent: {
    done: "the VM runs on the reachable node; this node is resynced when it recovers",
    remedy: "find out why the node stopped responding: check its power, kernel log and replication network",
    endsWith: "explicitRepair",
  },
  NodeAway: {
    done: "the replica moves to another eligible node, if there is one",
    remedy: "restore the node: kubectl describe node shows why it is NotReady",
    endsWith: "explicitRepair",
  },
  AgentSilent: {
    done: "the replica is not used until its agent recovers",
    remedy: "check why the agent pod on the node is not running: kubectl describe pod, kubectl logs --previous",
    endsWith: "explicitRepair",
  },
  EngineFailed: {
    done: "the engine was restarted; meanwhile the other replica ran the VM, or the VM's output was buffered",
    remedy: "find the engine's last messages in the log of the node's agent, and report them",
    endsWith: "working",
  },
  QemuDied: {
    done: "the VM continues on the replica that has its state; this replica gets a new QEMU and is resynced",
    remedy: "check why QEMU exited: see the virt-launcher pod's log, and the node's kernel log for OOM kills",
    endsWith: "working",
  },
  DevicesChanged: {
    done: "the VM continues with the devices common to both replicas if possible; otherwise it runs unprotected",
    remedy: `undo the hotplug, and change the hardware with ${formatResizeCommand(ANY_VM, "FLAGS")}, which changes both replicas`,
    endsWith: "inSync",
  },
  DiskFailed: {
    done: "the VM continues on the other replica's disk without seeing the error; this disk is resynced",
    remedy: "check the volume and its underlying device; if it keeps failing, replace this replica's volume",
    endsWith: "inSync",
  },
  DiskFull: {
    done: "the VM continues on the other replica's disk; this disk is resynced once space is available",
    remedy: "free up space on the storage behind this replica's volume, or expand it",
    endsWith: "inSync",
  },
  DiskSlow: {
    done: "the disk is monitored and stays in use as long as it responds",
    remedy: "check the volume's underlying device for other load and for errors",
    endsWith: "disksHealthy",
  },
  StandbyDiffers: {
    done: "the differing data was copied and verified again; the VM was not affected",
    remedy:
      "check that node for memory errors (mcelog, rasdaemon, the BMC) and volume errors; if it recurs, move the replica to " +
      "another node, and report it",
    endsWith: "explicitRepair",
  },
  LinkDown: {
    done: "replication continues over the other links",
    remedy: "check the cable, the switch and the interface of this link on both nodes",
    endsWith: "explicitRepair",
  },
  UplinkDown: {
    done: "VMs that are in sync move to the node whose uplink works",
    remedy:
      "check the cable, the switch and the interface of this uplink; if a port stays outside its bridge, add it again",
    endsWith: "explicitRepair",
  },
};
