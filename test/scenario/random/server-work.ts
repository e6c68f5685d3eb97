/** A person who services and replaces servers, and does what the plugin says. The oracle checks what that advice costs. */
import { readObjects, readText } from "../../../src/lib/json-merge.ts";
import { summarizeMaintenance } from "../../../src/ui/core/node-maintenance.ts";
import { offerReplacement } from "../../../src/ui/core/server-plan.ts";
import { decideReplacementStep } from "../../../src/ui/core/server-replacement.ts";
import type { World } from "./world.ts";

/** The name of the user's claim that is attached, and of its disk. */
export const ARCHIVE = "archive";

/** The API server shows a power loss only after this time, so no command could know of it earlier. */
const NOTICE_SECONDS = 7;
/** A person needs this long to reach the server. A standby there is in sync again by then, so that its loss needs the quorum. */
const WALK_SECONDS = 10;
const COMMAND_TIMEOUT_SECONDS = 90;

/** Begins a maintenance, and switches the server off once that is allowed. */
export async function serviceServer(world: World, name: string): Promise<void> {
  const { servers } = world.scenario.cluster;
  const isAllowed = (): boolean => {
    const facts = servers.readFacts(name);
    const node = facts.nodes.find(({ metadata }) => metadata.name === name);
    return node !== undefined && summarizeMaintenance({ ...facts, node }).mayBeSwitchedOff;
  };
  await world.play(`wait ${NOTICE_SECONDS}; maintain ${name}`);
  await world.waitUntil(isAllowed, 30);
  await world.play(`wait ${WALK_SECONDS}`);
  if (isAllowed()) {
    await powerOffAsAdvised(world, name);
  }
}

/** Follows `replace-server` until it ends or refuses. Once the old server is removed, a new one joins under its name. */
export async function replaceServer(world: World, name: string): Promise<void> {
  const { cluster } = world.scenario;
  const { servers } = cluster;
  await world.play(`wait ${NOTICE_SECONDS}`);
  const offer = offerReplacement(servers.readFacts(name));
  if (offer.tag === "refused") {
    cluster.log("person", `may not replace ${name}: ${offer.message}`);
    return;
  }
  cluster.log("person", `confirms the replacement of ${name}: ${offer.confirmation.explains.join(" ")}`);
  let [said, saidAt] = ["", 0];
  for (let seconds = 0; seconds < COMMAND_TIMEOUT_SECONDS; seconds += 1) {
    const { tag, message, actions } = decideReplacementStep(servers.readFacts(name), offer.basis, "admin");
    if (message !== said) {
      [said, saidAt] = [message, seconds];
      cluster.log("plugin", message);
    }
    if (actions.some((action) => action.tag === "remove")) {
      world.oracle.release(offer.basis.retiredUids);
    }
    actions.forEach((action) => servers.perform(action));
    if (tag !== "waiting") {
      break;
    }
    if (message.includes(`power ${name} off`) && seconds - saidAt >= WALK_SECONDS) {
      await powerOffAsAdvised(world, name);
    }
    await world.play("wait 1");
  }
  if (cluster.get("Node", { name }) === undefined) {
    await installServer(world, name);
  }
}

async function powerOffAsAdvised(world: World, name: string): Promise<void> {
  const { oracle, scenario } = world;
  if (!scenario.cluster.isOff(name)) {
    oracle.watchPowerOff(name);
    await world.play(`power ${name} off; wait ${NOTICE_SECONDS}`);
  }
}

/** The plan has named the claims that stay. The guide has the user delete them, which is no remedy for a disk of the VM. */
async function installServer(world: World, name: string): Promise<void> {
  const { oracle, scenario } = world;
  const { cluster, agents } = scenario;
  await world.play("wait 10");
  const attached = readObjects(world.vm, "spec", "hardware", "disks").map((disk) => readText(disk, "claimName"));
  for (const { kind, metadata } of cluster.servers.listClaimsOn(name)) {
    if (attached.includes(metadata.name) && !hasMovedFrom(world, metadata.uid)) {
      oracle.report(
        "disk left behind",
        `${metadata.name} is a disk of the VM, and still has its volume on the old ${name}`,
      );
    }
    oracle.release([metadata.uid ?? ""]);
    cluster.erase("DataVolume", metadata);
    cluster.erase(kind, metadata);
    cluster.log("person", `deletes claim ${metadata.name} of the old ${name}`);
  }
  agents.reinstall(name);
  cluster.servers.lostMembers.add(name);
  await scenario.run(`power ${name} on\nnode ${name} pool=x`);
}

/** True if the VM has run with the attached disk, and has it on other volumes by now. Before that run, those are blank. */
function hasMovedFrom({ pair, oracle, scenario: { agents } }: World, uid: string | undefined): boolean {
  const { guest = "", sides = [] } = pair?.spec ?? {};
  const volumes = sides.flatMap(({ node }) => agents.replicaOf(guest, node).volumes);
  const isElsewhere = volumes.some(({ disk }) => disk === ARCHIVE) && volumes.every((volume) => volume.uid !== uid);
  return isElsewhere && oracle.hasRunWith(ARCHIVE);
}

/** Attaches a claim with data, which is first created on the node of the first replica. */
export async function attachClaim(world: World, isRestarting: boolean): Promise<void> {
  const { cluster } = world.scenario;
  const [metadata, node] = [{ namespace: "shop", name: ARCHIVE }, world.pair?.spec.sides[0]?.node];
  if (cluster.get("PersistentVolumeClaim", metadata) === undefined && node !== undefined) {
    const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "10Gi" } } };
    const claim = cluster.put({ apiVersion: "v1", kind: "PersistentVolumeClaim", metadata, spec });
    cluster.bindTo(claim, node);
    world.oracle.addDisk(cluster.volumes.fill(claim, ARCHIVE));
  }
  const request = { attachDisks: { [ARCHIVE]: ARCHIVE }, restartAt: isRestarting ? "NOW" : undefined };
  await world.play(`twinrun resize db ${JSON.stringify(request)}`);
}
