/**
 * `import`: creates a ProtectedVM from disk images.
 *
 * Images are inspected and converted to raw on the user's host, with resource limits, so nothing in the cluster parses
 * them. A retry reuses the raw file, and src/transfer/steps/volume-filling.ts skips the data that was already
 * transferred.
 */
import {
  describeDisk,
  type ImageSource,
  parseInspectOptions,
  type SourceDisk,
} from "../../../transfer/files/image-search.ts";
import { findTemplate } from "../../../transfer/files/template-file.ts";
import { present } from "../../../lib/assert.ts";
import { messageOf } from "../../../lib/failure.ts";
import { readConfigText } from "../../../platform/linux/config-text.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { assertAcceptable, assertVolumeAcceptable } from "../../../transfer/steps/import-checks.ts";
import {
  type ImportPlan,
  parseImportSpec,
  parseTemplate,
  planImport,
  planStandaloneVolume,
  type PlannedDisk,
} from "../../../transfer/steps/import-plan.ts";
import { readTransferImage } from "../../../transfer/steps/transfer-pod.ts";
import { assertFillable, assertNew, fillVolumes, type SentDisk } from "../../../transfer/steps/volume-filling.ts";
import { readDefaultsRecord } from "../../../cluster/informers/defaults-record.ts";
import { shouldWait } from "../shell/follow.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { readNamespace, type Session } from "../shell/session.ts";
import { findImages, inspectImages, readLocalTraits } from "../../../transfer/local/image-source.ts";
import { LocalVolume } from "../../../transfer/local/local-volume.ts";
import { roundPercent } from "../../../transfer/local/qemu-img.ts";
import {
  assertConvertible,
  openWorkDirectory,
  provideRawDisk,
  removeRawDisk,
} from "../../../transfer/local/work-directory.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { waitForReady } from "./protection-wait.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { ANY_VM, formatResizeCommand } from "../../../api/remedies.ts";

export async function runImport(session: Session): Promise<number> {
  const { invocation, terminal, cluster, call } = session;
  const namespace = await readNamespace(session);
  const template = await readTemplate(invocation.texts.get("template"));
  const source = await findImages(invocation.names, parseInspectOptions(invocation.texts));
  if (source.disks[0]?.header.isIso === true) {
    return importIso(session, namespace, source);
  }
  const traits = await readLocalTraits(source, session.signal);
  const { values: defaults } = await readDefaultsRecord(session);
  const options = parseImportSpec(invocation, { namespace, machine: source.machine, template, traits, defaults });
  const plan = planImport(options, listPlannedDisks(source));
  const isDryRun = invocation.switches.has("dry-run");
  // Validate first: reading and copying the disks may take hours.
  await assertAcceptable(session, options, plan);
  const image = isDryRun ? "" : await prepareTransfer(session, plan);
  const disks = await inspectSource(session, source);
  for (const note of plan.notes) {
    terminal.log(note);
  }
  if (isDryRun) {
    const objects = [...plan.volumes.map(({ object }) => object), ...plan.objects];
    terminal.print([objects.map((object) => encodeOutput(object, "yaml")).join("\n---\n")]);
    terminal.log("dry run: nothing was created");
    return 0;
  }
  await assertConvertible(disks, await openWorkDirectory(invocation.texts.get("work-dir")), session.signal);
  await fillVolumes(session, {
    volumes: plan.volumes,
    image,
    node: options.nodes[0],
    fieldManager: CLI_FIELD_MANAGER,
    openDisk: (index) => openRawDisk(session, present(disks[index], "a disk for each volume")),
  }).catch((error: unknown) => {
    terminal.log("the transferred data is kept: repeat the command to resume");
    throw error;
  });
  for (const object of plan.objects) {
    await cluster.create(object, { ...call, fieldManager: CLI_FIELD_MANAGER });
  }
  terminal.print([`protectedvm.twinrun.dev/${options.name} created`]);
  if (shouldWait(session)) {
    terminal.print([await waitForReady(session, { namespace, name: options.name })]);
  } else {
    terminal.log(`follow it with: kubectl twinrun status -n ${namespace} ${options.name} --watch`);
  }
  return 0;
}

const listPlannedDisks = ({ disks }: ImageSource): readonly PlannedDisk[] =>
  disks.map(({ header, identity }) => ({ virtualBytes: header.virtualBytes, identity }));

const VM_FLAGS = ["memory", "network", "firmware", "disk-bus", "nic-model", "template"] as const;

/** An ISO becomes a volume, which VMs attach as a CD. */
async function importIso(session: Session, namespace: string, source: ImageSource): Promise<number> {
  const { invocation, terminal } = session;
  const { texts, numbers, switches, names } = invocation;
  if (!texts.has("name") || numbers.has("cpus") || VM_FLAGS.some((flag) => texts.has(flag))) {
    throw new CliFailure(
      "Refused",
      `${names.join()} is a CD or DVD image, not the disk of a VM: upload it with only --name VOLUME and --nodes NODE, then create a VM with that volume as its CD`,
    ).withSubcode("Iso");
  }
  const volume = planStandaloneVolume(invocation, { namespace, disks: listPlannedDisks(source) });
  const node = texts.get("nodes")?.split(",")[0];
  await assertVolumeAcceptable(session, volume, node);
  const [disk] = await inspectSource(session, source);
  if (switches.has("dry-run")) {
    terminal.print([encodeOutput(volume.object, "yaml")]);
    terminal.log("dry run: nothing was created");
    return 0;
  }
  await fillVolumes(session, {
    volumes: [volume],
    image: await prepareTransfer(session, { volumes: [volume], objects: [] }),
    node,
    fieldManager: CLI_FIELD_MANAGER,
    openDisk: () => openRawDisk(session, present(disk, "the ISO")),
  });
  terminal.print([`persistentvolumeclaim/${volume.claim} created`]);
  terminal.log(
    `add it to a protected VM with \`${formatResizeCommand(ANY_VM, `--cd cd=${volume.claim}`)}\`, ` +
      `or select it on the console's page Create a VM`,
  );
  return 0;
}

async function inspectSource({ terminal, signal }: Session, source: ImageSource): Promise<readonly SourceDisk[]> {
  const log = (line: string): void => {
    terminal.log(line);
  };
  const disks = await inspectImages(source, { signal, print: log });
  for (const disk of disks) {
    log(describeDisk(disk));
  }
  return disks;
}

async function readTemplate(path: string | undefined): Promise<Json> {
  if (path === undefined) {
    return {};
  }
  let text: string;
  try {
    text = readConfigText(path);
  } catch (cause) {
    throw new CliFailure("Failed", `${path} cannot be read (${messageOf(cause)})`, { cause });
  }
  return parseTemplate(await findTemplate(text, path), path);
}

/** Checks the preconditions of the transfer, and returns the transfer pod's image. */
async function prepareTransfer(
  session: Session,
  { volumes, objects }: Pick<ImportPlan, "volumes" | "objects">,
): Promise<string> {
  await assertNew(session, objects);
  await assertFillable(session, volumes);
  await openWorkDirectory(session.invocation.texts.get("work-dir"));
  return readTransferImage(session);
}

async function openRawDisk({ invocation, terminal, signal }: Session, disk: SourceDisk): Promise<SentDisk> {
  const raw = await provideRawDisk({
    disk,
    directory: await openWorkDirectory(invocation.texts.get("work-dir")),
    signal,
    onPercent: (percent) => {
      terminal.showProgress(`converting ${disk.name} to raw: ${roundPercent(percent)}%`);
    },
  });
  const source = await LocalVolume.open(raw.path, "read");
  const close = async (isSent: boolean): Promise<void> => {
    await source.close();
    if (isSent) {
      await removeRawDisk(raw);
    }
  };
  return { source, isBlank: disk.location === undefined, close };
}
