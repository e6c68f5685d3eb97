/**
 * Scenario commands for the contents of volumes, the faults around them, and the plugin's requests:
 *
 *   contents                           prints what each claim really contains
 *   empty-volume NODE [DISK]           the volumes of that node's replica come back empty, under the same claims
 *   foreign-volume NODE [DISK]         they come back with the disks of another VM
 *   swap-volumes NODE NODE             the disks of two servers are exchanged
 *   engines earlier|current            those of release 0.2.0 know nothing of contents
 *   unclean-stops                      the standby never gets the last writes of a shutdown
 *   quorum off|on                      no node reaches any quorum, or all do again
 *   backup-etcd, restore-etcd          the ProtectedVMs and GuestPairs, with the quorum's records that are stored beside them
 *   backup-objects, restore-objects    all objects and nothing else, see object-backup.ts; a new operator has to lead afterwards
 *   lag KIND SECONDS                   the operator's cache of this kind is so far behind; 0 ends that
 *   twinrun stop|start|restart|reset|pause|resume NAME [force]
 *   twinrun resize NAME JSON           a ResizeRequest, in which NOW stands for the time and SOON for 30 s later
 *   twinrun snapshot|restore NAME SNAPSHOT
 *
 * A disk cannot change under a running QEMU, so the commands for volumes end it.
 */
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import type { GuestChange } from "../../src/ui/core/guest-changes.ts";
import { offerPower, type PowerAction } from "../../src/ui/core/power-changes.ts";
import { offerResize, type ResizeRequest } from "../../src/ui/core/resize-request.ts";
import { offerRestore, offerSnapshot } from "../../src/ui/core/snapshot-changes.ts";
import type { SimulatedAgents } from "./agents.ts";
import type { SimulatedCluster } from "./cluster.ts";
import { ObjectBackup } from "./object-backup.ts";
import { formatContent, type Volume } from "./volumes.ts";

type Commands = Readonly<Record<string, (args: readonly string[]) => void>>;

function offer(vm: ProtectedVmView, verb: string, argument: string, now: string): GuestChange {
  const soon = new Date(Date.parse(now) + 30_000).toISOString();
  switch (verb) {
    case "resize":
      return offerResize(vm, JSON.parse(argument.replace("NOW", now).replace("SOON", soon)) as ResizeRequest);
    case "snapshot":
    case "restore": {
      const change = (verb === "snapshot" ? offerSnapshot : offerRestore)(vm, argument, now);
      return { ...change, patch: change.patchBy(undefined) };
    }
    default:
      return offerPower(vm, verb as PowerAction, { isForced: argument === "force" });
  }
}

function runPlugin(cluster: SimulatedCluster, namespace: string, words: readonly string[]): void {
  const [verb = "", name = "", argument = ""] = words;
  const vm = present(cluster.get("ProtectedVM", { namespace, name }), `a ProtectedVM ${name}`) as ProtectedVmView;
  const { refused, patch } = offer(vm, verb, argument, cluster.iso());
  const outcome = refused === undefined ? "" : `, which is refused: ${refused}`;
  cluster.log("person", `runs kubectl twinrun ${words.join(" ")}${outcome}`);
  if (refused === undefined) {
    cluster.patch("ProtectedVM", { namespace, name }, patch);
  }
}

function listVolumeCommands(cluster: SimulatedCluster, agents: SimulatedAgents): Commands {
  const unplug = (node: string, disk?: string): readonly Volume[] =>
    agents.unplugVolumes(node).filter((volume) => volume.disk === (disk ?? volume.disk));
  return {
    contents: () => {
      const contents = cluster.volumes.list().map(({ claim, content }) => `${claim} has ${formatContent(content)}`);
      cluster.log("volumes", contents.join(", "));
    },
    "empty-volume": ([node = "", disk]) => {
      for (const volume of unplug(node, disk)) {
        Object.assign(volume, { content: {}, record: undefined });
        cluster.log("cluster", `volume ${volume.claim} on ${node} comes back empty`);
      }
    },
    "foreign-volume": ([node = "", disk]) => {
      for (const volume of unplug(node, disk)) {
        volume.content = { write: { number: 0, parent: undefined, label: "foreign" } };
        volume.record = volume.record && { id: "other", stored: { ...volume.record.stored, replica: `other@${node}` } };
        cluster.log("cluster", `volume ${volume.claim} on ${node} comes back with another VM's disk`);
      }
    },
    "swap-volumes": ([first = "", second = ""]) => {
      const others = unplug(second);
      for (const volume of unplug(first)) {
        const [{ content, record }, other] = [volume, others.find(({ disk }) => disk === volume.disk) ?? volume];
        Object.assign(volume, { content: other.content, record: other.record });
        Object.assign(other, { content, record });
      }
      cluster.log("person", `exchanges the disks of ${first} and ${second}`);
    },
  };
}

export function listDataCommands(cluster: SimulatedCluster, agents: SimulatedAgents, namespace: string): Commands {
  let restore: (() => void) | undefined;
  let backup: ObjectBackup | undefined;
  return {
    ...listVolumeCommands(cluster, agents),
    engines: ([release]) => {
      agents.engines = release === "earlier" ? release : "current";
    },
    "unclean-stops": () => {
      agents.stopsCleanly = false;
    },
    quorum: ([state]) => {
      agents.hasQuorum = state === "on";
      cluster.log("cluster", `the quorum is ${agents.hasQuorum ? "back" : "down"}`);
    },
    "backup-etcd": () => {
      const objects = ["ProtectedVM", "GuestPair"].flatMap((kind) => structuredClone(cluster.listKind(kind)));
      const restoreRecords = agents.backUpRecords();
      restore = () => {
        objects.forEach((object) => Object.assign(cluster.get(object.kind, object.metadata) ?? {}, object));
        restoreRecords();
      };
    },
    "restore-etcd": () => {
      present(restore, "a backup")();
      cluster.log("person", "restores the cluster's etcd");
    },
    "backup-objects": () => {
      backup = new ObjectBackup(cluster);
    },
    "restore-objects": () => present(backup, "a backup").restore(),
    lag: ([kind = "", seconds = ""]) => {
      cluster.caches.setLag(kind, Number(seconds));
      cluster.log("cluster", `the operator's cache of ${kind} lags by ${seconds} s`);
    },
    twinrun: (words) => runPlugin(cluster, namespace, words),
  };
}
