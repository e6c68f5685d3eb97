/** The hook's command line, turned into what it means or into a sentence that says what is wrong with it. */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { messageOf } from "../../lib/failure.ts";
import { FlagFailure } from "../../lib/flag-failure.ts";
import { HOOK_VERSIONS, type HookVersion } from "./hook-service.ts";
import { PLUGIN_DIRECTORY, SIDECARS_DIRECTORY } from "./hook-socket.ts";

export type HookFlags = {
  /** Whether it serves as a Plugin of KubeVirt, and not as a hook sidecar. */
  readonly isPlugin: boolean;
  readonly versions: readonly HookVersion[];
  readonly socketDirectory: string;
  readonly shim: string;
};

export const HOOK_USAGE = `usage: node src/main/hook.ts [--plugin | --version ${HOOK_VERSIONS.join("|")}] [--socket-directory DIRECTORY] [--shim FILE]`;

const TEXT = { type: "string" } as const;
const OPTIONS = { plugin: { type: "boolean" } as const, version: TEXT, "socket-directory": TEXT, shim: TEXT };

/**
 * Throws a {@link FlagFailure}. Everything has a default: KubeVirt gives the sidecar of a network binding no arguments. Without
 * a version all are offered.
 */
export function parseHookFlags(args: readonly string[]): HookFlags {
  const values = parseValues(args);
  const version = HOOK_VERSIONS.find((known) => known === values.version);
  if (values.version !== undefined && version === undefined) {
    const says = `--version ${values.version} is none of ${HOOK_VERSIONS.join(", ")}`;
    throw new FlagFailure(says);
  }
  const isPlugin = values.plugin === true;
  if (isPlugin && version !== undefined) {
    throw new FlagFailure(
      "--version is a version of hook sidecars, which --plugin does not serve; give only one of them",
    );
  }
  return {
    isPlugin,
    versions: version === undefined ? HOOK_VERSIONS : [version],
    socketDirectory: values["socket-directory"] ?? (isPlugin ? PLUGIN_DIRECTORY : SIDECARS_DIRECTORY),
    shim: values.shim ?? join(import.meta.dirname, "../../../build/twinrun-shim.so"),
  };
}

type FlagValues = ReturnType<typeof parseArgs<{ options: typeof OPTIONS }>>["values"];

function parseValues(args: readonly string[]): FlagValues {
  try {
    return parseArgs({ args: [...args], options: OPTIONS, strict: true, allowPositionals: false }).values;
  } catch (error) {
    throw new FlagFailure(messageOf(error));
  }
}
