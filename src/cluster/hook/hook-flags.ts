/** Command-line flags of the hook. */
import { join } from "node:path";
import { HOOK_VERSIONS, type HookVersion } from "./hook-service.ts";
import { SIDECARS_DIRECTORY } from "./hook-socket.ts";
import { enumValue, type ProgramSpec } from "../../lib/flag-table.ts";
import { parseFlags } from "../../platform/linux/flag-parser.ts";

export type HookFlags = {
  readonly versions: readonly HookVersion[];
  readonly socketDirectory: string;
  readonly shim: string;
};

/** No flag is required, because KubeVirt starts the sidecar of a network binding without arguments. */
export const HOOK_PROGRAM = {
  name: "node src/main/hook.ts",
  summary: "Runs the hook, a sidecar of a virt-launcher pod that prepares QEMU for replication.",
  flags: {
    version: { value: enumValue(HOOK_VERSIONS), help: "the hook API version to offer (default: all)" },
    "socket-directory": { value: "DIR", help: "the directory of the gRPC socket (default: where KubeVirt expects it)" },
    shim: { value: "FILE", help: "the library to preload into QEMU (default: the one in the image)" },
  },
} as const satisfies ProgramSpec;

/** Throws a `FlagFailure`. */
export function parseHookFlags(args: readonly string[]): HookFlags {
  const { version, ...values } = parseFlags(HOOK_PROGRAM.flags, args);
  return {
    versions: version === undefined ? HOOK_VERSIONS : [version],
    socketDirectory: values["socket-directory"] ?? SIDECARS_DIRECTORY,
    shim: values.shim ?? join(import.meta.dirname, "../../../build/twinrun-shim.so"),
  };
}
