/**
 * A bundle with the files of config/bundle, and with the checkout as its kubectl plugin. It takes a second, where `make bundle` takes
 * ten minutes. test/e2e/long/debian-guide.test.ts installs the real one.
 */
import { copyFileSync, cpSync, mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { writeChecksums } from "../../../../config/release/commands.ts";
import { present } from "../../../../src/lib/assert.ts";
import { runCommand } from "../../hosts.ts";
import { busyboxImage, writeBusyboxArchive } from "../../kubernetes/image-store.ts";
import { requirePrograms } from "../../kubernetes/programs.ts";

/** Its only image is busybox. */
export function writeLabBundle(directory: string): void {
  const scratch = join(directory, "scratch");
  mkdirSync(join(scratch, "node_modules"), { recursive: true });
  cpSync(join(import.meta.dirname, "../../../../config/bundle"), directory, { recursive: true });
  symlinkSync("/opt/k3s/checkout", join(scratch, "node_modules/twinrun"));
  runCommand([
    "tar",
    "--create",
    "--gzip",
    "--file",
    join(directory, "kubectl-twinrun-lab.tar.gz"),
    "-C",
    scratch,
    ".",
  ]);
  renameSync(writeBusyboxArchive(scratch), join(directory, "images.tar"));
  rmSync(scratch, { recursive: true });
  writeFileSync(join(directory, "images.txt"), `${busyboxImage}\n`);
  copyFileSync(present(requirePrograms(["helm"]).get("helm"), "helm"), join(directory, "helm"));
  writeChecksums(directory, ["web.yaml"]);
}
