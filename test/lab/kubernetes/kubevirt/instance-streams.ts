/**
 * VNC and serial consoles of the lab's VMIs: a WebSocket proxied to QEMU's socket in the launcher pod. As with
 * virt-handler, a new stream closes the previous one, except for VNC with `preserveSession`.
 */
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { createWebSocketStream, type WebSocket, WebSocketServer } from "ws";
import type { Controller } from "./controller.ts";
import { findLauncher } from "./pod-processes.ts";
import { podPaths } from "./vmi.ts";

const PATH = /\/namespaces\/([^/]+)\/virtualmachineinstances\/([^/]+)\/(vnc|console)$/;
/** The real path through virt-api and virt-handler is slow enough for a pair's status to change while a console opens. */
const CONSOLE_DELAY_MS = 750;

export class InstanceStreams {
  readonly #controller: Controller;
  readonly #sockets = new WebSocketServer({ noServer: true });
  readonly #open = new Map<string, WebSocket>();

  constructor(controller: Controller) {
    this.#controller = controller;
  }

  async upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    socket.on("error", () => undefined);
    const { pathname, searchParams } = new URL(request.url ?? "", "https://lab");
    if (pathname.endsWith("/console")) {
      await sleep(CONSOLE_DELAY_MS);
    }
    if (!socket.readable) {
      socket.destroy();
      return;
    }
    try {
      if (searchParams.get("preserveSession") === "true" && this.#open.has(pathname)) {
        throw new Error("Active VNC connection. Request denied.");
      }
      this.#open.get(pathname)?.terminate();
      const qemu = await this.#connect(pathname);
      socket.once("close", () => qemu.destroy());
      this.#sockets.handleUpgrade(request, socket, head, (client) => {
        this.#join(pathname, client, qemu);
      });
    } catch (cause) {
      const body = JSON.stringify({ kind: "Status", status: "Failure", code: 500, message: (cause as Error).message });
      socket.end(
        `HTTP/1.1 500 Error\r\ncontent-length: ${Buffer.byteLength(body)}\r\nconnection: close\r\n\r\n${body}`,
      );
    }
  }

  close(): void {
    this.#sockets.clients.forEach((client) => client.terminate());
  }

  async #connect(path: string): Promise<Socket> {
    const [, namespace = "", name = "", kind] = PATH.exec(path) ?? [];
    const vmi = this.#controller.findVmi(`${namespace}/${name}`);
    const podUid = vmi && this.#controller.findPodOf(vmi)?.metadata.uid;
    const launcher = podUid === undefined ? undefined : findLauncher(podUid);
    if (vmi === undefined || launcher === undefined) {
      throw new Error("VMI is not running");
    }
    const file = kind === "vnc" ? "virt-vnc" : "virt-serial0";
    const qemu = connect(`/proc/${launcher.pid}/root${podPaths.private}/${vmi.metadata.uid}/${file}`);
    await once(qemu, "connect");
    return qemu.on("error", () => undefined);
  }

  #join(path: string, client: WebSocket, qemu: Socket): void {
    this.#open.set(path, client);
    client.once("close", () => {
      if (this.#open.get(path) === client) {
        this.#open.delete(path);
      }
    });
    qemu.once("close", () => client.terminate());
    qemu.pipe(createWebSocketStream(client).on("error", () => undefined)).pipe(qemu);
  }
}
