/** `support-bundle`: writes the archive. */
import { createWriteStream } from "node:fs";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { collectBundle } from "../../doctor/support-bundle.ts";
import { valueOr } from "../../../lib/known.ts";
import { tryLookup, readNamespace, readVms, type Session, type Command } from "../shell/session.ts";
import { encodeTar } from "../../../transfer/local/tar.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { COUNT_VALUE, pickFlags, SHARED_FLAGS, SOME_VMS } from "../shell/command.ts";

const FLAGS = {
  ...pickFlags("all-namespaces"),
  file: { ...SHARED_FLAGS.file, help: 'the file to write; "-" is standard output' },
  ...pickFlags("since"),
  tail: { value: COUNT_VALUE, help: "the maximum number of log lines per container (default 10000)" },
} as const;

export const SUPPORT_BUNDLE_COMMAND: Command = {
  summary: "write a support bundle: objects, events, logs and node facts",
  usage: "[NAME...]",
  arguments: SOME_VMS,
  flags: FLAGS,
  details: [
    "Writes a tar archive for troubleshooting. Secrets are never read. Passwords, tokens, keys, " +
      "cloud-init data and the environment of containers are removed from everything else. Review the archive " +
      "before you share it.",
  ],
  examples: [
    {
      line: "support-bundle --since 2h -f twinrun.tar",
      summary: "a support bundle with the logs of the last two hours",
    },
  ],
  run: runSupportBundle,
};

const TAIL_LINES = 10_000;

async function runSupportBundle(session: Session<typeof FLAGS>): Promise<number> {
  const { invocation, terminal } = session;
  const { name, madeAtMs, files } = await collectBundle(session, {
    vms: await chooseVms(session),
    sinceMs: invocation.numbers.get("since"),
    tailLines: invocation.numbers.get("tail") ?? TAIL_LINES,
    onProgress: (line) => {
      terminal.showProgress(line);
    },
  });
  const path = invocation.texts.get("file") ?? `${name}.tar`;
  await writeBundle(session, path, encodeTar(files, madeAtMs));
  terminal.log(`${files.length} files in ${path === "-" ? "the tar" : path}; review it before you share it`);
  return 0;
}

/** The VMs that were named, or those of the namespace, or all that the user may see. */
async function chooseVms(session: Session): Promise<readonly ProtectedVmView[]> {
  const { texts, names } = session.invocation;
  if (names.length > 0 || texts.has("namespace")) {
    return readVms(session, await readNamespace(session));
  }
  const all = await tryLookup(readVms(session, undefined));
  return all.tag === "unknown" ? readVms(session, await readNamespace(session)) : valueOr(all, []);
}

async function writeBundle({ terminal }: Session, path: string, content: Buffer): Promise<void> {
  if (path === "-") {
    await terminal.write(content);
    return;
  }
  await new Promise<void>((resolve, reject) => {
    // Readable for its owner only, because redaction may miss a secret.
    createWriteStream(path, { mode: 0o600 })
      .on("error", (cause) => {
        reject(
          new CliFailure("Failed", `${path} cannot be written (${cause.message}); name another with --file`, { cause }),
        );
      })
      .end(content, resolve);
  });
}
