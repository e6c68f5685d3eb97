/** Device paths and file names of QEMU's disks. */

/** The disk of the device with this id. */
export function findDisk<Disk extends { readonly qdev?: string }>(
  disks: readonly Disk[],
  device: string,
): Disk | undefined {
  return disks.find(({ qdev = "" }) => isDevice(qdev, device));
}

/**
 * Whether the path `qdev` names the device. It is /machine/peripheral/NAME/virtio-backend for a virtio device, and
 * /machine/peripheral/NAME for others.
 */
function isDevice(qdev: string, device: string): boolean {
  return (
    qdev
      .replace(/\/virtio-backend$/, "")
      .split("/")
      .at(-1) === device
  );
}

/**
 * Returns the absolute path in a block node's file name; undefined if there is none. QEMU gives the name as JSON when a
 * plain name cannot express all of the node's options.
 */
export function parseFilename(given: string): string | undefined {
  if (!given.startsWith("json:")) {
    return given.startsWith("/") ? given : undefined;
  }
  try {
    return findFilename(JSON.parse(given.slice("json:".length)));
  } catch {
    return undefined;
  }
}

function findFilename(node: unknown): string | undefined {
  if (typeof node !== "object" || node === null) {
    return undefined;
  }
  const { filename, file } = node as {
    readonly filename?: unknown;
    readonly file?: unknown;
  };
  return typeof filename === "string" && filename.startsWith("/") ? filename : findFilename(file);
}
