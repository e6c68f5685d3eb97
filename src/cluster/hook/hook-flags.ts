/** Command-line flags of the hook. */
import { join } from "node:path";
import { FlagFailure } from "../../lib/flag-failure.ts";
import { HOOK_VERSIONS, type HookVersion } from "./hook-service.ts";
import { PLUGIN_DIRECTORY, SIDECARS_DIRECTORY } from "./hook-socket.ts";
import { enumValue, type ProgramSpec } from "../../lib/flag-table.ts";
import { parseFlags } from "../../platform/linux/flag-parser.ts";

export type HookFlags = {
  /** If true, serves as a KubeVirt Plugin instead of a hook sidecar. */
  readonly isPlugin: boolean;
  readonly versions: readonly HookVersion[];
  readonly socketDirectory: string;
  readonly shim: string;
};

/** No flag is required, because KubeVirt starts the sidecar of a network binding without arguments. */
export const HOOK_PROGRAM = {
  name: "node src/main/hook.ts",
  summary: "Runs the hook, a sidecar of a virt-launcher pod that prepares QEMU for replication.",
  flags: {
    plugin: { help: "serve as a KubeVirt Plugin instead of a hook sidecar" },
    version: { value: enumValue(HOOK_VERSIONS), help: "the hook API version to offer (default: all)" },
    "socket-directory": { value: "DIR", help: "the directory of the gRPC socket (default: where KubeVirt expects it)" },
    shim: { value: "FILE", help: "the library to preload into QEMU (default: the one in the image)" },
  },
} as const satisfies ProgramSpec;

/** Throws a {@link FlagFailure}. */
export function parseHookFlags(args: readonly string[]): HookFlags {
  const { version, ...values } = parseFlags(HOOK_PROGRAM.flags, args);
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
