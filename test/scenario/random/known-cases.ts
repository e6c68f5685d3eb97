/** Cases that once lost data or left a VM down. Most need a timing that random steps rarely hit. */
import type { TestCase } from "./cases.ts";

const DETACH = 'twinrun resize db {"removeDisks":["logs"],"restartAt":"NOW"}; wait 30';
const ATTACH = 'twinrun resize db {"addDisks":{"logs":"9Gi"},"restartAt":"NOW"}; wait 30';
const RUN_ALONE_AND_FAIL = "power node-b off; wait 20; power node-a off; power node-b on; wait 70";

export const KNOWN_CASES = {
  "the owner's disk comes back empty": {
    setup: { source: "template" },
    steps: ["power P off; power S off; empty-volume P; wait 8; power P on; power S on; wait 20"],
  },
  "the owner's firmware state comes back empty": {
    setup: { source: "template", hasTpm: true },
    steps: ["power P off; power S off; empty-volume P firmware-state; wait 8; power P on; power S on; wait 20"],
  },
  "the protection ends while the owner's disk is empty": {
    setup: { source: "adopted" },
    steps: ["power P off; power S off; empty-volume P; wait 8; power P on; power S on; wait 10; delete db; wait 5"],
  },
  "the protection ends before an engine has seen that the owner's disk is empty": {
    setup: { source: "adopted" },
    steps: ["power P off; power S off; empty-volume P; wait 8; power P on; power S on; wait 1; delete db; wait 10"],
  },
  "the protection of a stopped VM ends after its own disk was emptied": {
    setup: { source: "adopted" },
    steps: ["twinrun stop db; wait 30; empty-volume node-a; delete db; wait 40"],
  },
  "virtctl stops a VM whose own replica lost an override, and is still on its lost node": {
    setup: { source: "adopted" },
    steps: ["power S off; wait 8; power P off; power S on; wait 70; override S; wait 20; virtctl stop db; wait 20"],
  },
  "an override selects a half-copied standby": {
    setup: { source: "template" },
    steps: ["kill S; wait 7; power P off; wait 70; override S; wait 20"],
  },
  "an override selects the empty successor of a standby": {
    setup: { source: "template", nodesCount: 3 },
    steps: ["maintain S; wait 4; power P off; wait 70; override node-c; wait 20"],
  },
  "the loser of an override returns under reprotect Manual": {
    setup: { source: "template" },
    steps: [
      RUN_ALONE_AND_FAIL,
      'spec db {"failover":{"reprotect":"Manual"}}; override node-b; wait 20; power node-a on; wait 20',
    ],
  },
  "the loser of an override is replaced while its node is off": {
    setup: { source: "template", nodesCount: 3 },
    steps: [RUN_ALONE_AND_FAIL, "override node-b; wait 30"],
  },
  "etcd is restored while the newer replica is off": {
    setup: { source: "adopted", nodesCount: 3 },
    steps: [
      "backup-etcd; power node-a off; wait 30; power node-b off; wait 5",
      "operator off; restore-etcd; power node-a on; operator on; wait 120",
    ],
  },
  "the protection ends after a failover that was not reported": {
    setup: { source: "claim" },
    steps: ["mute S; power P off; wait 60; delete db; wait 30"],
  },
  "the protection ends after an override, before the VM has booted": {
    setup: { source: "adopted" },
    steps: [
      "power node-a off; wait 20; cordon node-a; power node-b off; power node-a on; wait 8",
      "override node-a; wait 5; power node-b on; wait 10; delete db; wait 10",
    ],
  },
  "each node has a maintenance while a disk is detached": {
    setup: { source: "template", nodesCount: 3, hasAddedDisk: true },
    steps: [DETACH, "maintain node-a; wait 30; resume node-a; maintain node-b; wait 30; resume node-b", ATTACH],
  },
  "a node is cordoned before the restart for a resize": {
    setup: { source: "template" },
    steps: ['twinrun resize db {"cpus":4,"restartAt":"SOON"}; wait 3; cordon P; wait 40'],
  },
  "the owner's disk is emptied before a restore": {
    setup: { source: "template", hasVault: true },
    steps: [
      "twinrun stop db; wait 30; empty-volume node-a; twinrun restore db good; wait 40; twinrun start db; wait 30",
    ],
  },
  "a switchover is requested to a node that is being drained": {
    setup: { source: "template", nodesCount: 3, graceSeconds: 6, isOnline: true },
    steps: ["operator off; annotate db twinrun.dev/switchover-to S; drain S; wait 1; operator on; wait 20"],
  },
  "a drain begins while the engine has yet to see a switchover": {
    setup: { source: "template", nodesCount: 3, graceSeconds: 6, isOnline: true },
    steps: ["mute P; annotate db twinrun.dev/switchover-to S; wait 1; drain S; wait 20"],
  },
  "restored objects show the VMI that runs the VM as a standby that is being drained": {
    setup: { source: "template", nodesCount: 3 },
    steps: ["operator off; drain S; backup; uncordon S; kill P; wait 3", "restore"],
  },
  "restored objects have a restart that was refused": {
    setup: { source: "template" },
    steps: ["twinrun restart db; backup; cordon P; cordon S; wait 5", "restore"],
  },
  "restored objects have an override that a later one has undone": {
    setup: { source: "template" },
    steps: [
      "power P off; power S off; wait 8; agent S off; override S; wait 2; backup; power S on; wait 30",
      "power node-a on; wait 30; power node-b off; wait 20; override node-a; wait 10; power node-b on; wait 20",
      "restore",
    ],
  },
  "restored objects name the claims that the owner has left for another class": {
    setup: { source: "adopted" },
    steps: [
      'backup; spec db {"storage":{"first":{"storageClassName":"nvme"}}}; wait 40',
      "annotate db twinrun.dev/switchover-to node-a; wait 3",
      "restore",
    ],
  },
  "restored objects have only prepared the VMI that runs the VM": {
    setup: { source: "template" },
    steps: [
      'spec db {"storage":{"first":{"storageClassName":"nvme"},"second":{"storageClassName":"nvme"}}}; wait 5',
      "backup; wait 40",
      "restore",
    ],
  },
  "restored objects name the standby's former VMI for a moment": {
    setup: { source: "template" },
    steps: ['spec db {"storage":{"second":{"storageClassName":"sata"}}}; wait 4', "backup; wait 7", "restore"],
  },
  "a restart is requested while the quorum is down": {
    setup: { source: "template" },
    steps: ["quorum off; wait 20; twinrun restart db; wait 10"],
  },
  "both servers of a stopped VM are replaced in turn": {
    setup: { source: "template", hasLocalVolumes: true },
    steps: ["twinrun stop db; wait 15; replace P; wait 40; replace S", "twinrun start db"],
  },
  "a server is replaced after the stopped VM's other disk was emptied": {
    setup: { source: "template", hasLocalVolumes: true },
    steps: ["twinrun stop db; wait 15; empty-volume P; replace S", "heal; twinrun start db"],
  },
  "a server is replaced after a claim there was attached to a stopped VM": {
    setup: { source: "adopted", hasLocalVolumes: true },
    steps: ["twinrun stop db; wait 15; attach; wait 30; replace P", "twinrun start db"],
  },
  "the server of a claim that is attached to a template's VM is lost": {
    setup: { source: "template", hasLocalVolumes: true },
    steps: ["attach now; wait 30; power P off; wait 15; replace P"],
  },
  "a server is to be replaced while the witness is down": {
    setup: { source: "template", hasLocalVolumes: true, hasWitness: true },
    steps: ["power witness off; replace S"],
  },
  "a server is to be serviced while the etcd member of the replaced one is missing": {
    setup: { source: "template", hasLocalVolumes: true, hasWitness: true },
    steps: ["replace S; wait 40; service P"],
  },
  "a VM is stopped right after an override, and the other replica's server is replaced": {
    setup: { source: "claim", nodesCount: 3, hasLocalVolumes: true },
    steps: [
      "replace S; wait 6",
      "power S off; wait 8; power P off; power S on; wait 8; override S; wait 4",
      "twinrun stop db; wait 15; replace S; replace-members; wait 9; replace P; wait 1",
    ],
  },
  "a server is replaced while the standby's VMI waits for it": {
    setup: { source: "template", hasLocalVolumes: true },
    steps: [
      'spec db {"storage":{"first":{"storageClassName":"sata"}}}; wait 0',
      "move S; wait 14",
      "attach now; wait 4; replace P; wait 80",
    ],
  },
  "the replica that has an attached claim moves to another class, and the other server is replaced": {
    setup: { source: "template", hasLocalVolumes: true },
    steps: [
      'spec db {"storage":{"first":{"storageClassName":"sata"}}}; wait 30',
      "annotate db twinrun.dev/switchover-to S; wait 20; attach now; wait 40",
      "replace P; wait 80",
    ],
  },
  "a former standby is released during a resize, and the VM is stopped before it has run": {
    setup: { source: "adopted", nodesCount: 3, hasLocalVolumes: true },
    steps: ["quota; wait 6", "attach now; wait 4; replace S; wait 14", "release; wait 14", "twinrun stop db; wait 15"],
  },
  "a server is replaced after the VM has moved away from an attached claim there": {
    setup: { source: "template", nodesCount: 3, hasLocalVolumes: true },
    steps: ["attach now; wait 30", "maintain node-a; wait 40; resume node-a", "replace node-a"],
  },
} satisfies Readonly<Record<string, TestCase>>;
