/** Sends the firmware image, the last disk of a point. No write log covers it, so it is compared with the vault on a change. */
import type { LoggedDisk } from "../../replication/core/journal/source-port.ts";
import { CourierFailure } from "./courier-failure.ts";
import { shipRuns } from "./disk-shipping.ts";
import { MARK_GRANULE_BYTES } from "./marked-runs.ts";
import type { PointStream } from "./point-stream.ts";
import { openSourceFile } from "./source-file.ts";
import type { VaultLink } from "./vault-link.ts";

type AnnouncedDisk = Omit<LoggedDisk, "path">;

/** The disks of a hello. */
export const withFirmwareDisk = (
  disks: readonly AnnouncedDisk[],
  firmware: AnnouncedDisk | undefined,
): readonly AnnouncedDisk[] => (firmware === undefined ? disks : [...disks, firmware]);

/** Serves one connection to the vault. */
export class FirmwareShipper {
  readonly #vault: Pick<VaultLink, "requestHashes">;
  readonly #index: number;
  readonly #announced: AnnouncedDisk | undefined;
  #sent: Buffer | undefined;

  constructor(vault: Pick<VaultLink, "requestHashes">, index: number, announced: AnnouncedDisk | undefined) {
    this.#vault = vault;
    this.#index = index;
    this.#announced = announced;
  }

  async ship(image: LoggedDisk | undefined, stream: PointStream): Promise<void> {
    if (image?.id !== this.#announced?.id || image?.bytes !== this.#announced?.bytes) {
      throw new CourierFailure({ code: "SourceGone" }, "the VM's firmware has changed");
    }
    if (image === undefined) {
      return;
    }
    const file = await openSourceFile(image.path);
    const content = await file.readFile().finally(() => file.close());
    if (this.#sent?.equals(content) === true) {
      return;
    }
    await shipRuns(
      {
        disk: this.#index,
        runs: [{ first: 0, count: content.length / MARK_GRANULE_BYTES }],
        stream,
        requestHashes: (run) => this.#vault.requestHashes(this.#index, run),
        onDone: () => undefined,
      },
      () => [{ offset: 0, bytes: content.length, data: content }],
    );
    this.#sent = content;
  }
}
