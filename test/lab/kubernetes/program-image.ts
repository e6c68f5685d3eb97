/** Images that have only the static programs of one source, as the published images of etcd and CoreDNS do. */
import { createHash } from "node:crypto";
import { existsSync, linkSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { readEtcdImage } from "../../../config/release/pins.ts";
import { writeDockerArchive, writeTar } from "./docker-archive.ts";
import { installPrograms } from "./install-programs.ts";
import { describeEtcd, type ProgramSource } from "./program-sources.ts";

type LogLine = (line: string) => void;

/** Returns a docker-archive with the image `name`. */
export async function provideProgramImage(name: string, source: ProgramSource, log: LogLine): Promise<string> {
  const programs = await installPrograms(source, log);
  const archive = `${programs}-${createHash("sha256").update(name).digest("hex").slice(0, 16)}.image`;
  if (!existsSync(archive)) {
    const root = mkdtempSync(join(dirname(archive), "making-"));
    try {
      mkdirSync(join(root, "usr/local/bin"), { recursive: true });
      for (const program of Object.keys(source.go.packages)) {
        linkSync(join(programs, program), join(root, "usr/local/bin", program));
      }
      const path = join(root, "layer.tar");
      writeTar(path, root, ["usr"]);
      const sha256 = createHash("sha256").update(readFileSync(path)).digest("hex");
      const config = { Cmd: [source.name], Env: ["PATH=/usr/local/bin"] };
      writeDockerArchive(archive, [{ name, config }], [{ path, sha256 }]);
    } finally {
      rmSync(root, { recursive: true });
    }
  }
  return archive;
}

/** The image has the version that its name states, by default the chart's. */
export const provideEtcdImage = (log: LogLine, name = readEtcdImage()): Promise<string> =>
  provideProgramImage(name, describeEtcd(name), log);
