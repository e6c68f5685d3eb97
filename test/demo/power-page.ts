/** A page on loopback with a power switch for each node of the lab, so that a person who tries the console needs no terminal. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { messageOf } from "../../src/lib/failure.ts";

export type SwitchPower = (command: "power-off" | "power-on", node: string) => Promise<unknown>;

export class PowerPage {
  readonly #server: Server;
  /** The random path acts as the access token. */
  readonly #path = `/${randomBytes(16).toString("hex")}/`;
  readonly #isOn: Map<string, boolean>;
  readonly #switchPower: SwitchPower;

  private constructor(nodes: readonly string[], switchPower: SwitchPower) {
    this.#isOn = new Map(nodes.map((node) => [node, true]));
    this.#switchPower = switchPower;
    this.#server = createServer((request, response) => {
      this.#respond(request.resume(), response).catch((error: unknown) => {
        response.writeHead(500, { "content-type": "text/plain" }).end(messageOf(error));
      });
    });
  }

  static async open(nodes: readonly string[], switchPower: SwitchPower): Promise<PowerPage> {
    const page = new PowerPage(nodes, switchPower);
    await once(page.#server.listen(0, "127.0.0.1"), "listening");
    return page;
  }

  get address(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}${this.#path}`;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  async #respond({ method, url = "" }: IncomingMessage, response: ServerResponse): Promise<void> {
    if (url === this.#path) {
      response.writeHead(200, { "content-type": "text/html; charset=utf-8" }).end(this.#render());
      return;
    }
    const [node = "", action] = url.startsWith(this.#path) ? url.slice(this.#path.length).split("/") : [];
    if (method !== "POST" || !this.#isOn.has(node) || (action !== "on" && action !== "off")) {
      response.writeHead(404).end();
      return;
    }
    await this.#switchPower(`power-${action}`, node);
    this.#isOn.set(node, action === "on");
    response.writeHead(303, { location: this.#path }).end();
  }

  #render(): string {
    const rows = [...this.#isOn].map(([node, isOn]) => {
      const button = `<button>${isOn ? "Power off" : "Power on"} ${node}</button>`;
      const message = isOn ? "The node is on." : "The node is off. Booting takes a few seconds.";
      return `<form method="post" action="${node}/${isOn ? "off" : "on"}"><p>${button} ${message}</p></form>`;
    });
    const head = '<!doctype html><html lang="en"><title>Lab power control</title>';
    return `${head}<body style="font: 1.1rem sans-serif; margin: 2rem"><h1>Lab power control</h1>${rows.join("")}`;
  }
}
