/** virt-launcher's gRPC service `kubevirt.cmd.v1.Cmd`, as far as a liveness probe needs it. */
import { rmSync } from "node:fs";
import { createServer } from "node:http2";
import { podPaths } from "../vmi.ts";
import { readFreezeStatus } from "./libvirt.ts";

const grpcStatus = { ok: 0, unknown: 2, unimplemented: 12 };
/** A framed GuestPingResponse with `response.success`. */
const success = Buffer.of(0, 0, 0, 0, 4, 0x0a, 2, 0x08, 1);

export function serveCommands(domain: string): void {
  const server = createServer((request, response) => {
    const respond = (status: number): void => {
      response.setHeader("content-type", "application/grpc");
      response.addTrailers({ "grpc-status": status });
      response.end(status === grpcStatus.ok ? success : "");
    };
    request.resume();
    if (request.url === "/kubevirt.cmd.v1.Cmd/GuestPing") {
      void readFreezeStatus(domain).then((status) =>
        respond(status === undefined ? grpcStatus.unknown : grpcStatus.ok),
      );
    } else {
      respond(grpcStatus.unimplemented);
    }
  });
  rmSync(podPaths.launcherSocket, { force: true });
  server.listen(podPaths.launcherSocket);
}
