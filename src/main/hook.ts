/**
 * The hook process: a sidecar of a virt-launcher pod; its flags are in cluster/hook/hook-flags.ts.
 *
 * To fit the 64 MB and the fifth of a core that KubeVirt gives a sidecar of a VM with Guaranteed QoS, it has to be started
 * as follows:
 *
 *   NODE_COMPILE_CACHE=FOLDER node --max-semi-space-size=1 --max-old-space-size=24 src/main/hook.ts
 *
 * with a directory that an earlier start filled (when the image is built, by the user that it runs as: the user's id is part
 * of the cache's key). Measured in a cgroup with exactly those limits, memory charged to it and time to the socket:
 *
 *   as above,   Node's binary in the page cache already        18 MB, 19 after calls    0.3 s, 70 ms of CPU time
 *   as above,   the binary read from disk (128 KiB read-ahead)  the rest of the 64 MB is its pages    0.4 s
 *   as above,   read-ahead of 8 MiB                             likewise                              12 s
 *   without the cache: types are stripped at the start          37 MB                                 0.8 s
 *   without the cache, read-ahead of 8 MiB                      reclaims without end    no socket in five minutes
 *   as above,   a hundred calls of 1 MB                         40 MB at most; killed without the limits on the heap
 *
 * The same image serves as a hook sidecar (annotation hooks.kubevirt.io/hookSidecars of the VMI, KubeVirt's feature gate
 * Sidecar) and as the sidecarImage of a network binding plugin, which needs no gate and gets no arguments.
 *
 * Exits with status 0 when virt-launcher calls Shutdown, and on SIGTERM and SIGINT. Exit status 2: invalid flags; 1: it
 * cannot serve (no shim, no directory for the socket), with a message that says what to do.
 */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../lib/failure.ts";
import { HOOK_PROGRAM, parseHookFlags } from "../cluster/hook/hook-flags.ts";
import { listHookMethods } from "../cluster/hook/hook-service.ts";
import { planHookSocket } from "../cluster/hook/hook-socket.ts";
import { GrpcServer } from "../cluster/hook/grpc-server.ts";
import { deliverShim, locateShim, locateStartScript } from "../cluster/hook/shim-delivery.ts";
import { createLog } from "../platform/telemetry/log.ts";
import { parseFlagsOrExit } from "../platform/linux/flag-parser.ts";

const { versions, socketDirectory, shim } = parseFlagsOrExit(HOOK_PROGRAM, parseHookFlags);
const log = createLog({ level: "info", role: "hook", synchronous: true });

async function serve(): Promise<void> {
  if (!existsSync(shim)) {
    throw new Error(`there is no preload shim at ${shim}: build it (make build), or pass --shim FILE`);
  }
  const isExecutable = await deliverShim(shim, socketDirectory);
  if (!isExecutable) {
    log.error(
      { socketDirectory },
      "QEMU cannot load the shim: mount the kubelet's directory on this node without noexec",
    );
  }
  const containerName = process.env["CONTAINER_NAME"];
  const { name, opensAfterMs } = planHookSocket(containerName);
  const socketPath = join(socketDirectory, name);
  await rm(socketPath, { force: true });
  await sleep(opensAfterMs);
  const shimPath = locateShim(containerName);
  let shutDown = (): void => undefined;
  const shutdownRequested = new Promise<void>((resolve) => {
    shutDown = resolve;
  });
  const emulatorPath = isExecutable ? locateStartScript(shimPath) : undefined;
  const options = { versions, shimPath, emulatorPath, log, onShutdown: shutDown };
  const server = await GrpcServer.open(socketPath, listHookMethods(options), log);
  process.on("SIGTERM", shutDown).on("SIGINT", shutDown);
  log.info({ socketPath, shimPath, versions }, "hook listening");
  await shutdownRequested;
  await server.close();
  log.info({}, "hook stopped");
}

try {
  await serve();
} catch (error) {
  log.error({ error }, messageOf(error));
  process.exitCode = 1;
}
